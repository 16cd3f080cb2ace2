package member

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// Peers is the address book of the cluster's nodes. It is kept in the store, so that nodes find each other without the
// placement driver when all of them restart at once.
type Peers struct {
	engine engine.Engine
	// onRemoved is called with mu held when a node's membership has ended.
	onRemoved func(proto.NodeID)

	saveMu     sync.Mutex  // serialises writes of the book; taken before mu
	saveFailed atomic.Bool // the last write failed, so the next Update writes even an unchanged book

	mu    sync.Mutex
	book  *internalpb.AddressBook         // never changed in place; the maps below index it
	nodes map[uint64]*internalpb.NodeInfo // by node id
	// stores maps each store id to the id of its node.
	stores map[proto.StoreID]uint64
	states map[uint64]*internalpb.MemberState // by node id
}

// Target identifies the node to connect to. If Node is 0, any member of the cluster that answers at Addr is accepted.
type Target struct {
	Addr string
	Node proto.NodeID
}

func peersKey() []byte { return keys.Store("peers") }

// OpenPeers reads the address book of a store.
func OpenPeers(e engine.Engine) (*Peers, error) {
	p := &Peers{engine: e, onRemoved: func(proto.NodeID) {},
		nodes:  map[uint64]*internalpb.NodeInfo{},
		stores: map[proto.StoreID]uint64{}, states: map[uint64]*internalpb.MemberState{}}
	v, err := e.Get(peersKey())
	if errors.Is(err, storage.ErrNotFound) {
		return p, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the address book: %w", err)
	}
	book := &internalpb.AddressBook{}
	if err := gproto.Unmarshal(v, book); err != nil {
		return nil, fmt.Errorf("read the address book: %w", err)
	}
	p.setLocked(book)
	return p, nil
}

func (p *Peers) setLocked(book *internalpb.AddressBook) {
	p.book = book
	clear(p.nodes)
	clear(p.stores)
	clear(p.states)
	for _, n := range book.Nodes {
		p.nodes[n.NodeId] = n
	}
	for _, m := range book.Members {
		p.states[m.NodeId] = m
	}
	for i := 0; i+1 < len(book.NodeOfStore); i += 2 { // pairs of store id, node id
		p.stores[proto.StoreID(book.NodeOfStore[i])] = book.NodeOfStore[i+1]
	}
}

// NodeList is an answer of the placement driver that lists nodes: HeartbeatResponse, LookupResponse or JoinResponse.
type NodeList interface {
	GetNodes() []*internalpb.NodeInfo
	GetNodeOfStore() []uint64
}

// Update merges an answer of the placement driver into the address book. An answer without nodes changes nothing. A new
// driver may still have a node's old addresses. So Update keeps the book's entry for a node if that entry is newer than
// the driver's. The newer entry has the higher BootEpoch, which counts the node's starts.
func (p *Peers) Update(answer NodeList) error {
	if len(answer.GetNodes()) == 0 {
		return nil
	}
	book := &internalpb.AddressBook{NodeOfStore: answer.GetNodeOfStore()}
	p.mu.Lock()
	for _, n := range answer.GetNodes() {
		if known := p.nodes[n.NodeId]; known.GetBootEpoch() > n.BootEpoch {
			n = known
		}
		book.Nodes = append(book.Nodes, n)
	}
	book.Members = p.book.GetMembers()
	if h, ok := answer.(*internalpb.HeartbeatResponse); ok {
		book.Members = p.mergeStatesLocked(h.Members)
	}
	same := p.book != nil && gproto.Equal(p.book, book)
	if !same {
		for _, m := range book.Members {
			if m.Removed && !p.states[m.NodeId].GetRemoved() {
				p.onRemoved(proto.NodeID(m.NodeId))
			}
		}
		p.setLocked(book)
	}
	p.mu.Unlock()
	if same && !p.saveFailed.Load() {
		return nil
	}
	return p.save()
}

// save writes the address book to the store. One call writes at a time, so an older book never replaces a newer one.
func (p *Peers) save() error {
	p.saveMu.Lock()
	defer p.saveMu.Unlock()
	p.mu.Lock()
	book := p.book
	p.mu.Unlock()
	err := WriteBook(p.engine, book)
	p.saveFailed.Store(err != nil)
	return err
}

// WriteBook writes the address book without a sync. If a crash loses the write, the node learns the addresses from the
// other nodes again after it restarts.
func WriteBook(e engine.Engine, book *internalpb.AddressBook) error {
	v, err := gproto.Marshal(book)
	if err != nil {
		return fmt.Errorf("encode the address book: %w", err)
	}
	var b storage.Batch
	b.Set(peersKey(), v)
	if err := e.Commit(&b, false); err != nil {
		return fmt.Errorf("save the address book: %w", err)
	}
	return nil
}

// Learn stores the addresses that a known member reports after a restart. The placement driver also distributes
// addresses, but it runs only while the system range has a quorum. If all nodes restart at new addresses, they must
// find each other directly before they can form that quorum.
func (p *Peers) Learn(id proto.NodeID, n *internalpb.NodeInfo) error {
	if n == nil || n.PeerAddress == "" || proto.NodeID(n.NodeId) != id {
		return nil
	}
	p.mu.Lock()
	known := p.nodes[n.NodeId]
	if known == nil || known.BootEpoch >= n.BootEpoch {
		p.mu.Unlock()
		return nil
	}
	book := &internalpb.AddressBook{NodeOfStore: p.book.NodeOfStore, Members: p.book.Members}
	for _, other := range p.book.Nodes {
		if other.NodeId == n.NodeId {
			other = n
		}
		book.Nodes = append(book.Nodes, other)
	}
	p.setLocked(book)
	p.mu.Unlock()
	return p.save()
}

// mergeStatesLocked merges the driver's member states with the known ones. A member's certificate number (Issue) and
// generation never decrease, and a removed member stays removed.
func (p *Peers) mergeStatesLocked(
	members []*internalpb.MemberState,
) (out []*internalpb.MemberState) {
	for _, m := range members {
		known := p.states[m.NodeId]
		merged := &internalpb.MemberState{NodeId: m.NodeId, Removed: m.Removed || known.GetRemoved(),
			Issue: max(m.Issue, known.GetIssue()), Generation: m.Generation, Boot: m.Boot}
		if known.GetGeneration() > m.Generation {
			merged.Generation, merged.Boot = known.Generation, known.Boot
		}
		out = append(out, merged)
	}
	// A driver lists all members that it knows, even removed ones. So only a stale answer omits a member.
	for _, known := range p.book.GetMembers() {
		listed := func(m *internalpb.MemberState) bool { return m.NodeId == known.NodeId }
		if !slices.ContainsFunc(members, listed) {
			out = append(out, known)
		}
	}
	return out
}

// State returns the known state of a member, or nil.
func (p *Peers) State(node proto.NodeID) *internalpb.MemberState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.states[uint64(node)]
}

// Info returns the newest description of a member, or nil if the node was removed or is not known.
func (p *Peers) Info(node proto.NodeID) *internalpb.NodeInfo {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.states[uint64(node)].GetRemoved() {
		return nil
	}
	return p.nodes[uint64(node)]
}

// nodeOf returns the node that has the given store, or nil if the store is unknown.
func (p *Peers) nodeOf(store proto.StoreID) *internalpb.NodeInfo {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.nodes[p.stores[store]]
}

// storesByNode returns the ids of each known node and its store.
func (p *Peers) storesByNode() map[uint64]*internalpb.StoreInfo {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := make(map[uint64]*internalpb.StoreInfo, len(p.stores))
	for store, node := range p.stores {
		all[node] = &internalpb.StoreInfo{NodeId: node, StoreId: uint64(store)}
	}
	return all
}

// TargetOf returns the Target for the node that has the given store.
func (p *Peers) TargetOf(store proto.StoreID) (Target, error) {
	n := p.nodeOf(store)
	if n.GetPeerAddress() == "" {
		return Target{}, fmt.Errorf("the address of store %d is not known", store)
	}
	return Target{n.PeerAddress, proto.NodeID(n.NodeId)}, nil
}

// Others returns a Target for each member other than self. It skips removed members.
func (p *Peers) Others(self proto.NodeID) (out []Target) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.book.GetNodes() {
		if id := proto.NodeID(n.NodeId); id != self && n.PeerAddress != "" &&
			!p.states[n.NodeId].GetRemoved() {
			out = append(out, Target{n.PeerAddress, id})
		}
	}
	return out
}

// addresses returns the peer addresses of all known nodes but the given ones, sorted by node id.
func (p *Peers) addresses(except ...uint64) (out []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	ids := make([]uint64, 0, len(p.nodes))
	for id := range p.nodes {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	for _, id := range ids {
		if addr := p.nodes[id].PeerAddress; addr != "" && !slices.Contains(except, id) {
			out = append(out, addr)
		}
	}
	return out
}

// known returns the nodes of the address book, sorted by node id.
func (p *Peers) known() []*internalpb.NodeInfo {
	p.mu.Lock()
	defer p.mu.Unlock()
	byID := func(a, b *internalpb.NodeInfo) int { return cmp.Compare(a.NodeId, b.NodeId) }
	return slices.SortedFunc(maps.Values(p.nodes), byID)
}
