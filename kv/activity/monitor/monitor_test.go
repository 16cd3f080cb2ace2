package monitor

import (
	"context"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/activity/histogram"
	"github.com/vipkv/vipkv/kv/activity/report"
	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/kv/tenant/quota"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/phase"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// node is a monitor whose clock the test moves.
type node struct {
	*Monitor
	nowMs int64
	last  reading
}

func newNode(id proto.NodeID) *node {
	n := &node{nowMs: 30_000_000 * minuteMs}
	n.Monitor = New(Config{Node: id, NowMs: func() int64 { return n.nowMs + settleMs }, HashSecret: []byte("secret"),
		Reports: report.NewRecorder(report.Config{NowMs: func() int64 { return 0 }, Registerer: prometheus.NewRegistry(),
			Customer: func(proto.TenantID) quota.Customer { return quota.Customer{} }}),
		InProgress:  func() int { return 0 },
		OnlineUsers: func() int { return 0 },
		Shed:        func() uint64 { return 0 },
		Store:       func() engine.Metrics { return engine.Metrics{DiskBytes: 1000} }, Registerer: prometheus.NewRegistry()})
	n.last = n.read()
	return n
}

func (n *node) step() {
	n.nowMs += stepMs
	n.last.at = time.Now().Add(-stepMs * time.Millisecond)
	n.last = n.endStep(n.last)
}

func get(tenant proto.TenantID, took time.Duration) admission.Ended {
	return admission.Ended{Method: vipkvpb.KV_Get_FullMethodName, Tenant: tenant, Took: took}
}

// serverOf returns the server of the first node. It reaches the others without a network; nil is an older node.
func serverOf(local *node, others ...*node) *Server {
	return &Server{Local: local.Monitor, Others: func() map[proto.NodeID]func() (grpc.ClientConnInterface, error) {
		all := map[proto.NodeID]func() (grpc.ClientConnInterface, error){}
		for i, n := range others {
			all[proto.NodeID(i+2)] = func() (grpc.ClientConnInterface, error) { return direct{to: n}, nil }
		}
		return all
	}}
}

type direct struct {
	grpc.ClientConnInterface
	to *node
}

func (d direct) Invoke(ctx context.Context, method string, req, reply any, _ ...grpc.CallOption) error {
	if d.to == nil {
		return status.Error(codes.Unimplemented, "unknown service")
	}
	if method == internalpb.Figures_History_FullMethodName {
		resp, err := d.to.History(ctx, req.(*internalpb.HistoryRequest))
		gproto.Merge(reply.(gproto.Message), resp)
		return err
	}
	resp, err := d.to.Steps(ctx, req.(*internalpb.StepsRequest))
	gproto.Merge(reply.(gproto.Message), resp)
	return err
}

func near(got, want, tolerance float64) bool { return math.Abs(got-want) <= want*tolerance }

// An average of the nodes' percentiles would give about 50 ms for both.
func TestPercentilesComeFromMergedHistograms(t *testing.T) {
	fast, slow := newNode(1), newNode(2)
	for range 980 {
		fast.Record(get(7, time.Millisecond))
	}
	for range 20 {
		failed := get(8, 100*time.Millisecond)
		failed.Code = codes.Unavailable
		slow.Record(failed)
	}
	slow.Record(admission.Ended{Method: vipkvpb.KV_Lock_FullMethodName, Tenant: 8, Took: time.Minute})
	fast.step()
	slow.step()
	s := serverOf(fast, slow, nil)
	resp, err := s.GetFigures(t.Context(), &vipkvpb.GetFiguresRequest{WindowMs: 10_000})
	if err != nil {
		t.Fatal(err)
	}
	if all := resp.Latencies[0].Window; all.Count != 1000 || !near(all.P50Ms, 1, 0.25) || !near(all.P99Ms, 100, 0.25) {
		t.Errorf("all calls: %v", all)
	}
	for _, series := range resp.Series {
		want, ok := map[string]float64{"calls": 200, "errors": 4, "store": 2000, "slow_calls": 0}[series.Name]
		if !math.IsNaN(series.Values[0]) || ok && !near(series.Values[1], want, 0.2) {
			t.Errorf("%v, want a gap and %v", series, want)
		}
	}
	if len(resp.Silent) != 1 || resp.Silent[0].NodeId != 3 || !strings.Contains(resp.Silent[0].Reason, "older build") {
		t.Errorf("silent: %v", resp.Silent)
	}
	resp, err = s.GetFigures(t.Context(), &vipkvpb.GetFiguresRequest{TenantId: 8, WindowMs: windowMaxMs})
	if err != nil || resp.Latencies[0].Window.Count != 20 || len(resp.Series) != 3 {
		t.Errorf("one tenant: %v, %v", resp, err)
	}
	for _, bad := range []*vipkvpb.GetFiguresRequest{{WindowMs: -1}, {WindowMs: math.MaxInt64}, {Points: 361}, {NodeId: 9}} {
		if _, err := s.GetFigures(t.Context(), bad); err == nil {
			t.Errorf("%v was accepted", bad)
		}
	}
}

func TestSixHoursFitIntoFourMiB(t *testing.T) {
	n := newNode(1)
	const tenants = 1000
	for range 7 * 60 { // one step of each minute has calls
		for id := range proto.TenantID(tenants) {
			n.Record(get(id+1, time.Duration(id)*time.Microsecond))
		}
		n.Record(get(tenants, time.Millisecond))
		n.step()
		n.nowMs += minuteMs - stepMs
	}
	bytes := 0
	for _, s := range slices.Concat(n.history.recent.steps, n.history.minutes.steps) {
		bytes += s.bytes()
	}
	if bytes > 4<<20 {
		t.Errorf("the history has %d bytes", bytes)
	}
	s := serverOf(n)
	old, err := s.ListTenantFigures(t.Context(), &vipkvpb.ListTenantFiguresRequest{WindowMs: windowMaxMs})
	if err != nil || !old.Partial || old.Tenants[0].TenantId != tenants || old.Tenants[0].Latency.Count < 2*360 {
		t.Errorf("of six hours: partial %v, first %v, %v", old.GetPartial(), old.GetTenants()[:1], err)
	}
	recent, err := s.ListTenantFigures(t.Context(), &vipkvpb.ListTenantFiguresRequest{WindowMs: 30 * minuteMs})
	if err != nil || recent.Partial || recent.Active != tenants || len(recent.Tenants) != 100 {
		t.Errorf("of 30 minutes: partial %v, %d active, %v", recent.GetPartial(), recent.GetActive(), err)
	}
}

func TestBusyNodeTimesASampleUntilACallIsSlow(t *testing.T) {
	n := newNode(1)
	if allocs := testing.AllocsPerRun(10_000, func() { n.Record(get(1, time.Millisecond)) }); allocs != 0 {
		t.Errorf("Record allocates %v times", allocs)
	}
	n.step()
	timed, weights := 0, 0
	for range 32_000 {
		w := n.Sample(1)
		timed, weights = timed+min(w, 1), weights+w
	}
	if !near(float64(timed), 1000, 0.3) || !near(float64(weights), 32_000, 0.3) {
		t.Errorf("%d calls were timed, which stand for %d", timed, weights)
	}
	if n.Record(get(1, time.Second)); n.Sample(1) != 1 || n.Sample(2) == 1 {
		t.Error("after a slow call, all calls of its tenant must be timed, but not those of other shards")
	}
}

func FuzzEachTally(f *testing.F) {
	f.Add(appendTally(nil, 7, &tally{calls: 2, Histogram: histogram.Histogram{SumNs: 5,
		Buckets: []histogram.Bucket{{Index: 3, Count: 1}, {Index: 40, Count: 1}}}}))
	f.Fuzz(func(_ *testing.T, in []byte) {
		var sum tally
		_ = eachTally(in, func(_ uint32, t *tally) { sum.add(t) })
		sum.Summary(true)
	})
}

// BenchmarkCall measures what monitoring adds to a get: the work in admission, and the looks into the context.
func BenchmarkCall(b *testing.B) {
	for name, timeAll := range map[string]bool{"busy": false, "timed": true} {
		b.Run(name, func(b *testing.B) {
			n, began := newNode(1), time.Now()
			n.chooseTiming(!timeAll)
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				ctx, e := b.Context(), get(proto.TenantID(i%100), time.Duration(20+i%64)*time.Microsecond)
				if e.Weight = n.Sample(e.Tenant); e.Weight > 0 {
					e.Times = phase.New(began)
					e.Times.Stop(phase.Admit, e.Times.Start())
					ctx = phase.With(ctx, e.Times)
				}
				router, executor := phase.From(ctx), phase.From(ctx)
				router.Stop(phase.Route, router.Start())
				for _, p := range [...]phase.Phase{phase.Queue, phase.Confirm, phase.Evaluate} {
					executor.Stop(p, executor.Start())
				}
				n.Record(e)
			}
		})
	}
}

// BenchmarkGetFigures measures one poll of a console: ten minutes of three nodes.
func BenchmarkGetFigures(b *testing.B) {
	n := newNode(1)
	for range recentWindowMs / stepMs {
		for i := range 1000 {
			n.Record(get(proto.TenantID(i), time.Duration(i*i)*time.Nanosecond*100))
		}
		n.step()
	}
	s := serverOf(n, n, n)
	for b.Loop() {
		if _, err := s.GetFigures(b.Context(), &vipkvpb.GetFiguresRequest{ByNode: true}); err != nil {
			b.Fatal(err)
		}
	}
}
