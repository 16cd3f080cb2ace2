package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/node/member"
	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// probeTimeout is how long the gate waits for a store's previous process to answer before it admits a new process. If
// the previous process does not answer in time, it counts as stopped, and further calls on its open connections are
// refused.
const probeTimeout = time.Second

// checkInTimeout bounds how long a starting node waits for the other members to admit or refuse it. The node must be
// able to start without their answers, because all may be down after a power cut. Starting without an answer is safe: a
// member that would have refused the node still refuses its connections later. The only cost is that the operator gets
// no clear message at startup.
const checkInTimeout = 500 * time.Millisecond

// outdatedRemedy ends the refusal of a process with old data or an old identity. The node itself may be running elsewhere.
const outdatedRemedy = "stop this process, and run the node only on its newest directories; if those are lost, move these " +
	"away, and let the machine join as a new node"

// gate decides which processes this node talks to. For each store it admits one process. The process must belong to a
// member that was not removed, have the member's newest certificate, and not run on an old copy of the data
// directory. gate implements peering.Gate.
type gate struct {
	self   authority.Member
	bootID [16]byte // the id of this process
	peers  *member.Peers
	conns  *connections

	refusals *refusals

	mu struct { // never held across a call
		sync.Mutex
		bootIDs map[proto.StoreID][16]byte // the admitted process of each store
	}
}

func newGate(self authority.Member, boot [16]byte, p *member.Peers, conns *connections) *gate {
	g := &gate{self: self, bootID: boot, peers: p, conns: conns, refusals: newRefusals()}
	g.mu.bootIDs = map[proto.StoreID][16]byte{}
	return g
}

// Admit implements peering.Gate.
func (g *gate) Admit(ctx context.Context, m authority.Member, p peering.Process) error {
	err := g.admit(ctx, m, p)
	if err == nil {
		g.refusals.admitted(p)
	} else if refused, ok := errors.AsType[*peering.RefusedError](err); ok && !g.peers.State(m.Node).GetRemoved() {
		g.refusals.add(m.Node, p, refused.Reason)
	}
	return err
}

func (g *gate) admit(ctx context.Context, m authority.Member, p peering.Process) error {
	if err := g.checkMember(m, p); err != nil {
		return err
	}
	if m.Store == g.self.Store && p.Boot != g.bootID {
		return peering.Refuse("node %d is already running: two processes must not run with copies "+
			"of one directory; stop the copy", m.Node)
	}
	g.mu.Lock()
	admitted, seenBefore := g.mu.bootIDs[m.Store]
	if !seenBefore {
		g.mu.bootIDs[m.Store] = p.Boot
	}
	g.mu.Unlock()
	if !seenBefore || admitted == p.Boot {
		return g.peers.Learn(m.Node, p.Info)
	}
	// Another process was admitted for this store before. Admit the new one only if the previous process no longer
	// answers.
	if found, err := g.probe(ctx, m); err == nil && found.Boot == admitted {
		return peering.Refuse("another process with the identity of node %d still answers: two "+
			"processes must not run with copies of one directory; stop the copy", m.Node)
	}
	g.mu.Lock()
	g.mu.bootIDs[m.Store] = p.Boot
	g.mu.Unlock()
	g.conns.forget(m.Node)
	return g.peers.Learn(m.Node, p.Info)
}

// checkMember checks the member, its certificate and its data directory against the address book.
func (g *gate) checkMember(m authority.Member, p peering.Process) error {
	state := g.peers.State(m.Node)
	if state.GetRemoved() {
		return peering.Refuse("node %d was removed from the cluster: empty its directories and let it "+
			"join as a new node", m.Node)
	}
	if m.CertificateNumber < state.GetIssue() { // Issue is the number of the newest certificate
		return peering.Refuse("node %d was given a newer certificate, so this one is invalid; %s", m.Node, outdatedRemedy)
	}
	// state holds the boot id and generation that the member last reported in a heartbeat. A process writes both to its
	// data directory before it reports them. So the newest data directory contains both. If the directory of p lacks
	// that boot id, or has a lower generation for it, the directory is an old copy (see generationEvery).
	if len(state.GetBoot()) > 0 && !p.DescendsFrom(state.Boot, state.Generation) {
		return peering.Refuse("the data directory of node %d is an old copy: its generation is %d, and "+
			"another process has already reached generation %d; %s", m.Node, p.Generation, state.Generation, outdatedRemedy)
	}
	return nil
}

// probe asks which process answers at a member's last known address.
func (g *gate) probe(ctx context.Context, m authority.Member) (peering.Process, error) {
	to, err := g.peers.TargetOf(m.Store)
	if err != nil {
		return peering.Process{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	p, err := g.conns.handshake(ctx, to, internalpb.Purpose_PROBE)
	return p.Process, err
}

// checkIn asks the other members whether they admit this process. Both sides also learn each other's current addresses.
// seeds are additional addresses of possible members. checkIn returns an error only if a member refuses. Members that
// do not answer are ignored, since all nodes may be starting at the same time. A refusal is also ignored if the
// refusing member was removed or has an outdated certificate.
func (g *gate) checkIn(ctx context.Context, seeds []string) error {
	ctx, cancel := context.WithTimeout(ctx, checkInTimeout)
	defer cancel()
	targets := g.peers.Others(g.self.Node)
	for _, addr := range seeds {
		targets = append(targets, member.Target{Addr: addr})
	}
	type answer struct {
		by  authority.Member
		err error
	}
	answers := make(chan answer, len(targets))
	for _, to := range targets {
		go func() { // ends with ctx
			other, err := g.conns.handshake(ctx, to, internalpb.Purpose_CHECK_IN)
			if err == nil {
				err = g.peers.Learn(other.Member.Node, other.Process.Info)
			}
			answers <- answer{other.Member, err}
		}()
	}
	var refusal error
	for range targets {
		var refused *peering.RefusedError
		a := <-answers
		state := g.peers.State(a.by.Node)
		if errors.As(a.err, &refused) && refused.ByPeer && !state.GetRemoved() &&
			a.by.CertificateNumber >= state.GetIssue() {
			refusal = refused
		}
	}
	return refusal
}

// callOriginal calls the address that the address book has for this node. If this refused process is a copy, its original runs
// there. That node must refuse it too, because it may be the one that records the event (see refusals).
func (g *gate) callOriginal(ctx context.Context) {
	if to, err := g.peers.TargetOf(g.self.Store); err == nil {
		ctx, cancel := context.WithTimeout(ctx, checkInTimeout)
		defer cancel()
		_, _ = g.conns.handshake(ctx, to, internalpb.Purpose_CHECK_IN) // the other members' refusal stands in any case
	}
}

// checkCaller fails unless the caller is the admitted process of its store. The check in the handshake is not enough: a
// process that was paused while another process took over may still have open connections.
func (g *gate) checkCaller(ctx context.Context) error {
	from, ok := peering.PeerOf(ctx)
	if !ok {
		return status.Error(codes.Unauthenticated, "not a node of this cluster")
	}
	if err := g.checkMember(from.Member, from.Process); err != nil {
		return status.Error(codes.Unauthenticated, err.Error())
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.bootIDs[from.Member.Store] != from.Process.Boot {
		return status.Errorf(codes.Unavailable, "another process runs as node %d now",
			from.Member.Node)
	}
	return nil
}

// unary is the gRPC interceptor that applies checkCaller to unary calls.
func (g *gate) unary(
	ctx context.Context, req any, _ *grpc.UnaryServerInfo, h grpc.UnaryHandler,
) (any, error) {
	if err := g.checkCaller(ctx); err != nil {
		return nil, err
	}
	return h(ctx, req)
}

// stream is the gRPC interceptor that applies checkCaller to each message of a stream.
func (g *gate) stream(
	srv any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, h grpc.StreamHandler,
) error {
	return h(srv, gatedStream{ss, g})
}

// gatedStream checks on each message that the sender is still the admitted process of its store.
type gatedStream struct {
	grpc.ServerStream
	gate *gate
}

// RecvMsg implements grpc.ServerStream.
func (s gatedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	if err := s.gate.checkCaller(s.Context()); err != nil {
		return err
	}
	return checkRaftSender(s.Context(), m)
}

// checkRaftSender refuses raft messages and range snapshots in the name of another store. They are never relayed.
func checkRaftSender(ctx context.Context, m any) error {
	var messages []*internalpb.RaftMessage
	switch m := m.(type) {
	case *internalpb.RaftBatch:
		messages = m.Messages
	case *internalpb.SnapshotChunk:
		if first := m.GetHeader().GetMessage(); first != nil {
			messages = append(messages, first)
		}
	}
	from, _ := peering.PeerOf(ctx)
	for _, message := range messages {
		if proto.StoreID(message.FromStore) != from.Member.Store {
			return status.Errorf(codes.PermissionDenied, "store %d may not send a message for store %d",
				from.Member.Store, message.FromStore)
		}
	}
	return nil
}
