package node

import "github.com/vipkv/vipkv/kv/keymap"

// newKeyMap returns the recorder of the key map, and makes the member pass the nodes' reports to it.
func (n *Node) newKeyMap() *keymap.Recorder {
	r := keymap.New(keymap.Config{Store: n.internal, NowMs: n.member.ClusterMs, Leads: n.member.LeadsSystemRange,
		Logger: n.log})
	n.member.ObserveLoad(r.Report)
	return r
}
