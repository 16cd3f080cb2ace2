package member

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/placement"
	"github.com/vipkv/vipkv/placement/tso"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/proto/watchdog"
	"github.com/vipkv/vipkv/raftstore"
)

// Timing of the tasks that run on the leader of the system range (see leaderTask). activationTimeout bounds the start
// of a task, and activationRetry is the pause after a failed start. Leadership is normally checked at intervals of
// leaderPollSlow. While a task is waiting to start or stop, the interval is leaderPollFast.
const (
	activationRetry   = 500 * time.Millisecond
	activationTimeout = 10 * time.Second
	leaderPollFast    = 20 * time.Millisecond
	leaderPollSlow    = 500 * time.Millisecond
)

// placementServer serves the placement driver and the timestamp oracle while this node leads the system range.
// Otherwise it returns errors that redirect the caller to the leader.
type placementServer struct {
	internalpb.UnimplementedPlacementServer
	cfg        *Config
	store      *raftstore.Calls
	system     localSystemRange
	driver     *placement.Driver
	oracle     *tso.Oracle
	peers      *Peers
	links      *links
	version    version.Source
	challenges challenges
	use        UseDriver // see Member.SetUseDriver
	// onLoad may be nil; see Member.ObserveLoad.
	onLoad func(node uint64, report *internalpb.LoadReport)
	// pauses holds a cancel function for each task that sleeps between leadership checks. wakeTasks calls them.
	pauses wait.Attempts[struct{}]

	oraclePulse, driverPulse watchdog.Pulse // of runOracle and runDriver
}

// leaderTerm returns the term in which this node leads the system range, or 0. It also returns 0 until the node has
// applied an entry of that term.
func (s *placementServer) leaderTerm() uint64 {
	led, err := s.store.Begin(proto.SystemRange)
	if err != nil {
		return 0
	}
	return led.Term
}

// leaderTask is a service that runs only while this node leads the system range: the oracle or the driver.
type leaderTask struct {
	name  string
	term  func() uint64 // the term in which it should be active; 0: none
	start func(ctx context.Context, term uint64) error
	stop  func(term uint64)
	pulse *watchdog.Pulse
}

// runOracle runs the timestamp oracle while this node leads the system range. It starts independently of the driver,
// because writes need only the oracle.
func (s *placementServer) runOracle(ctx context.Context) error {
	start := func(ctx context.Context, term uint64) error {
		if s.cfg.OnElected != nil {
			if err := s.cfg.OnElected(ctx, s.system.inTerm(term).get); err != nil {
				return err
			}
		}
		return s.oracle.Start(ctx, term)
	}
	oracle := &leaderTask{"timestamp oracle", s.leaderTerm, start, s.oracle.Stop, &s.oraclePulse}
	return s.runWhileLeading(ctx, oracle)
}

// runDriver runs the placement driver only while the oracle is serving, because the driver needs timestamps to read
// its records. A failed activation is retried and does not disturb the oracle.
func (s *placementServer) runDriver(ctx context.Context) error {
	serving := func() uint64 {
		term, ok := s.oracle.Serving()
		if !ok || term != s.leaderTerm() {
			return 0
		}
		return term
	}
	driver := &leaderTask{"placement driver", serving, s.driver.Activate, s.driver.Deactivate, &s.driverPulse}
	return s.runWhileLeading(ctx, driver)
}

// runWhileLeading starts a task in each term in which it should be active, and stops it afterwards.
func (s *placementServer) runWhileLeading(ctx context.Context, task *leaderTask) error {
	activeTerm, retryAtMs := uint64(0), s.cfg.MonotonicMs()
	for s.pause(ctx, activeTerm) == nil {
		term := task.term()
		task.pulse.Beat()
		if term == activeTerm || s.cfg.MonotonicMs() < retryAtMs {
			continue
		}
		if activeTerm != 0 {
			task.stop(activeTerm)
			activeTerm = 0
		}
		if term == 0 {
			continue
		}
		startCtx, cancel := s.cfg.Wait.WithTimeout(ctx, activationTimeout)
		task.pulse.Leave()
		err := task.start(startCtx, term)
		task.pulse.Return()
		cancel()
		if err != nil && ctx.Err() == nil {
			s.cfg.Logger.Warn(task.name+" not started", "term", term, "error", err)
		}
		if err != nil {
			retryAtMs = s.cfg.MonotonicMs() + activationRetry.Milliseconds()
			task.stop(term)
			continue
		}
		activeTerm = term
		s.cfg.Logger.Info(task.name+" started", "term", term)
	}
	return nil
}

// pause waits until the next check of a task. activeTerm is the term in which the task runs, or 0. The wait is short if
// the task has to start or stop. Otherwise it is long, but a change of leader ends it early.
func (s *placementServer) pause(ctx context.Context, activeTerm uint64) error {
	pause, end := s.cfg.Wait.WithTimeout(ctx, leaderPollSlow)
	defer end()
	unregister := s.pauses.Begin(struct{}{}, end) // lets wakeTasks cut this pause short
	defer unregister()
	var term uint64
	if st, ok := s.store.Status(proto.SystemRange); ok && st.Leads {
		term = st.Term
	}
	if term != activeTerm {
		return s.cfg.Wait.Sleep(ctx, leaderPollFast)
	}
	_ = s.cfg.Wait.Await(pause, nil) // returns when pause ends
	return ctx.Err()
}

// wakeTasks ends the pause of every task, so that the tasks check the leadership at once.
func (s *placementServer) wakeTasks() { s.pauses.CancelIf(func(struct{}) bool { return true }) }

// startingPause is how long a caller should wait before it retries a placement driver that is still starting.
const startingPause = 10 * time.Millisecond

// redirect returns the error for a call that this node's driver or oracle cannot serve. Normally that is a
// NotLeaderError, with the leader's store and peer address if they are known. If this node is itself the leader, then
// its driver or oracle is still starting. The error is then a ThrottledError, so that the caller retries.
func (s *placementServer) redirect() error {
	nl := &vipkvpb.NotLeader{RangeId: uint64(proto.SystemRange)}
	st, ok := s.store.Status(proto.SystemRange)
	if ok && st.Leads {
		return rpcerr.Throttled("the placement driver is starting", startingPause)
	}
	if ok {
		for _, r := range st.Descriptor.GetReplicas() {
			if r.ReplicaId == uint64(st.Leader) {
				nl.LeaderStore = r.StoreId
			}
		}
	}
	if n := s.peers.nodeOf(proto.StoreID(nl.LeaderStore)); n != nil {
		nl.LeaderEndpoint = n.PeerAddress
	}
	return &rpcerr.NotLeaderError{NotLeader: nl}
}

// encodeError encodes an error of the driver or the oracle. If they are not active here, the error names the leader.
func (s *placementServer) encodeError(err error) error {
	var nl *rpcerr.NotLeaderError
	if errors.Is(err, tso.ErrNotServing) || errors.As(err, &nl) && nl.LeaderStore == 0 {
		err = s.redirect()
	}
	return rpcerr.Encode(err)
}

// Join implements internalpb.PlacementServer.
func (s *placementServer) Join(
	ctx context.Context, req *internalpb.JoinRequest,
) (*internalpb.JoinResponse, error) {
	if err := s.checkJoin(ctx, req); err != nil {
		return nil, err
	}
	resp, err := s.driver.Join(ctx, req)
	if err == nil {
		err = s.oracle.AwaitMember(ctx, proto.NodeID(resp.NodeId))
	}
	if err == nil && len(req.PublicKey) > 0 {
		resp.Certificate, resp.Authority, err = s.certify(ctx, req.PublicKey, resp)
	}
	if err != nil {
		return nil, s.encodeError(err)
	}
	return resp, nil
}

// certify signs the member certificate of a node that has joined. root is the certificate of the cluster's authority.
func (s *placementServer) certify(
	ctx context.Context, publicKey []byte, r *internalpb.JoinResponse,
) (certificate, root []byte, err error) {
	signer, err := s.system.loadAuthority(ctx)
	if err != nil {
		return nil, nil, err
	}
	m := authority.Member{
		Node: proto.NodeID(r.NodeId), Store: proto.StoreID(r.StoreId), CertificateNumber: r.Issue}
	copy(m.Cluster[:], r.ClusterId)
	certificate, err = signer.SignMember(publicKey, m)
	return certificate, signer.Certificate(), err
}

// verifyHeartbeat refuses a heartbeat that names a node other than the caller, and removes the claims that it cannot
// verify. See checkSender for how the caller is known.
//
// A heartbeat reports the node's certificate number, process (boot id and generation) and addresses. Members accept
// only a node's newest reported certificate and process, so a forged report could lock the real node out. In a
// heartbeat that arrives directly, the certificate number and the boot id are therefore overwritten with the values
// from the connection's handshake; its generation and addresses are taken as reported. In a relayed heartbeat, the
// certificate number, process and addresses are cleared.
func (s *placementServer) verifyHeartbeat(ctx context.Context, req *internalpb.HeartbeatRequest) error {
	from, ok := peering.PeerOf(ctx)
	if !ok {
		return nil // from this node itself, or in a simulation
	}
	node, store := proto.NodeID(req.GetStore().GetNodeId()), req.GetStore()
	if node == 0 {
		return status.Error(codes.PermissionDenied, "a heartbeat must name its node")
	}
	if err := s.checkSender(ctx, node); err != nil {
		return err
	}
	if from.Member.Node == node {
		store.Issue, store.Boot = from.Member.CertificateNumber, from.Process.Boot[:]
		return nil
	}
	store.Issue, store.Boot, store.Generation, req.Node = 0, nil, 0, nil
	return nil
}

// Heartbeat implements internalpb.PlacementServer.
func (s *placementServer) Heartbeat(
	ctx context.Context, req *internalpb.HeartbeatRequest,
) (*internalpb.HeartbeatResponse, error) {
	if err := s.verifyHeartbeat(ctx, req); err != nil {
		return nil, err
	}
	s.oracle.AddReading(tso.Reading{Node: proto.NodeID(req.GetStore().GetNodeId()),
		WallMs: req.ClockMs, ClusterMs: req.ClusterMs})
	resp, err := s.driver.Heartbeat(ctx, req)
	if err == nil && req.Load != nil && s.onLoad != nil {
		s.onLoad(req.GetStore().GetNodeId(), req.Load)
	}
	if d, ok := s.oracle.Date(); ok && err == nil {
		resp.ClusterMs, resp.ClusterMsProvisional, resp.LeadMs, resp.AheadMs = d.Ms, !d.Certain, d.LeadMs, d.AheadMs
		resp.LeadSinceMs = d.LeadSinceMs
	}
	return resp, s.encodeError(err)
}

// Timestamps implements internalpb.PlacementServer.
func (s *placementServer) Timestamps(
	ctx context.Context, req *internalpb.TimestampsRequest,
) (*internalpb.TimestampsResponse, error) {
	first, err := s.oracle.Timestamps(ctx, req.Count)
	if err != nil {
		return nil, s.encodeError(err)
	}
	return &internalpb.TimestampsResponse{First: uint64(first)}, nil
}

// Lookup implements internalpb.PlacementServer.
func (s *placementServer) Lookup(
	ctx context.Context, req *internalpb.LookupRequest,
) (*internalpb.LookupResponse, error) {
	resp, err := s.driver.Lookup(ctx, req)
	return resp, s.encodeError(err)
}

// AllocateIds implements internalpb.PlacementServer.
func (s *placementServer) AllocateIds(
	ctx context.Context, req *internalpb.AllocateIdsRequest,
) (*internalpb.AllocateIdsResponse, error) {
	resp, err := s.driver.AllocateIDs(ctx, req)
	return resp, s.encodeError(err)
}

// ClusterView implements internalpb.PlacementServer.
func (s *placementServer) ClusterView(
	ctx context.Context, req *internalpb.ClusterViewRequest,
) (*internalpb.ClusterViewResponse, error) {
	resp, err := s.driver.ClusterView(ctx, req)
	return resp, s.encodeError(err)
}

// CorrectClock implements internalpb.PlacementServer.
func (s *placementServer) CorrectClock(
	ctx context.Context, req *vipkvpb.CorrectClockRequest,
) (*vipkvpb.CorrectClockResponse, error) {
	var c tso.Correction
	var err error
	if req.AdvanceToMs == 0 {
		c, err = s.oracle.Correct(ctx)
	} else {
		c, err = s.oracle.Advance(ctx, req.AdvanceToMs)
	}
	if errors.Is(err, tso.ErrFewClocks) {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	if err != nil {
		return nil, s.encodeError(err)
	}
	return &vipkvpb.CorrectClockResponse{
		FromMs: c.FromMs, ToMs: c.ToMs, AheadMs: c.AheadMs, CalendarMs: c.ToMs - c.LeadMs,
		DriftMs: c.CatchUpMs, // the API's name for the same duration
	}, nil
}

// RemoveNode implements internalpb.PlacementServer.
func (s *placementServer) RemoveNode(
	ctx context.Context, req *vipkvpb.RemoveNodeRequest,
) (*vipkvpb.RemoveNodeResponse, error) {
	id := proto.NodeID(req.NodeId)
	if _, active := s.driver.Active(); active && s.links.answersPing(ctx, id) {
		return nil, status.Errorf(codes.FailedPrecondition,
			"node %d cannot be removed now: it answers pings. Stop it first", id)
	}
	info, err := s.driver.Remove(ctx, id)
	if errors.Is(err, placement.ErrNotRemovable) {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	if err != nil {
		return nil, s.encodeError(err)
	}
	// Other nodes learn of the removal from their next heartbeat's answer. Update this node's address book now, so
	// that it refuses the removed node at once.
	if err := s.peers.Update(s.driver.Membership()); err != nil {
		return nil, err
	}
	return &vipkvpb.RemoveNodeResponse{PeerAddress: info.GetPeerAddress()}, nil
}

// ServerCertificate implements internalpb.PlacementServer. Only members of the cluster can call it.
func (s *placementServer) ServerCertificate(
	ctx context.Context, req *internalpb.ServerCertificateRequest,
) (*internalpb.ServerCertificateResponse, error) {
	if err := s.checkSender(ctx, 0); err != nil {
		return nil, err
	}
	term := s.leaderTerm()
	// Signing needs the cluster's time, because this node's clock may be wrong. Refuse the request until the oracle
	// knows the cluster's time.
	if _, _, ok := s.oracle.Time(); !ok || term == 0 {
		return nil, rpcerr.Encode(s.redirect())
	}
	// Clients check the certificate's expiry against their own clocks, and the cluster's time may lag behind those.
	// So the certificate's lifetime is counted from an upper bound on the true time, which ensures that it does not
	// expire early.
	chain, err := s.cfg.SignServer(ctx, s.system.inTerm(term).get, req,
		time.UnixMilli(s.oracle.TrueTimeUpperBound()))
	if err != nil {
		return nil, s.encodeError(err)
	}
	return &internalpb.ServerCertificateResponse{Chain: chain}, nil
}

// DrainNode implements internalpb.PlacementServer.
func (s *placementServer) DrainNode(
	ctx context.Context, req *vipkvpb.DrainNodeRequest,
) (*vipkvpb.DrainNodeResponse, error) {
	if err := s.driver.Drain(ctx, req); err != nil {
		return nil, s.encodeError(err)
	}
	return &vipkvpb.DrainNodeResponse{}, nil
}

// driverState stores the driver's records in the system range. It implements placement.State.
type driverState struct{ system localSystemRange }

// Load implements placement.State.
func (d driverState) Load(ctx context.Context, term uint64, prefix string) ([]placement.KV, error) {
	items, err := d.system.inTerm(term).scan(ctx, prefix)
	if err != nil {
		return nil, err
	}
	out := make([]placement.KV, len(items))
	for i, item := range items {
		out[i] = placement.KV{Key: item.Key, Value: item.Value}
	}
	return out, nil
}

// Save implements placement.State.
func (d driverState) Save(
	ctx context.Context, term uint64, puts []placement.KV, deletes [][]byte,
) error {
	mutations := make([]*vipkvpb.Mutation, 0, len(puts)+len(deletes))
	for _, kv := range puts {
		mutations = append(mutations, &vipkvpb.Mutation{Key: kv.Key, Value: kv.Value})
	}
	for _, k := range deletes {
		mutations = append(mutations, &vipkvpb.Mutation{Key: k, Delete: true})
	}
	return d.system.inTerm(term).commit(ctx, mutations)
}

// oracleState stores the upper bound of the oracle's timestamps in the system range. It implements tso.Saver.
type oracleState struct{ system localSystemRange }

// LoadBound implements tso.Saver.
func (o oracleState) LoadBound(ctx context.Context, term uint64) (tso.Bound, error) {
	v, err := o.system.inTerm(term).get(ctx, placement.OracleKey)
	if err != nil || v == nil {
		return tso.Bound{}, err
	}
	rec := &internalpb.OracleRecord{}
	if err := gproto.Unmarshal(v, rec); err != nil {
		return tso.Bound{}, fmt.Errorf("decode the oracle's bound: %w", err)
	}
	b := tso.Bound{Ms: rec.UpperBoundMs, LeadMs: rec.LeadMs, LeadSinceMs: rec.LeadSinceMs, Starts: rec.Starts}
	for _, id := range rec.Nodes {
		b.Members = append(b.Members, proto.NodeID(id))
	}
	return b, nil
}

// SaveBound implements tso.Saver.
func (o oracleState) SaveBound(
	ctx context.Context, term uint64, b tso.Bound, at proto.Timestamp,
) error {
	rec := &internalpb.OracleRecord{UpperBoundMs: b.Ms, LeadMs: b.LeadMs, LeadSinceMs: b.LeadSinceMs, Starts: b.Starts}
	for _, id := range b.Members {
		rec.Nodes = append(rec.Nodes, uint64(id))
	}
	v, err := gproto.Marshal(rec)
	if err != nil {
		return fmt.Errorf("encode the oracle's bound: %w", err)
	}
	return o.system.inTerm(term).putAt(ctx, placement.OracleKey, v, at)
}
