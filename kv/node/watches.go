package node

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/kv/gateway"
	"github.com/vipkv/vipkv/kv/gateway/consumer"
	"github.com/vipkv/vipkv/kv/gateway/watch"
	"github.com/vipkv/vipkv/proto"
)

// newWatches returns the Watch service. n.admission must be set.
func (n *Node) newWatches() *gateway.Watches {
	hub := watch.NewHub(watch.Config{Send: n.member.Router().Send, Now: n.member.Commits().Begin, Poll: n.member.Poll,
		Range: n.member.Router().Range, ClusterID: n.id.Member.Cluster[:], DomainOf: n.domainOf, ClusterOf: n.standby.pairs.OriginOf,
		ClusterVersion: n.member.Version, InUseSince: n.member.InUseSince})
	n.member.OnLeader(hub.LeaderChanged)
	n.metrics.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "vipkv_watch_pages_total", Help: "Pages of changes that this node has read from ranges, for watches and consumers.",
	}, func() float64 { return float64(hub.Pages()) }))
	n.metrics.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "vipkv_watch_pushed_changes_total", Help: "Changes that the leaders of ranges have pushed to this node's watches.",
	}, func() float64 { return float64(hub.Pushed()) }))
	n.metrics.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "vipkv_watch_interest_updates_total", Help: "Calls with which this node has told leaders which conversations its online users need.",
	}, func() float64 { return float64(hub.InterestUpdates()) }))
	n.metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_watches", Help: "Watches that this node serves, including calls that wait for a change.",
	}, func() float64 { return float64(hub.Watches()) }))
	consumers := consumer.New(consumer.Config{Router: n.member.Router(), System: n.member.SystemKV(), Hub: hub,
		Tenant: n.registry.ByID, CheckStorage: n.quotas.limiter.CheckStorage,
		Now: n.member.Commits().Begin, NowMs: n.member.ClusterMs, LeadsSystemRange: n.member.LeadsSystemRange,
		History: n.cfg.History, Hold: n.cfg.ConsumerHold, ClusterVersion: n.member.Version, Logger: n.log})
	n.metrics.MustRegister(consumers)
	return &gateway.Watches{Hub: hub, Consumers: consumers, Control: n.admission}
}

func (n *Node) domainOf(ctx context.Context, t proto.TenantID) (uint64, error) {
	d, err := n.keyring.Domain(ctx, t)
	if err != nil {
		return 0, err
	}
	return d.ID(), nil
}
