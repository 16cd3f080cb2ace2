package quota_test

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/quota"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/codec"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// cluster has Limiters and a Driver. All its tenants have the same quota.
type cluster struct {
	ctx     context.Context
	nodes   []*quota.Limiter
	driver  *quota.Driver
	metrics *prometheus.Registry
	quota   atomic.Pointer[vipkvpb.Quota]
	// term is that of the Driver; 0: the system range does not answer.
	term, revision, reads, demands atomic.Uint64
	yields                         chan *internalpb.TenantHoldsRequest
	answerMs                       atomic.Int64 // how long the Driver takes to answer
}

var errNoLeader = errors.New("the system range has no leader")

func (c *cluster) ByID(context.Context, proto.TenantID) (*internalpb.TenantRecord, error) {
	if c.reads.Add(1); c.term.Load() == 0 {
		return nil, errNoLeader
	}
	return &internalpb.TenantRecord{Name: "acme", Quota: c.quota.Load()}, nil
}

func (c *cluster) ChangesSince(_ context.Context, revision uint64) (tenant.Changes, error) {
	if c.term.Load() == 0 {
		return tenant.Changes{}, errNoLeader
	}
	now := c.revision.Load()
	return tenant.Changes{Revision: now, All: now != revision}, nil
}

func (c *cluster) Quotas(context.Context) (*internalpb.QuotasRecord, error) {
	return &internalpb.QuotasRecord{StorageMin: c.quota.Load().GetStorageBytes()}, nil
}

func (c *cluster) report(_ context.Context, req *internalpb.UseReport) (*internalpb.UseAnswer, error) {
	term := c.term.Load()
	if term == 0 {
		return nil, errNoLeader
	}
	c.demands.Add(uint64(len(req.Demands)))
	if ms := c.answerMs.Load(); ms > 0 {
		time.Sleep(time.Duration(ms) * time.Millisecond)
	}
	return c.driver.Report(term, req), nil
}

type noRanges struct{}

func (noRanges) Changes() []*internalpb.RangeBytes { return nil }
func (noRanges) Resend(...uint64)                  {}
func (noRanges) ResendAll()                        {}

func start(t testing.TB, q *vipkvpb.Quota) *cluster { return startNodes(t, 3, q) }

func startNodes(t testing.TB, n int, q *vipkvpb.Quota) *cluster {
	c := &cluster{ctx: t.Context(), nodes: make([]*quota.Limiter, n), metrics: prometheus.NewRegistry(),
		yields: make(chan *internalpb.TenantHoldsRequest, 100)}
	c.quota.Store(q)
	c.term.Store(1)
	nodes := func() int { return len(c.nodes) }
	c.driver = quota.NewDriver(quota.DriverConfig{Term: c.term.Load, Nodes: nodes, Records: c, Registerer: c.metrics,
		BackupHoldBytes: func() uint64 { return backupHoldBytes }, Yield: c.yield,
		NowMs: func() int64 { return time.Now().UnixMilli() }, Logger: slog.New(slog.DiscardHandler)})
	var loops sync.WaitGroup
	t.Cleanup(loops.Wait)
	loops.Go(func() { _ = c.driver.Run(c.ctx) })
	for i := range c.nodes {
		c.nodes[i] = quota.NewLimiter(quota.LimiterConfig{Node: proto.NodeID(i + 1), Nodes: nodes, Records: c,
			Demand: func(proto.TenantID) float64 { return 1 },
			Census: noRanges{}, Report: c.report, ClusterVersion: version.Fixed(version.Newest),
			Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry()})
		loops.Go(func() { _ = c.nodes[i].Run(c.ctx) })
		time.Sleep(130 * time.Millisecond) // the nodes do not report at the same moment
	}
	return c
}

// call makes a call that ends with the given answer and outcome, unless it is refused.
func (c *cluster) call(node int, t proto.TenantID, request, answer any, outcome codes.Code) error {
	return c.callAs(node, t, "", "/vipkv.v1.KV/Any", request, answer, outcome)
}

func (c *cluster) callAs(node int, t proto.TenantID, user, method string, request, answer any, outcome codes.Code) error {
	call, err := c.nodes[node].Begin(c.ctx, t, user, method)
	if err == nil {
		err = call.Charge(request)
	}
	if err != nil {
		outcome = codes.ResourceExhausted
	} else if answer != nil {
		call.Answered(answer)
	}
	call.End(outcome, 0, 0)
	return err
}

func (c *cluster) put(node int, t proto.TenantID) error {
	return c.call(node, t, &vipkvpb.PutRequest{}, &vipkvpb.PutResponse{}, codes.OK)
}

// offer makes calls at fixed rates, whatever their outcomes, and returns how many a second were admitted.
func (c *cluster) offer(seconds int, perSecond ...int) (admitted float64) {
	var count atomic.Int64
	var callers sync.WaitGroup
	for node, rate := range perSecond {
		callers.Go(func() {
			for range seconds * rate {
				if c.put(node, 1) == nil {
					count.Add(1)
				}
				time.Sleep(time.Second / time.Duration(rate))
			}
		})
	}
	callers.Wait()
	return float64(count.Load()) / float64(seconds)
}

// encodedPage returns a page whose records are encoded already.
func encodedPage(t *testing.T, records, bodyBytes int) *vipkvpb.ReadResponse {
	record, err := codec.AppendRecord(nil, &vipkvpb.Record{Seq: 1, Body: make([]byte, bodyBytes)})
	if err != nil {
		t.Fatal(err)
	}
	page := &vipkvpb.ReadResponse{}
	codec.SetEncodedRecords(page, slices.Repeat(record, records))
	return page
}

func near(t *testing.T, what string, got, want float64) {
	t.Helper()
	if math.Abs(got-want) > want/10 {
		t.Errorf("%s: %.1f units a second, want %.0f within 10 %%", what, got, want)
	}
}

func TestRateHoldsAgainstCallersThatDoNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, &vipkvpb.Quota{UnitsPerSecond: 100})
		near(t, "one node", c.offer(20, 1000), 100)
		near(t, "another node", c.offer(20, 0, 0, 1000), 100)
		near(t, "unequal demands", c.offer(20, 1000, 30, 200), 100)
		c.term.Store(0)
		near(t, "without a driver", c.offer(10, 1000, 1000, 1000), 100)
		c.term.Store(2)
		near(t, "the first seconds of a new driver", c.offer(3, 1000, 1000, 1000), 100)
		c.quota.Store(&vipkvpb.Quota{UnitsPerSecond: 20})
		c.revision.Add(1)
		c.offer(5, 200, 200)
		near(t, "a lowered quota", c.offer(20, 200, 200), 20)
	})
}

func TestLoadWithinTheQuotaIsNotRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, &vipkvpb.Quota{UnitsPerSecond: 100})
		time.Sleep(3 * time.Second) // a new driver changes no share
		for _, rates := range [][]int{{60}, {90}, {60, 20}, {30, 30, 30}, {0, 0, 50}} {
			var offered float64
			for _, rate := range rates {
				offered += float64(rate)
			}
			if got := c.offer(10, rates...); got < offered {
				t.Errorf("of %v calls a second, %.1f were admitted", rates, got)
			}
		}
	})
}

// A caller that had backed off lost each new unit to callers that had not, until its call timed out.
func TestPatientCallerDoesNotStarve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, &vipkvpb.Quota{UnitsPerSecond: 200})
		ctx, cancel := context.WithCancel(t.Context())
		var eager sync.WaitGroup
		for range 8 {
			eager.Go(func() {
				for pause := time.Duration(0); (wait.Real{}).Sleep(ctx, pause) == nil; {
					pause = max(time.Millisecond, rpcerr.PauseOf(c.put(0, 1)))
				}
			})
		}
		refused := 0
		for range 100 {
			if time.Sleep(377_100 * time.Microsecond); c.put(0, 1) != nil {
				refused++
			}
		}
		cancel()
		if eager.Wait(); refused > 50 {
			t.Errorf("%d of 100 calls were refused", refused)
		}
	})
}

func TestPrices(t *testing.T) {
	bytes := func(n int) []byte { return make([]byte, n) }
	put := &vipkvpb.PutRequest{Value: bytes(3000)}
	records := &vipkvpb.AppendRequest{Records: []*vipkvpb.Record{{}, {Body: bytes(1025)}}}
	synctest.Test(t, func(t *testing.T) {
		c := start(t, nil)
		for name, tc := range map[string]struct {
			request, answer any
			outcome         codes.Code
			want            uint64
		}{
			"empty put":        {&vipkvpb.PutRequest{}, nil, codes.OK, 1},
			"long key":         {&vipkvpb.PutRequest{Key: bytes(2048), Value: bytes(1024)}, nil, codes.OK, 3},
			"failed condition": {put, nil, codes.FailedPrecondition, 3},
			"invalid":          {put, nil, codes.InvalidArgument, 1},
			"no leader":        {put, nil, codes.Unavailable, 0},
			"unknown outcome":  {put, nil, codes.Unknown, 0},
			"get of 4 KiB":     {&vipkvpb.GetRequest{}, &vipkvpb.GetResponse{Value: bytes(4096)}, codes.OK, 1},
			"longer get":       {&vipkvpb.GetRequest{}, &vipkvpb.GetResponse{Value: bytes(4097)}, codes.OK, 2},
			"delete range":     {&vipkvpb.DeleteRangeRequest{}, &vipkvpb.DeleteRangeResponse{Deleted: 70}, codes.OK, 70},
			"empty page":       {&vipkvpb.ScanRequest{}, &vipkvpb.ScanResponse{}, codes.OK, 1},
			"small items": {&vipkvpb.ScanRequest{},
				&vipkvpb.ScanResponse{Items: slices.Repeat([]*vipkvpb.Item{{}}, 65)}, codes.OK, 2},
			"event for 257 watches": {nil, &vipkvpb.SubscribeResponse{Events: []*vipkvpb.WatchEvent{
				{Ids: make([]uint64, 257), Changes: []*vipkvpb.Change{{Value: bytes(4000)}}}}}, codes.OK, 2},
			"remembered send": {&vipkvpb.SendRequest{Body: bytes(1025), RememberMs: 1}, nil, codes.OK, 3},
			"stranger's send": {&vipkvpb.SendRequest{}, nil, codes.PermissionDenied, 0},
			"members": {&vipkvpb.SetMembersRequest{Set: []*vipkvpb.Member{{}}, Remove: []string{"a"}, Record: &vipkvpb.Record{}},
				nil, codes.OK, 5},
			"members if": {&vipkvpb.SetMembersIfRequest{Change: &vipkvpb.SetMembersRequest{Remove: []string{"a"}},
				Conditions: []*vipkvpb.MemberCondition{{}, {}}}, nil, codes.OK, 4},
			"annotated page": {&vipkvpb.ReadRequest{}, &vipkvpb.ReadResponse{Records: []*vipkvpb.Record{{
				Annotations: &vipkvpb.AnnotationSet{Items: []*vipkvpb.Annotation{{Value: make([]byte, 4096)}}}}}}, codes.OK, 2},
			"page of 63 records": {&vipkvpb.ReadRequest{}, encodedPage(t, 63, 1), codes.OK, 1},
			"page of 64 records": {&vipkvpb.ReadRequest{}, encodedPage(t, 64, 1), codes.OK, 2},
			"inbox":              {&vipkvpb.InboxRequest{}, &vipkvpb.InboxResponse{Total: 105}, codes.OK, 11},
			"erasure":            {&vipkvpb.EraseUserRequest{}, &vipkvpb.EraseUserResponse{Records: 5, Conversations: 2}, codes.OK, 17},
			"inbox with badges": {&vipkvpb.InboxRequest{}, &vipkvpb.InboxResponse{Scanned: 399,
				Conversations: []*vipkvpb.Conversation{{Badge: &vipkvpb.Badge{Preview: &vipkvpb.Record{Body: make([]byte, 5000)}}}}}, codes.OK, 5},
			"history with a badge": {&vipkvpb.HistoryRequest{}, &vipkvpb.HistoryResponse{Scanned: 399,
				Badge: &vipkvpb.Badge{Preview: &vipkvpb.Record{Body: make([]byte, 5000)}}}, codes.OK, 5},
			"history with only a scan": {&vipkvpb.HistoryRequest{}, &vipkvpb.HistoryResponse{Scanned: 400}, codes.OK, 5},
			"batch with a throttled append": {&vipkvpb.BatchAppendRequest{Appends: []*vipkvpb.AppendRequest{records, records}},
				&vipkvpb.BatchAppendResponse{Outcomes: []*vipkvpb.AppendOutcome{{},
					{Error: &vipkvpb.ErrorDetail{Kind: &vipkvpb.ErrorDetail_Throttled{Throttled: &vipkvpb.Throttled{}}}}}},
				codes.OK, 3},
		} {
			var got uint64
			err := c.call(0, 1, tc.request, tc.answer, tc.outcome)
			c.nodes[0].Drain(func(_ proto.TenantID, _ string, used quota.Counts) { got += used.Units })
			if err != nil || got != tc.want {
				t.Errorf("%s: %d units, error %v; want %d", name, got, err, tc.want)
			}
		}
	})
}

func TestWeightReachesANodeWithoutCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, &vipkvpb.Quota{Weight: 4})
		c.nodes[0].Weight(1)
		for _, want := range []float64{4, 7} {
			time.Sleep(2 * time.Second)
			if got := c.nodes[0].Weight(1); got != want {
				t.Errorf("weight %v, want %v", got, want)
			}
			c.quota.Store(&vipkvpb.Quota{Weight: 7})
			c.revision.Add(1)
		}
	})
}

func TestCallsPassWhileTheQuotaCannotBeRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, &vipkvpb.Quota{UnitsPerSecond: 10})
		c.term.Store(0)
		near(t, "without a system range", c.offer(2, 100), 100)
		c.term.Store(2)
		c.offer(5, 100)
		near(t, "afterwards", c.offer(20, 100), 10)
		var billed uint64
		c.nodes[0].Drain(func(_ proto.TenantID, _ string, used quota.Counts) { billed += used.Units })
		if billed < 400 {
			t.Errorf("%d units were billed", billed)
		}
	})
}

func TestQuietTenantsCostLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tenants = 2000
		c := start(t, &vipkvpb.Quota{UnitsPerSecond: 5000, StorageBytes: 1 << 30})
		stored := map[uint32]uint64{}
		for id := range uint32(tenants) {
			stored[id+1] = 1 << 20
			if err := c.put(0, proto.TenantID(id+1)); err != nil {
				t.Fatal(err)
			}
		}
		stored[7] = 900 << 20
		c.driver.Report(1, &internalpb.UseReport{Ranges: []*internalpb.RangeBytes{{RangeId: 1, Whole: true, Tenants: stored}}})
		time.Sleep(5 * time.Second)
		c.nodes[0].Drain(func(proto.TenantID, string, quota.Counts) {})
		if reads, demands := c.reads.Load(), c.demands.Load(); reads != tenants+1 || demands > 10*quota.TopMax {
			t.Errorf("%d reads of records and %d demands in 10 rounds", reads, demands)
		}
		warnings := c.driver.View(1, &internalpb.UseViewRequest{}).Warnings
		if len(warnings) != 1 || !strings.Contains(warnings[0], "87 % of its storage quota of 1GiB") {
			t.Errorf("warnings: %q", warnings)
		}
		families, err := c.metrics.Gather()
		if err != nil || len(families) != 4 || families[2].Metric[0].GetGauge().GetValue() != 900.0/1024 {
			t.Errorf("metrics: %v, %v", families, err)
		}
		time.Sleep(3 * time.Minute)
		if err := c.put(0, 1); err != nil || c.reads.Load() != tenants+2 {
			t.Errorf("the account of an idle tenant was kept, or the put failed: %v", err)
		}
	})
}

func TestStoredBytesFollowSplits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, nil)
		span := func(id, epoch, applied uint64, start, end string, whole bool, n uint64) *internalpb.RangeBytes {
			return &internalpb.RangeBytes{RangeId: id, EpochVersion: epoch, Applied: applied, Start: []byte(start),
				End: []byte(end), Whole: whole, Tenants: map[uint32]uint64{1: n}}
		}
		const unknown = math.MaxUint64
		for _, step := range []struct {
			what   string
			report *internalpb.RangeBytes
			want   uint64
			resend bool
		}{
			{"changes of a new range", span(1, 1, 5, "", "", false, 9), unknown, true},
			{"one range", span(1, 1, 5, "", "", true, 100), 100, false},
			{"a change", span(1, 1, 7, "", "", false, 120), 120, false},
			{"a late report", span(1, 1, 6, "", "", false, 110), 120, false},
			{"the right side of a split", span(2, 2, 1, "m", "", true, 50), unknown, false},
			{"a leader from before the split", span(1, 1, 8, "", "", true, 130), unknown, false},
			{"the left side", span(1, 2, 9, "", "m", true, 80), 130, false},
		} {
			answer := c.driver.Report(1, &internalpb.UseReport{Ranges: []*internalpb.RangeBytes{step.report}})
			got := uint64(unknown)
			if stored := c.driver.View(1, &internalpb.UseViewRequest{Tenants: []uint32{1}}).Tenants[0].StoredBytes; stored != nil {
				got = *stored
			}
			if got != step.want || (len(answer.UnknownRanges) > 0) != step.resend {
				t.Errorf("%s: %d bytes, unknown ranges %v", step.what, got, answer.UnknownRanges)
			}
		}
	})
}

// BenchmarkCall measures what a put pays for being priced and counted.
func BenchmarkCall(b *testing.B) {
	for name, q := range map[string]*vipkvpb.Quota{"no quota": nil, "quota": {UnitsPerSecond: 1e9, StorageBytes: 1 << 40}} {
		b.Run(name, func(b *testing.B) {
			c := start(b, q)
			request, answer := &vipkvpb.PutRequest{}, &vipkvpb.PutResponse{}
			b.ReportAllocs()
			for b.Loop() {
				if err := c.call(0, 1000, request, answer, codes.OK); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestFirstCallNeedsNoLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startNodes(t, 0, &vipkvpb.Quota{Weight: 3})
		l := quota.NewLimiter(quota.LimiterConfig{Records: c, ClusterVersion: version.Fixed(version.Newest), Registerer: prometheus.NewRegistry()})
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := l.Begin(ctx, 1, "", "/vipkv.v1.KV/Any"); err != nil || l.Weight(1) != 3 {
			t.Errorf("got %v and the weight %v", err, l.Weight(1))
		}
	})
}
