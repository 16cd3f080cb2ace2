package raftstore

import (
	"sync"
	"sync/atomic"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Demands lets stores tell each other what tenants ask of them. The reports travel in Raft messages, which reach exactly
// the stores that share ranges with this one. Neither method may wait for long.
type Demands interface {
	// Report returns this store's newest report, or nil. It returns the same pointer until there is a newer one.
	Report() *internalpb.DemandReport
	// Hear receives the report of another store.
	Hear(from proto.StoreID, r *internalpb.DemandReport)
}

// demandTransport adds each report of the store to one message for each other store.
type demandTransport struct {
	Transport
	demands Demands
	peers   sync.Map // uint64 (a store's id) -> *demandPeer
}

type demandPeer struct {
	told atomic.Pointer[internalpb.DemandReport] // the last report that was sent
}

func (t *demandTransport) peer(store uint64) *demandPeer {
	p, ok := t.peers.Load(store)
	if !ok {
		p, _ = t.peers.LoadOrStore(store, &demandPeer{})
	}
	return p.(*demandPeer)
}

// Send implements Transport.
func (t *demandTransport) Send(m *internalpb.RaftMessage) {
	if r := t.demands.Report(); r != nil {
		p := t.peer(m.ToStore)
		if p.told.Load() != r && p.told.Swap(r) != r {
			m.Demand = r
		}
	}
	t.Transport.Send(m)
}

// hear passes on the report in a message. t is nil if the store has no Config.Demands.
func (t *demandTransport) hear(m *internalpb.RaftMessage) {
	if t != nil && m.Demand != nil {
		t.demands.Hear(proto.StoreID(m.FromStore), m.Demand)
	}
}
