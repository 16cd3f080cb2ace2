package node

import "github.com/vipkv/vipkv/kv/tenant/expiry"

func (n *Node) newExpiryWatcher() *expiry.Watcher {
	return expiry.NewWatcher(expiry.WatcherConfig{KV: n.member.SystemKV(), Registry: n.registry, TakeUsed: n.auth.TakeUsed,
		CalendarMs: n.member.CalendarMs, Logger: n.log, Registerer: n.metrics})
}

func (n *Node) newExpirySweeper() expiry.Sweeper {
	return expiry.Sweeper{Registry: n.registry, IsLeader: n.member.LeadsSystemRange, EarliestMs: n.member.EarliestMs,
		Yield: n.member.Yield, Audit: n.recordAct, Logger: n.log}
}
