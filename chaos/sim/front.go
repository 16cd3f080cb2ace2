package sim

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/gateway"
	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/kv/gateway/watch"
	"github.com/vipkv/vipkv/kv/node/member"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
	"github.com/vipkv/vipkv/raftstore/support"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// front is the part of a store's process above its replicas: transactions, placement and gateway. It runs the same code
// as a real node, in fibers. Each boot creates a new front.
type front struct {
	s        *store
	proc     *process
	calls    *raftstore.Calls
	member   *member.Member
	hub      *watch.Hub
	services services
	joined   bool            // the store is a member, and its services run
	answered map[uint64]bool // ids of the proposals and reads that were answered
	sealers  map[proto.TenantID]mvcc.Sealer
	log      *slog.Logger
}

// newFront starts the front of a new process: if the disk has no identity yet, the store joins the cluster first.
// Otherwise newFront assembles the node at once.
func newFront(s *store) *front {
	f := &front{s: s, services: services{}, answered: map[uint64]bool{}, sealers: map[proto.TenantID]mvcc.Sealer{}}
	f.proc = &process{k: s.c.k, r: s.r, after: s.after}
	f.log = slog.New(&logHandler{f.proc, s})
	config := &s.c.o.Core
	f.calls = raftstore.NewCalls(raftstore.CallsConfig{
		Support: support.Config{
			Store: s.id, Boot: s.r.Uint64(), Promise: int64(config.ElectionTicks) * s.c.o.TickNS * 4 / 5},
		Send: s.send, Broadcast: s.broadcast, Clock: s.leaseClock(),
		Store: s.id, Workers: len(s.cores), Engine: s.engine, Offer: f.offer,
		AllocateRange: func(ctx context.Context) (proto.RangeID, error) {
			return f.member.AllocateRange(ctx)
		},
		SplitPoint: mvcc.SplitPoint, ProposeTable: f.proposeTable,
		SplitBytes: s.c.o.Upper.SplitBytes, SplitInterval: time.Second,
		TransferTimeout: 2 * time.Duration(config.ElectionTicks) * time.Duration(s.c.o.TickNS),
		Wait:            f.proc, Logger: f.log, OnSplit: func() { s.c.count("splits") },
	})
	f.member = must(member.Open(f.memberConfig()))
	if id, err := engine.ReadIdentity(s.engine); errors.Is(err, engine.ErrNoIdentity) {
		f.proc.Go(f.join)
	} else {
		f.assemble(must(id, err))
	}
	return f
}

func (f *front) memberConfig() member.Config {
	s, o := f.s, &f.s.c.o.Upper
	return member.Config{
		Engine: s.engine, Address: address(s.id), Wait: f.proc, Oracle: o.oracle(), Placement: o.placement(),
		Connect: func(to member.Target) (grpc.ClientConnInterface, error) {
			return s.c.connect(f.proc, int(s.id), to.Addr)
		},
		Seeds: s.c.addresses(), NowMs: s.wallMs, AttemptTimeout: time.Duration(o.AttemptNS),
		MonotonicMs: func() int64 { return s.c.k.now / ms },
		Jitter:      func(d time.Duration) time.Duration { return time.Duration(s.r.Int64N(int64(d))) },
		FillRandom:  f.fillRandom, SealerFor: f.sealer, Identity: s.c.identity(s.id),
		CheckJoin:         func(*internalpb.JoinRequest) error { return nil }, // the simulated stores have no tokens
		HeartbeatInterval: time.Duration(o.HeartbeatNS), OrphanTicks: 20,
		Logger: f.log, WrapFetch: s.c.clusterChecker.checkedFetch, History: time.Duration(o.HistoryNS),
		Load: o.load(), Events: s.c.countOperator, CacheBytes: o.CacheBytes,
	}
}

func (f *front) fillRandom(b []byte) {
	for i := range b {
		b[i] = byte(f.s.r.Uint32())
	}
}

// nodeInfo describes the node of a store. A node and its store have the same id.
func (c *cluster) nodeInfo(id proto.StoreID) *internalpb.NodeInfo {
	return &internalpb.NodeInfo{
		NodeId: uint64(id), ClientAddress: address(id), PeerAddress: address(id), Locality: c.zones.labels(id),
		NewestVersion: uint32(version.Newest)}
}

// join makes the store a member of the cluster. The initial stores join in the order of their numbers, so that the
// cluster assigns them the ids that the simulation expects.
func (f *front) join() {
	s := f.s
	for s.id <= proto.StoreID(s.c.o.Stores) && s.c.lastJoined != s.id-1 {
		_ = f.proc.Sleep(context.Background(), 20*time.Millisecond)
	}
	req := &internalpb.JoinRequest{Node: s.c.nodeInfo(s.id), PublicKey: publicKey(s.id)}
	req.Node.NodeId = 0 // asks for a new id
	for {
		ctx, cancel := f.proc.WithTimeout(context.Background(), 5*time.Second)
		resp, err := f.member.Join(ctx, req)
		cancel()
		if err != nil {
			s.c.k.logf("store %d: join: %v", s.id, err)
			continue
		}
		id := engine.Identity{StoreID: proto.StoreID(resp.StoreId), NodeID: proto.NodeID(resp.NodeId)}
		copy(id.ClusterID[:], resp.ClusterId)
		if id.StoreID != s.id {
			s.c.k.fail("store %d was assigned the unexpected id %d", s.id, id.StoreID)
			return
		}
		id.FormatVersion = uint32(must(member.SaveJoin(s.engine, resp)))
		mustSucceed(engine.WriteIdentity(s.engine, id))
		f.assemble(id)
		s.c.maybeAddStore()
		return
	}
}

// assemble builds the node's services and background loops and starts them.
func (f *front) assemble(id engine.Identity) {
	s := f.s
	f.joined = true
	s.c.lastJoined = max(s.c.lastJoined, s.id)
	info := member.StoreInfo{Identity: id, BootCount: uint64(s.boots)}
	mustSucceed(f.member.Assemble(f.calls, info, s.c.nodeInfo(s.id)))
	admit := admission.DefaultConfig()
	admit.Authenticator = authenticator{}
	admit.Active = func(context.Context, proto.TenantID) error { return nil }
	admit.Logger, admit.Registerer, admit.Wait = f.log, prometheus.NewRegistry(), f.proc
	g := gateway.New(gateway.Config{Router: f.member.Router(), ClusterVersion: f.member.Version,
		Commits: f.member.Commits(), NowMs: f.member.ClusterMs, Wait: f.proc})
	f.member.Register(registrar{f.services, nil})
	control := admission.New(admit)
	g.Register(registrar{f.services, gateway.Unary(control)})
	f.hub = f.newHub()
	watches := &gateway.Watches{Hub: f.hub, Online: g.NewOnline(f.hub, prometheus.NewRegistry()), Control: control}
	vipkvpb.RegisterWatchServer(registrar{f.services, gateway.Unary(control)}, watches)
	vipkvpb.RegisterConversationsServer(registrar{f.services, gateway.Unary(control)}, &gateway.Conversations{Gateway: g, Watches: watches})
	f.proc.Go(func() { f.calls.RunSplits(context.Background()) })
	if s.c.o.Upper.Flooded {
		f.proc.Go(f.flood)
	}
	if s.c.o.Tables {
		f.proc.Go(f.load)
	}
	for _, loop := range f.member.Loops() {
		f.proc.Go(func() { mustSucceed(loop(context.Background())) })
	}
}

// offer calls event with the core that owns the range, after proposalDelay. It always accepts the event (returns true).
func (f *front) offer(id proto.RangeID, event func(*replica.Core)) bool {
	f.s.after(f.s.c.proposalDelay(f.s), "offer", func() {
		f.s.withCore(id, event)
		f.proc.poll()
	})
	return true
}

// sealer implements member.Config.SealerFor. All processes derive the same encryption keys for a tenant, but each
// process has an encryption.Domain of its own.
func (f *front) sealer(_ context.Context, t proto.TenantID) (mvcc.Sealer, error) {
	if f.sealers[t] == nil {
		f.sealers[t] = f.s.c.domain(t)
	}
	return f.sealers[t], nil
}

// domain derives a tenant's encryption keys from the seed of the run.
func (c *cluster) domain(t proto.TenantID) *encryption.Domain {
	key := make([]byte, encryption.KeyLength)
	binary.BigEndian.PutUint64(key, c.k.seed)
	binary.BigEndian.PutUint32(key[8:], uint32(t))
	return must(encryption.NewDomain(1+uint64(t), []encryption.DEK{{ID: 1, Key: key, Active: true}},
		encryption.Options{Codec: c.codec, Now: func() time.Time { return wallTime(c.k.now) }}))
}

// checkAnswer fails the run if a proposal or read is answered twice.
func (f *front) checkAnswer(id uint64) {
	if f.answered[id] {
		f.s.c.k.fail("store %d: proposal or read %d is answered twice", f.s.id, id)
	}
	f.answered[id] = true
}

// authenticator implements admission.Authenticator. It accepts credentials of the form "tenant-ID".
type authenticator struct{}

func credential(t proto.TenantID) string { return fmt.Sprintf("tenant-%d", t) }

// AuthenticateCached implements admission.Authenticator.
func (t authenticator) AuthenticateCached(secret string) (p authz.Principal, err error, ok bool) {
	p, err = t.Authenticate(context.Background(), secret)
	return p, err, true
}

// Authenticate implements admission.Authenticator.
func (authenticator) Authenticate(_ context.Context, secret string) (authz.Principal, error) {
	t, err := strconv.ParseUint(strings.TrimPrefix(secret, "tenant-"), 10, 32)
	if err != nil {
		return authz.Principal{}, grpcstatus.Error(codes.Unauthenticated, "malformed credential")
	}
	return authz.NewPrincipal(proto.TenantID(t), authz.RoleTenant)
}

// logHandler writes the log of a process into the log of the run. A log line at level error fails the run, unless
// the store's disk is failing.
type logHandler struct {
	p *process
	s *store
}

// Enabled implements slog.Handler.
func (h *logHandler) Enabled(_ context.Context, l slog.Level) bool {
	return !h.p.dead && (h.p.k.log != nil || l >= slog.LevelError)
}

// Handle implements slog.Handler.
func (h *logHandler) Handle(_ context.Context, r slog.Record) error {
	text := r.Message
	r.Attrs(func(a slog.Attr) bool {
		text += fmt.Sprintf(" %s=%v", a.Key, a.Value)
		return true
	})
	if r.Level >= slog.LevelError && !h.s.failing {
		h.p.k.fail("store %d logs an error: %s", h.s.id, text)
	}
	h.p.k.logf("store %d: %s", h.s.id, text)
	return nil
}

// WithAttrs implements slog.Handler. The simulated code never calls it.
func (h *logHandler) WithAttrs([]slog.Attr) slog.Handler { return h }

// WithGroup implements slog.Handler. The simulated code never calls it.
func (h *logHandler) WithGroup(string) slog.Handler { return h }
