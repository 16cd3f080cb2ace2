package member

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// pingEvery is the interval at which each other node is pinged, and pingTimeout is how long to wait for the answer. A
// round of pings waits for its slowest ping, so a silent node stretches each round to pingTimeout. Calls that are
// already in flight on a broken link are not cancelled; they time out. Both values can be short, because a link that is
// wrongly considered broken only causes calls to be relayed through a third node.
const (
	pingEvery   = 300 * time.Millisecond
	pingTimeout = 600 * time.Millisecond
)

// links records which other nodes this node reaches, and finds a third node that can relay calls to unreachable nodes.
// Reachability is judged by pings alone: an ordinary request may be slow for many reasons, but a slow ping means that
// the connection or the whole node has a problem. Each node uses only its own pings, so two nodes may disagree about
// the link between them.
type links struct {
	peers *Peers
	// dial returns the direct connection to another node.
	dial func(to Target) (grpc.ClientConnInterface, error)
	self string // this node's peer address
	wait wait.Scheduler
	log  *slog.Logger
	// identity signs relayed calls, unless it is nil. challenges maps each exchange to the challenge to sign next.
	identity   *peering.Identity
	challenges sync.Map

	mu sync.Mutex
	// nodes has the other nodes of the address book, sorted by node id. No two have the same address. The slice is
	// replaced, never changed.
	nodes []*link
	// pingedBy has the nodes whose pings have reached this process.
	pingedBy map[proto.NodeID]bool
}

// link is the state of this node's calls to another node.
type link struct {
	Target
	works bool // the last ping was answered; false until the first ping has ended
	// hasWorked is true once a ping was answered.
	hasWorked bool
	// missedPings counts the pings in a row without an answer. Calls are relayed after one missed ping. The node is
	// reported to the driver, and logged, only after missedPingsToReport.
	missedPings int
	// reaches lists the nodes that the other node can reach, as reported in its last ping response. The ids are in
	// ascending order.
	reaches []uint64
}

// missedPingsToReport is 2, so that a single late ping, as on a busy machine, is not reported.
const missedPingsToReport = 2

// run pings all other nodes, in rounds, until ctx ends. Each ping has its own goroutine, and the round waits for all.
func (l *links) run(ctx context.Context) error {
	for ctx.Err() == nil {
		round, end := l.wait.WithTimeout(ctx, pingEvery)
		var pings []func()
		for _, k := range l.refresh() {
			pings = append(pings, func() { l.ping(ctx, k) })
		}
		wait.All(l.wait, pings...)
		_ = l.wait.Sleep(round, pingEvery) // sleeps only for the rest of the round
		end()
	}
	return nil
}

// refresh updates the links from the address book and returns them. A node with a new address gets a new link.
func (l *links) refresh() []*link {
	byAddr := map[string]*link{}
	for _, n := range l.peers.known() {
		if n.PeerAddress != l.self && n.PeerAddress != "" {
			// If two nodes have the same address, the one with the higher id has taken it over.
			byAddr[n.PeerAddress] = &link{Target: Target{n.PeerAddress, proto.NodeID(n.NodeId)}}
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.nodes {
		if n := byAddr[k.Addr]; n != nil && n.Target == k.Target {
			byAddr[k.Addr] = k
		}
	}
	l.nodes = slices.SortedFunc(maps.Values(byAddr), func(a, b *link) int {
		return cmp.Compare(a.Node, b.Node)
	})
	return l.nodes
}

// sendPing pings a node directly and returns its answer.
func (l *links) sendPing(ctx context.Context, to Target) (*internalpb.PingResponse, error) {
	ctx, cancel := l.wait.WithTimeout(ctx, pingTimeout)
	defer cancel()
	conn, err := l.dial(to)
	if err != nil {
		return nil, err
	}
	return internalpb.NewRelayClient(conn).Ping(ctx, &internalpb.PingRequest{})
}

// ping pings another node and updates the state of its link.
func (l *links) ping(ctx context.Context, other *link) {
	resp, err := l.sendPing(ctx, other.Target)
	if ctx.Err() != nil {
		return // this node is stopping
	}
	l.mu.Lock()
	missedBefore := other.missedPings
	other.works, other.reaches = err == nil, resp.GetReaches()
	other.missedPings++
	if other.works {
		other.missedPings, other.hasWorked = 0, true
	}
	l.mu.Unlock()
	switch {
	case err == nil && missedBefore >= missedPingsToReport:
		l.log.Info("a node answers again", "node", uint64(other.Node))
	case err != nil && missedBefore+1 == missedPingsToReport:
		l.log.Warn("a node does not answer; calls to it are relayed if a third node can reach it",
			"node", uint64(other.Node), "error", err)
	}
}

// reached returns the nodes that answered their last ping.
func (l *links) reached() (ids []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.nodes {
		if k.works {
			ids = append(ids, uint64(k.Node))
		}
	}
	return ids
}

// silentFor returns for how long, at least, a node has answered no ping.
func (l *links) silentFor(node proto.NodeID) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.nodes {
		if k.Node == node {
			return time.Duration(max(k.missedPings-1, 0)) * pingEvery
		}
	}
	return 0
}

// unreached returns the nodes that have missed at least missedPingsToReport pings in a row.
func (l *links) unreached() (ids []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.nodes {
		if k.missedPings >= missedPingsToReport {
			ids = append(ids, uint64(k.Node))
		}
	}
	return ids
}

// notePing records that a node's ping has arrived.
func (l *links) notePing(from proto.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pingedBy == nil {
		l.pingedBy = map[proto.NodeID]bool{}
	}
	l.pingedBy[from] = true
}

// unconfirmed returns the other nodes with which this process has not yet had a ping in each direction. The other nodes
// report a node only after some missed pings, so their silence does not show that they reach a process that is new.
func (l *links) unconfirmed() (ids []uint64) {
	known := l.peers.known()
	l.mu.Lock()
	defer l.mu.Unlock()
	confirmed := map[proto.NodeID]bool{}
	for _, k := range l.nodes {
		confirmed[k.Node] = k.hasWorked && l.pingedBy[k.Node]
	}
	for _, n := range known {
		if n.PeerAddress != l.self && !confirmed[proto.NodeID(n.NodeId)] {
			ids = append(ids, n.NodeId)
		}
	}
	return ids
}

// answersPing reports whether another node answers a ping now.
func (l *links) answersPing(ctx context.Context, id proto.NodeID) bool {
	to, ok := l.find(id)
	if !ok {
		return false
	}
	_, err := l.sendPing(ctx, to)
	return err == nil
}

// findRelay returns a third node that can relay calls to the target, and the target's node id. relay is nil if the
// direct connection is not known to be broken, or if no third node reaches the target.
func (l *links) findRelay(to Target) (relay *link, target proto.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.IndexFunc(l.nodes, func(k *link) bool {
		return k.Addr == to.Addr && (to.Node == 0 || to.Node == k.Node)
	})
	if i < 0 || l.nodes[i].missedPings == 0 {
		return nil, 0
	}
	target = l.nodes[i].Node
	for _, k := range l.nodes {
		if _, reaches := slices.BinarySearch(k.reaches, uint64(target)); reaches && k.works {
			return k, target
		}
	}
	return nil, 0
}

// find returns the Target for another node. ok is false if the node is unknown.
func (l *links) find(id proto.NodeID) (at Target, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.nodes {
		if k.Node == id {
			return k.Target, true
		}
	}
	return Target{}, false
}
