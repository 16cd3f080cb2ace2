package follow_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/kv/standby/follow"
	"github.com/vipkv/vipkv/kv/standby/journal"
	"github.com/vipkv/vipkv/kv/tenant/spans"
	"github.com/vipkv/vipkv/kv/tenant/tenanttest"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/safepoint"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// The ids of a pair's first tenant.
const inEast, inWest proto.TenantID = 7, 2007

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func get[T any](v T, err error) T { must(err); return v }

// site is a cluster of one executor, whose ranges are in memory.
type site struct {
	noRoom error // the result of Config.AwaitRoom

	*journal.Journal
	engine *txntest.Engine
	exec   *txn.Executor
	router *route.Router
	kv     *tenanttest.KV

	// These change only while no command runs.
	version    version.Version
	ahead      time.Duration
	wanted     safepoint.Points
	onCommand  func(*mvcc.Command) error
	onProposal func()

	mu            sync.Mutex
	last          proto.Timestamp
	stored, known map[proto.TenantID]proto.Pairing
	changed       bool
}

func newSite() *site {
	s := &site{version: version.Newest, kv: tenanttest.New(), stored: map[proto.TenantID]proto.Pairing{}}
	s.engine = txntest.NewEngine(func(proto.RangeID, *internalpb.Command) txntest.Fault {
		if s.onProposal != nil {
			s.onProposal()
		}
		return txntest.None
	})
	rc := route.DefaultConfig()
	rc.Ranges, rc.Self = s, 1
	s.router = route.New(rc)
	tc := txn.DefaultConfig()
	tc.Engine, tc.Oracle, tc.Recover, tc.ClusterVersion = s.engine, s, txntest.NoTransactions, version.Fixed(version.Newest)
	tc.Fences, tc.Pairing, tc.JournalShare = s, s.Pairing, func() float64 { return 0 }
	tc.Draw = func(b []byte) { get(rand.Read(b)) }
	tc.SealerFor = func(context.Context, proto.TenantID) (mvcc.Sealer, error) { return txntest.Sealer{}, nil }
	s.exec = txn.NewExecutor(tc)
	s.Journal = journal.New(journal.Config{Router: s.router, Fences: s, Ranges: spans.NewLister(s.router.Range, s.view),
		Now: func(context.Context) (proto.Timestamp, error) { return s.now(), nil }})
	return s
}

func (s *site) Timestamps(_ context.Context, count int) (proto.Timestamp, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := max(s.last+1, proto.MakeTimestamp(time.Now().Add(s.ahead).UnixMilli(), 0))
	s.last = first + proto.Timestamp(count-1)
	return first, nil
}

func (s *site) now() proto.Timestamp { return get(s.Timestamps(context.Background(), 1)) }

func (s *site) Fenced(proto.TenantID) bool { return false }

func (s *site) PrimarySince(proto.TenantID) proto.Timestamp { return 0 }

func (s *site) Learn(context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed {
		s.known, s.changed = maps.Clone(s.stored), false
	}
	return nil
}

func (s *site) IsPaired(t proto.TenantID) bool { return s.Pairing(t) != proto.Pairing{} }

func (s *site) Pairing(t proto.TenantID) proto.Pairing {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.known[t]
}

func (s *site) store(t proto.TenantID, p proto.Pairing) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stored[t], s.changed = p, true
}

func (s *site) Lookup(_ context.Context, key []byte, _ int) ([]*internalpb.RangeLocation, error) {
	d := gproto.CloneOf(s.engine.RangeOf(key))
	d.Replicas = []*internalpb.Replica{{StoreId: 1, ReplicaId: 1}}
	return []*internalpb.RangeLocation{{Desc: d, LeaderStore: 1}}, nil
}

func (s *site) view(_ context.Context, req *internalpb.ClusterViewRequest) (*internalpb.ClusterViewResponse, error) {
	view := &internalpb.ClusterViewResponse{}
	for d := s.engine.RangeOf(req.RangesFrom); ; d = s.engine.RangeOf(d.End) {
		r := &internalpb.RangeHeartbeat{Desc: d, Bytes: uint64(s.engine.Bytes(proto.RangeID(d.RangeId)))}
		if view.Ranges = append(view.Ranges, &internalpb.RangeStatus{Range: r}); len(d.End) == 0 || len(view.Ranges) == int(req.RangesLimit) {
			return view, nil
		}
	}
}

func (s *site) Execute(ctx context.Context, _ proto.StoreID, cmd *mvcc.Command) (*mvcc.Response, error) {
	if s.onCommand != nil {
		if err := s.onCommand(cmd); err != nil {
			return nil, err
		}
	}
	return s.exec.Execute(ctx, cmd)
}

func (s *site) Endpoint(proto.StoreID) string { return "" }

func (s *site) rangeOf(key []byte) proto.RangeID { return proto.RangeID(s.engine.RangeOf(key).RangeId) }

func (s *site) split(key []byte) { s.engine.Split(s.rangeOf(key), key) }

func (s *site) send(t proto.TenantID, m gproto.Message) (*mvcc.Response, error) {
	return s.router.Send(context.Background(), get(mvcc.Parse(mvcc.Request{Tenant: t, Message: m})))
}

func (s *site) put(t proto.TenantID, key, value string) {
	get(s.send(t, &vipkvpb.PutRequest{Key: []byte(key), Value: []byte(value)}))
}

func (s *site) read(t proto.TenantID, key string, at proto.Timestamp) (string, error) {
	resp, err := s.send(t, &vipkvpb.GetRequest{Key: []byte(key), At: uint64(at)})
	return string(mvcc.AnswerOf[*vipkvpb.GetResponse](resp).GetValue()), err
}

func (s *site) append(t proto.TenantID, records int) {
	req := &vipkvpb.AppendRequest{Stream: []byte("log")}
	for range records {
		req.Records = append(req.Records, &vipkvpb.Record{Body: []byte("x")})
	}
	get(s.send(t, req))
}

// collect removes all garbage from a tenant's first range.
func (s *site) collect(t proto.TenantID) {
	ctx, now := context.Background(), s.now()
	for done, walk := false, mvcc.NewWalk(now).WithPairings(s.Pairing, now); !done; {
		done = get(s.exec.Collect(ctx, s.rangeOf(keys.TenantPrefix(t)), walk))
		must(s.router.Run(ctx, walk.Purges(), route.AllowAll))
		for _, plan := range walk.Truncations() {
			must(s.router.Run(ctx, plan, route.AllowAll))
		}
	}
}

// dump returns the content of a span of engine keys, without the tenant ids.
func (s *site) dump(lower, upper []byte) []byte {
	view := s.engine.NewView()
	defer view.Close()
	it := get(view.NewIter(storage.IterOptions{Lower: lower, Upper: upper}))
	defer it.Close()
	var b storage.Batch
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		k, v := it.Item()
		b.Set(k[1+keys.TenantLength:], v)
	}
	return b.Bytes()
}

func (s *site) rows(t proto.TenantID) []byte { return s.dump(keys.DataSpan(keys.TenantSpan(t))) }

func (s *site) journalBytes() int { return len(s.dump(keys.JournalSpan(nil, nil))) }

func (s *site) feed() journal.Feed { return journal.Feed{Journal: s.Journal, KV: s.kv} }

func (s *site) follower(source follow.Source) *follow.Follower {
	return s.followerOn(source, func(follow.Lane) follow.Source { return source })
}

func (s *site) followerOn(source follow.Source, lane func(follow.Lane) follow.Source) *follow.Follower {
	return follow.New(follow.Config{Local: s.Journal, Source: source, KV: s.kv, Logger: slog.New(slog.DiscardHandler), ClusterVersion: version.Fixed(s.version),
		Lane:       lane,
		AwaitRoom:  func(context.Context, []byte, uint64, uint64) error { return s.noRoom },
		SafePoints: func(context.Context) (safepoint.Points, error) { return s.wanted, nil },
		Split:      func(_ context.Context, key []byte) error { s.split(key); return nil }})
}

// failFrom lets the site execute n more commands, and fails the others. The result reports whether any has failed.
func (s *site) failFrom(n int, err error) (failed func() bool) {
	var count atomic.Int64
	s.onCommand = func(*mvcc.Command) error {
		if count.Add(1) > int64(n) {
			return err
		}
		return nil
	}
	return func() bool { s.onCommand = nil; return count.Load() > int64(n) }
}

// pair has primaries in east, and their standbys in west.
type pair struct {
	*testing.T
	east, west *site
	f          *follow.Follower // of west
	tenants    []follow.Tenant
}

func withPair(t *testing.T, tenants int, test func(p *pair)) {
	synctest.Test(t, func(t *testing.T) {
		p := &pair{T: t, east: newSite(), west: newSite()}
		p.f = p.west.follower(p.east.feed())
		for i := range proto.TenantID(tenants) {
			p.tenants = append(p.tenants, follow.Tenant{Local: inWest + i, Remote: inEast + i, Journal: 1})
			p.east.put(inEast+i, "before", "the pairing")
		}
		for _, each := range p.tenants {
			p.east.store(each.Remote, proto.Pairing{Journal: 1})
			p.west.store(each.Local, proto.Pairing{Journal: 1, Standby: true})
		}
		test(p)
		time.Sleep(time.Minute) // the executors' idle goroutines end
	})
}

func run(f *follow.Follower, d time.Duration, tenants ...follow.Tenant) {
	ctx, cancel := context.WithTimeout(context.Background(), d+100*time.Millisecond)
	defer cancel()
	must(f.Run(ctx, func() []follow.Tenant { return tenants }))
}

// follow runs west's follower for long enough to copy and trim.
func (p *pair) follow() { run(p.f, 2*time.Second, p.tenants...) }

func (p *pair) catchUp() { must(p.f.CatchUp(p.Context(), p.tenants, 0)) }

// promote opens the standbys on a node that has not followed, and cannot reach east.
func (p *pair) promote() proto.Timestamp {
	var ids []proto.TenantID
	for _, t := range p.tenants {
		ids = append(ids, t.Local)
	}
	kept := get(p.west.follower(nil).Open(p.Context(), ids))
	for _, t := range ids {
		p.west.store(t, proto.Pairing{Journal: 1})
	}
	must(p.west.Confirm(p.Context(), ids))
	return kept[inWest]
}

func (p *pair) checkEqual() {
	p.Helper()
	for _, t := range p.tenants {
		if east, west := p.east.rows(t.Remote), p.west.rows(t.Local); !bytes.Equal(east, west) {
			p.Fatalf("tenant %d differs, with %d and %d bytes: %+v", t.Remote, len(east), len(west), get(p.f.Status(p.Context()))[t.Local])
		}
	}
	d := p.west.engine.RangeOf(keys.TenantPrefix(inWest))
	if have, counted := p.west.engine.Bytes(proto.RangeID(d.RangeId)), p.west.engine.Store().Bytes(d.Start, d.End); have != counted {
		p.Fatalf("the standby's range has %d bytes by deltas, and %d by counting", have, counted)
	}
}
