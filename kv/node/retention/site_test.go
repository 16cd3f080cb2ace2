package retention

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/raftstoretest"
	"github.com/vipkv/vipkv/raftstore/replica"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

const (
	tenant          = proto.TenantID(7)
	startMs         = 1_800_000_000_000
	minuteMs, dayMs = 60_000, 24 * 3600 * 1000
)

// site is one store with real replication, and a clock that the test advances. Its first range begins like one of an upgraded
// cluster.
type site struct {
	*raftstore.Calls
	t        testing.TB
	cluster  *raftstoretest.Cluster
	oracle   *txntest.Oracle
	executor *txn.Executor
	enforcer *Enforcer
	metrics  *prometheus.Registry
	warnings bytes.Buffer

	version   version.Version
	keepMs    int64 // the tenants' default
	nowMaxMs  int64
	paused    bool
	afterRead func() // is called once, after the enforcer's next command
}

func newSite(t testing.TB, inMemory bool) *site {
	s := &site{t: t, oracle: txntest.NewOracle(startMs), version: version.Newest, nowMaxMs: 2 * startMs,
		cluster: raftstoretest.New(t, raftstoretest.Options{Stores: 1, Mem: inMemory})}
	store, _ := s.cluster.WaitLeader(proto.FirstUserRange)
	cfg := txn.DefaultConfig()
	cfg.Engine, cfg.Oracle, cfg.Recover, cfg.ClusterVersion = s, s.oracle, txntest.NoTransactions, version.Fixed(version.Newest)
	cfg.SealerFor = func(context.Context, proto.TenantID) (mvcc.Sealer, error) { return txntest.Sealer{}, nil }
	cfg.Draw = func(b []byte) { b[0] = 1 }
	s.Calls, s.executor = store.Calls, txn.NewExecutor(cfg)
	s.forget()
	return s
}

func onSite(t *testing.T, f func(s *site)) {
	synctest.Test(t, func(t *testing.T) { f(newSite(t, true)) })
}

// forget replaces the enforcer, as a restart or a change of leader does.
func (s *site) forget() {
	routing := route.DefaultConfig()
	routing.Ranges, s.metrics = s, prometheus.NewRegistry()
	s.enforcer = New(Config{Led: s.led, Engine: s, Router: route.New(routing), Oracle: s.oracle, Yield: context.Context.Err,
		Execute: func(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
			if f := s.afterRead; f != nil {
				s.afterRead = nil
				defer f()
			}
			return s.executor.Execute(ctx, cmd)
		},
		Policy:   func(context.Context, proto.TenantID) (int64, bool, error) { return s.keepMs, !s.paused, nil },
		NowMaxMs: func() int64 { return s.nowMaxMs },
		Assigned: func(context.Context) ([]proto.TenantID, error) { return nil, nil },
		Version:  func() version.Version { return s.version },
		Logger:   slog.New(slog.NewTextHandler(&s.warnings, nil)), Registerer: s.metrics})
}

func (s *site) Begin(_ context.Context, id proto.RangeID) (txn.LeaderState, error) {
	st, err := s.Calls.Begin(id)
	if err != nil {
		return txn.LeaderState{}, err
	}
	return txn.LeaderState{Descriptor: st.Descriptor, Term: st.Term, Past: st.Past, Applied: st.Applied}, nil
}

// led returns the tenants' ranges in the order of their keys.
func (s *site) led() (led []*internalpb.Descriptor) {
	for st := range s.Statuses {
		if st.Descriptor != nil && st.Range != proto.SystemRange {
			led = append(led, st.Descriptor)
		}
	}
	slices.SortFunc(led, func(a, b *internalpb.Descriptor) int { return bytes.Compare(a.Start, b.Start) })
	return led
}

func (s *site) Lookup(_ context.Context, key []byte, _ int) (found []*internalpb.RangeLocation, err error) {
	for _, d := range s.led() {
		if keys.Within(key, nil, d.End) {
			found = append(found, &internalpb.RangeLocation{Desc: d, LeaderStore: 1})
		}
	}
	return found, nil
}

func (s *site) Execute(ctx context.Context, _ proto.StoreID, cmd *mvcc.Command) (*mvcc.Response, error) {
	return s.executor.Execute(ctx, cmd)
}

func (s *site) Endpoint(proto.StoreID) string { return "" }

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) sendAs(t proto.TenantID, m gproto.Message) gproto.Message {
	s.t.Helper()
	cmd, err := mvcc.Parse(mvcc.Request{Tenant: t, Message: m})
	s.must(err)
	resp, err := s.enforcer.cfg.Router.Send(s.t.Context(), cmd)
	s.must(err)
	return resp.Message
}

func appendOf(name string, count int) *vipkvpb.AppendRequest {
	return &vipkvpb.AppendRequest{Stream: []byte(name), Records: slices.Repeat([]*vipkvpb.Record{{Body: []byte("x")}}, count)}
}

// append appends one record to each stream.
func (s *site) append(names ...string) {
	for names := range slices.Chunk(names, 100) {
		batch := &vipkvpb.BatchAppendRequest{}
		for _, name := range names {
			batch.Appends = append(batch.Appends, appendOf(name, 1))
		}
		s.sendAs(tenant, batch)
	}
}

func (s *site) retain(name string, keepMs int64) {
	s.sendAs(tenant, &vipkvpb.RetainRequest{Stream: []byte(name), KeepMs: keepMs})
}

func (s *site) wantFloor(name string, want uint64) {
	s.t.Helper()
	if h := s.sendAs(tenant, &vipkvpb.HeadRequest{Stream: []byte(name)}).(*vipkvpb.HeadResponse); h.FloorSeq != want {
		s.t.Errorf("stream %s has the floor %d, want %d", name, h.FloorSeq, want)
	}
}

func (s *site) split(key []byte) {
	_, right, err := s.Split(s.t.Context(), proto.FirstUserRange, key)
	s.must(err)
	s.cluster.WaitLeader(proto.RangeID(right.RangeId))
	time.Sleep(time.Second)
}

func (s *site) merge() {
	led := s.led()
	_, err := s.Merge(s.t.Context(), proto.FirstUserRange, replica.Merge{Epoch: led[0].Epoch, Right: led[1]})
	s.must(err)
	time.Sleep(time.Second)
}

func (s *site) state() *internalpb.RangeState {
	view := s.NewView()
	defer view.Close()
	state, err := s.StateIn(view, proto.FirstUserRange)
	s.must(err)
	return state
}

// work is the number of streams that were read, and truncated.
type work struct{ read, truncated int }

func (s *site) work() work {
	all, err := s.metrics.Gather()
	s.must(err)
	return work{int(all[0].Metric[0].Counter.GetValue()), int(all[1].Metric[0].Counter.GetValue())}
}

// pass advances the clock, makes a pass, and checks its work.
func (s *site) pass(afterMs int64, want work) {
	s.t.Helper()
	s.oracle.Advance(afterMs)
	before := s.work()
	s.must(s.enforcer.pass(s.t.Context()))
	after := s.work()
	if got := (work{after.read - before.read, after.truncated - before.truncated}); got != want || s.warnings.Len() > 0 {
		s.t.Errorf("the pass has done %+v, want %+v\n%s", got, want, &s.warnings)
	}
}
