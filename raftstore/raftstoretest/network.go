package raftstoretest

import (
	"context"
	"errors"
	"sync"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	// queueMax is the length of a store's message queue. Messages for a full queue are dropped.
	queueMax = 8192
	// messageDelay is the delay of each message. Under testing/synctest, time advances only while all goroutines are
	// blocked. Without the delay, the clock of a busy cluster would stand still.
	messageDelay = 50 * time.Microsecond
)

var errCut = errors.New("the network is cut")

// Network carries messages between the stores of a cluster. Links are one-way.
type Network struct {
	mu     sync.Mutex
	cut    map[link]bool
	filter func(*internalpb.RaftMessage) bool // returns false for messages to drop; may be nil
	queues map[proto.StoreID]chan []byte
}

type link struct{ from, to proto.StoreID }

func newNetwork() *Network {
	return &Network{cut: map[link]bool{}, queues: map[proto.StoreID]chan []byte{}}
}

// SetCut cuts the link from one store to another if cut is true, and heals it otherwise.
func (n *Network) SetCut(from, to proto.StoreID, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[link{from, to}] = cut
}

// SetIsolated cuts all links to and from a store if cut is true, and heals them otherwise.
func (n *Network) SetIsolated(id proto.StoreID, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for other := range n.queues {
		n.cut[link{id, other}], n.cut[link{other, id}] = cut, cut
	}
}

// Filter drops the messages for which f returns false. nil removes the filter. f runs under the Network's mutex, so it
// must not call the Network.
func (n *Network) Filter(f func(*internalpb.RaftMessage) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.filter = f
}

func (n *Network) isOpen(from, to proto.StoreID) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !n.cut[link{from, to}]
}

func (n *Network) passes(m *internalpb.RaftMessage) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !n.cut[link{proto.StoreID(m.FromStore), proto.StoreID(m.ToStore)}] && (n.filter == nil || n.filter(m))
}

// endpoint is one store's raftstore.Transport.
type endpoint struct {
	c    *Cluster
	from proto.StoreID
}

// Send implements raftstore.Transport.
func (e *endpoint) Send(m *internalpb.RaftMessage) {
	q := e.c.Net.queues[proto.StoreID(m.ToStore)]
	if q == nil || !e.c.Net.passes(m) {
		return
	}
	b, err := gproto.Marshal(m)
	if err != nil {
		panic(err)
	}
	select {
	case q <- b:
	default:
	}
}

// Snapshot implements raftstore.Transport.
func (e *endpoint) Snapshot(ctx context.Context, to proto.StoreID) (internalpb.Raft_SnapshotClient, error) {
	if !e.c.Net.isOpen(e.from, to) {
		return nil, errCut
	}
	conn := e.c.Node(to).snapshotConn()
	if conn == nil {
		return nil, errors.New("the store is down")
	}
	s, err := internalpb.NewRaftClient(conn).Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	return &cuttableStream{s, e.c.Net, e.from, to}, nil
}

// cuttableStream is a range snapshot stream whose Send and Recv fail while the link in their direction is cut.
type cuttableStream struct {
	internalpb.Raft_SnapshotClient
	net      *Network
	from, to proto.StoreID
}

func (s *cuttableStream) Send(c *internalpb.SnapshotChunk) error {
	if !s.net.isOpen(s.from, s.to) {
		return errCut
	}
	return s.Raft_SnapshotClient.Send(c)
}

func (s *cuttableStream) Recv() (*internalpb.SnapshotResponse, error) {
	r, err := s.Raft_SnapshotClient.Recv()
	if err == nil && !s.net.isOpen(s.to, s.from) {
		return nil, errCut
	}
	return r, err
}

// deliver passes queued messages to a store, in order, until ctx ends.
func (c *Cluster) deliver(ctx context.Context, id proto.StoreID, q chan []byte) {
	for {
		select {
		case <-ctx.Done():
			return
		case b := <-q:
			<-time.After(messageDelay)
			m := &internalpb.RaftMessage{}
			if err := gproto.Unmarshal(b, m); err != nil {
				panic(err)
			}
			if !c.Net.isOpen(proto.StoreID(m.FromStore), id) { // the link was cut while the message was in the queue
				continue
			}
			if s := c.Node(id).Store(); s != nil {
				s.Step([]*internalpb.RaftMessage{m})
			}
		}
	}
}
