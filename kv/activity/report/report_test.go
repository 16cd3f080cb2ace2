package report

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/kv/tenant/quota"
	"github.com/vipkv/vipkv/kv/tenant/tenanttest"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// startMs is the start of 2027.
const startMs = 20819 * dayMs

// world is two nodes with the tenant acme, a store in memory, and a clock that the test moves.
type world struct {
	t       *testing.T
	nowMs   int64
	down    bool   // some range does not work
	refuses string // writes fail if their first key has this text
	record  *internalpb.TenantRecord
	values  map[string][]byte
	expiry  map[string]int64
	nodes   [2]*Recorder
	reader  *Reader
	system  *tenanttest.KV
	cutOff  bool // the store does not answer
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, nowMs: startMs, system: tenanttest.New(), values: map[string][]byte{}, expiry: map[string]int64{},
		record: &internalpb.TenantRecord{Id: 1, Name: "acme", CreatedMs: startMs}}
	keys, err := encryption.NewDomain(1, []encryption.DEK{{ID: 1, Key: make([]byte, encryption.KeyLength), Active: true}}, encryption.Options{})
	w.must(err)
	cfg := Config{Store: w, System: w.system, Records: w, Customer: func(proto.TenantID) quota.Customer { return quota.CustomerOf(w.record) },
		Pseudonym:     quota.NewLimiter(quota.LimiterConfig{Registerer: prometheus.NewRegistry()}).Pseudonym,
		HeldSealer:    func(proto.TenantID) mvcc.Sealer { return keys },
		SealerFor:     func(context.Context, proto.TenantID) (mvcc.Sealer, error) { return keys, nil },
		KnowsUser:     func(context.Context, proto.TenantID, string) (bool, error) { return true, nil },
		AllRangesWork: func() bool { return !w.down }, LeadsSystemRange: func() bool { return true }, Yield: context.Context.Err,
		NowMs: func() int64 { return w.nowMs }, ClusterVersion: version.Fixed(version.Outcomes), Logger: slog.New(slog.DiscardHandler)}
	for i := range w.nodes {
		cfg.Process, cfg.Registerer = fmt.Sprintf("%016x", i), prometheus.NewRegistry()
		w.nodes[i] = NewRecorder(cfg)
	}
	w.reader = NewReader(cfg, func(_ context.Context, req *internalpb.UnwrittenReportsRequest) (map[string]*internalpb.ReportRow, bool) {
		rows := w.nodes[0].Unwritten(req).Rows
		maps.Copy(rows, w.nodes[1].Unwritten(req).Rows)
		return rows, true
	})
	w.pass(0)
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) ByID(context.Context, proto.TenantID) (*internalpb.TenantRecord, error) {
	return w.record, nil
}
func (w *world) Get(context.Context, string) (*internalpb.TenantRecord, error) { return w.record, nil }

func (w *world) Write(_ context.Context, mutations ...*vipkvpb.Mutation) error {
	if w.cutOff || w.refuses != "" && strings.Contains(string(mutations[0].Key), w.refuses) {
		return errors.New("no quorum")
	}
	for _, m := range mutations {
		w.values[string(m.Key)], w.expiry[string(m.Key)] = m.Value, w.nowMs+m.TtlMs
	}
	return nil
}

func (w *world) versionOf(key string) uint64 { return uint64(crc32.ChecksumIEEE(w.values[key])) }

func (w *world) WriteIf(ctx context.Context, m *vipkvpb.Mutation, version uint64) error {
	if version != w.versionOf(string(m.Key)) {
		return errors.New("the key has changed")
	}
	return w.Write(ctx, m)
}

func (w *world) Scan(_ context.Context, req *vipkvpb.ScanRequest) (*vipkvpb.ScanResponse, error) {
	if w.cutOff {
		return nil, errors.New("no quorum")
	}
	resp := &vipkvpb.ScanResponse{}
	for key, value := range w.values {
		if key >= string(req.Start) && key < string(req.End) && w.expiry[key] > w.nowMs {
			resp.Items = append(resp.Items, &vipkvpb.Item{Key: []byte(key), Value: value, Version: w.versionOf(key), ExpiresMs: w.expiry[key]})
		}
	}
	slices.SortFunc(resp.Items, func(a, b *vipkvpb.Item) int { return bytes.Compare(a.Key, b.Key) })
	if len(resp.Items) > int(req.Limit) {
		resp.Items, resp.ResumeToken = resp.Items[:req.Limit], []byte{1}
	}
	return resp, nil
}

// pass moves the clock. The slots that it skips have no data.
func (w *world) pass(ms int64) {
	w.nowMs += ms
	for _, n := range w.nodes {
		n.tick()
	}
}

func (w *world) write() {
	for _, n := range w.nodes {
		w.must(n.write(w.t.Context(), 0, 0))
	}
}

func attempt(err error) *admission.Ended {
	e := &admission.Ended{Tenant: 1, Method: vipkvpb.Conversations_Send_FullMethodName, Took: time.Millisecond, Units: 1, Cause: err}
	if err != nil {
		e.Code = status.Code(rpcerr.Encode(err))
	}
	return e
}

func (w *world) calls(node, n int, e *admission.Ended) {
	for range n {
		w.nodes[node].Record(e, false)
	}
}

func (w *world) read(fromMs, toMs int64) *vipkvpb.TenantReport {
	w.t.Helper()
	r, err := w.reader.ReadOwn(w.t.Context(), 1, &vipkvpb.ReportPeriod{FromMs: fromMs, ToMs: toMs})
	w.must(err)
	return r
}

func TestSlotsAreJudgedOverAllNodes(t *testing.T) {
	broken, shed := attempt(errors.New("broken")), attempt(rpcerr.Overloaded("busy", 0))
	limited, impatient, late := attempt(rpcerr.Throttled("quota", 0)), attempt(context.DeadlineExceeded), attempt(context.DeadlineExceeded)
	limited.OverQuota, impatient.Elapsed, late.Took = true, time.Second, time.Second
	gaveUp, moved := attempt(context.Canceled), attempt(&rpcerr.NotLeaderError{NotLeader: &vipkvpb.NotLeader{}})
	gaveUp.Unsent, moved.User, moved.Elapsed = 40, "ada", time.Hour
	for name, c := range map[string]struct {
		served, others  int
		other           *admission.Ended
		reserved, below uint64
		down            bool
		want            string
	}{
		"few failures":                 {served: 95, others: 5, other: broken, want: "available"},
		"many failures":                {served: 94, others: 6, other: broken, want: "unavailable"},
		"its own quota":                {served: 1, others: 99, other: limited, reserved: 10, below: 99, want: "available"},
		"its quota, above the reserve": {served: 100, others: 99, other: limited, reserved: 10, want: "available"},
		"unsent below the reserve":     {served: 1, others: 2, other: gaveUp, reserved: 10, below: 80, want: "available"},
		"a phone's redirection":        {served: 1, others: 9, other: moved, want: "available"},
		"a short deadline":             {served: 1, others: 99, other: impatient, want: "available"},
		"a timeout":                    {others: 1, other: late, want: "unavailable"},
		"shed without reserve":         {served: 1, others: 99, other: shed, want: "available"},
		"all shed":                     {others: 99, other: shed, want: "unavailable"},
		"shed above the reserve":       {served: 100, others: 50, other: shed, reserved: 10, want: "available"},
		"shed below the reserve":       {served: 99, others: 50, other: shed, reserved: 10, below: 50, want: "unavailable"},
		"no calls":                     {want: "idle"},
		"no calls in an outage":        {down: true, want: "no data"},
		"another pool's outage":        {served: 1, down: true, want: "available"},
	} {
		w := newWorld(t)
		w.down, w.record.Quota = c.down, &vipkvpb.Quota{ReservedUnitsPerSecond: c.reserved}
		w.pass(stepMs)
		w.calls(0, c.served, attempt(nil))
		w.calls(1, c.others, c.other)
		w.pass(slotMs)
		s := w.read(startMs+stepMs, 0).Total
		times := map[string]int64{"available": s.AvailableMs, "unavailable": s.UnavailableMs, "idle": s.IdleMs, "no data": s.NoDataMs}
		if times[c.want] != slotMs || s.RefusedBelowReserved != c.below || (s.GetAvailability() == 1) != (c.want == "available") {
			t.Errorf("%s: want %s, have %v", name, c.want, s)
		}
	}
}

func TestLatencyHasRetriesAndNoRefusals(t *testing.T) {
	w, retried := newWorld(t), attempt(nil)
	retried.Elapsed = 500 * time.Millisecond
	w.calls(0, 1000, attempt(rpcerr.Overloaded("busy", 0)))
	w.calls(0, 5, retried)
	w.write()
	w.calls(0, 5, retried) // the row is now both stored and unwritten
	r := w.read(0, 0)
	if c := r.Total.Calls; c.Served != 10 || c.Refused != 1000 || c.GetP50Ms() < 450 || c.GetP99Ms() > 550 || r.SlowPhases[0].Name != "retries" {
		t.Error(r)
	}
}

func TestOnePhoneDoesNotDecideTheLatency(t *testing.T) {
	w, phone := newWorld(t), attempt(nil)
	phone.User, phone.Elapsed = "ada", time.Hour
	w.nodes[0].ExportTenants([]string{"acme"})
	w.calls(0, 10, phone)
	if r := w.read(0, 0); r.Total.Calls.GetP99Ms() > 2 || r.SlowCalls > 0 || w.nodes[0].metrics.of("acme").latency.QuantileMs(0.99) > 2 {
		t.Error(r)
	}
}

func TestUnsentCallsAreRefusals(t *testing.T) {
	w, next := newWorld(t), attempt(nil)
	next.Unsent = 5000
	w.calls(0, 2, next)
	w.pass(slotMs)
	total := w.read(0, 0).Total
	if c := total.Calls; c.Served != 2 || c.Refused != 10_000 || total.Refusals[0].Cause != "unsent" || total.GetAvailability() != 1 {
		t.Error(total)
	}
}

func TestLongNamesAreCutBetweenCharacters(t *testing.T) {
	for name, want := range map[string]string{
		strings.Repeat("李", 50):       strings.Repeat("李", 42),
		"a" + strings.Repeat("😀", 40): "a" + strings.Repeat("😀", 31),
		strings.Repeat("é", 65):       strings.Repeat("é", 64),
		strings.Repeat("\x80", 200):   strings.Repeat("\x80", 125),
	} {
		var b busiest
		if countName(&b, name, false); string(b[0].name) != want {
			t.Errorf("%q is cut to %q", name, b[0].name)
		}
	}
}

func TestADayKeepsItsFiguresWhenItsStepsExpire(t *testing.T) {
	w := newWorld(t)
	w.record.Quota = &vipkvpb.Quota{ReservedUnitsPerSecond: 10}
	for slot := range slotsPerDay {
		w.calls(slot%2, slot%3, attempt(nil))
		if slot%500 == 0 {
			w.calls(1, 2, attempt(rpcerr.Overloaded("busy", 0)))
		}
		w.down = slot%7 == 0
		w.pass(slotMs)
	}
	w.write()
	want := w.read(startMs, startMs+dayMs)
	if want.Total.RefusedBelowReserved != 36 || want.OutageCount <= outagesMax || len(want.Outages) != outagesMax {
		t.Fatal(want.Total, want.OutageCount)
	}
	w.pass(sumAfterMs)
	w.refuses = clusterAccount
	if w.nodes[0].sumDays(t.Context()) == nil {
		t.Fatal("the day's last write has not failed")
	}
	w.refuses = ""
	w.must(w.nodes[0].sumDays(t.Context()))
	for _, days := range []int64{0, 6, 1, 392} {
		w.pass(days * dayMs)
		got := w.read(startMs, startMs+dayMs)
		got.Steps, got.Period = want.Steps, want.Period
		if !gproto.Equal(got, want) {
			t.Errorf("%d days later, the total is %v, and was %v", days, got.Total, want.Total)
		}
		if all := w.read(startMs, 0).Total; all.Calls.Served != want.Total.Calls.Served || all.AvailableMs != want.Total.AvailableMs {
			t.Errorf("%d days later, the whole time has %v", days, all)
		}
	}
	if left := slices.Max(slices.Collect(maps.Values(w.expiry))) - startMs; left > (keptDays+3)*dayMs {
		t.Errorf("a row stays for %d days", left/dayMs)
	}
}

func TestAReportFollowsTheCustomer(t *testing.T) {
	w := newWorld(t)
	w.calls(0, 3, attempt(nil))
	w.record = &internalpb.TenantRecord{Id: 1, Customer: 2, Name: "acme-old"}
	w.pass(slotMs)
	w.calls(0, 50, attempt(nil))
	w.write()
	for customer, want := range map[uint32]uint64{1: 3, 0: 0} { // a successor, and a new tenant with the same name
		w.record = &internalpb.TenantRecord{Id: 7, Customer: customer, Name: "acme"}
		if got := w.read(0, 0).Total.Calls.Served; got != want {
			t.Errorf("customer %d has %d calls", customer, got)
		}
	}
}

func TestMemoryIsBoundedAndIdleTenantsAddNothing(t *testing.T) {
	w := newWorld(t)
	s := &w.nodes[0].shards[1]
	w.refuses = "report"
	for range backlogMax + 10 {
		w.calls(0, 1, attempt(nil))
		w.pass(stepMs)
	}
	if err := w.nodes[0].Flush(t.Context()); err == nil || len(s.rows) != backlogMax {
		t.Errorf("%d rows wait: %v", len(s.rows), err)
	}
	w.refuses = ""
	w.write()
	clear(w.values)
	w.pass(stepMs)
	if w.write(); len(s.rows)+len(s.open) > 0 || len(w.values) != len(w.nodes) {
		t.Errorf("%d rows are in memory, and %d were written", len(s.rows), len(w.values))
	}
}

// docs/tenants/report.md derives its bound from these sizes.
func TestSizesOfABusyTenantsRows(t *testing.T) {
	w := newWorld(t)
	methods := strings.Fields("Conversations/Send Conversations/Inbox Conversations/History Conversations/MarkRead KV/Get KV/Put KV/Commit KV/Scan")
	w.pass(dayMs - stepMs)
	for range slotsPerStep {
		for i := range 4000 {
			e, id := attempt(nil), i*(i%7/2) // 0 is the most frequent by far
			e.Method, e.Took = "/vipkv.v1."+methods[i%len(methods)], time.Duration(500+i*i/32)*time.Microsecond
			e.Request = &vipkvpb.SendRequest{User: fmt.Sprintf("user-%031d", id), Stream: fmt.Appendf(nil, "room-%031d", id)}
			w.calls(0, 1, e)
		}
		w.pass(slotMs)
	}
	w.write()
	if top := w.read(0, 0).Users[0]; string(top.Name) != fmt.Sprintf("user-%031d", 0) || top.Attempts < 34_000 {
		t.Errorf("the busiest user is %v", top)
	}
	w.pass(sumAfterMs)
	w.must(w.nodes[0].sumDays(t.Context()))
	for key, value := range w.values {
		size, limit := len(key)+len(value), 2000
		if strings.HasPrefix(key, "report/days/") {
			limit = 4000
		}
		if t.Log(key, size); size > limit || bytes.Contains(value, []byte("user-")) || bytes.Contains(value, []byte("room-")) {
			t.Errorf("%s has %d bytes, or a name in clear", key, size)
		}
	}
}

func TestWritingAsksNoKeyService(t *testing.T) {
	w, e := newWorld(t), attempt(nil)
	w.nodes[0].cfg.SealerFor = func(context.Context, proto.TenantID) (mvcc.Sealer, error) {
		t.Error("the recorder has waited for keys")
		return nil, context.DeadlineExceeded
	}
	e.User = "ada"
	w.calls(0, 1, e)
	w.write()
	if users := w.read(0, 0).Users; len(users) != 1 || string(users[0].Name) != "ada" {
		t.Errorf("the users are %v", users)
	}
}

func TestRecordAllocatesNothing(t *testing.T) {
	w, e := newWorld(t), attempt(nil)
	w.nodes[0].ExportTenants([]string{"acme"})
	e.Request = &vipkvpb.SendRequest{User: strings.Repeat("u", 100), Stream: make([]byte, 200)}
	if n := testing.AllocsPerRun(100, func() { local := *e; w.nodes[0].Record(&local, false) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestPeriods(t *testing.T) {
	now := time.Date(2027, 3, 10, 13, 30, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"2027-02": "02-01T00:00 03-01T00:00 24h", "2027-03": "03-01T00:00 03-10T13:30 24h", "2027-03-05": "03-05T00:00 03-06T00:00 1h",
		"14:03": "03-09T13:45 03-09T14:20 5m", "14:03+01:00": "03-10T12:45 03-10T13:20 5m", "2027-02-03T14:03Z": "02-03T00:00 02-04T00:00 24h",
		"2027-04": "future", "2026-12": "was created", "1969-01": "400 days", "2027-13": "is not a month",
	} {
		var p period
		req, err := ParsePeriod(text, now)
		if err == nil {
			p, err = periodOf(req, startMs, now.UnixMilli(), 0)
		}
		format := func(ms int64) string { return time.UnixMilli(ms).UTC().Format("01-02T15:04") }
		if got := fmt.Sprintln(format(p.fromMs), format(p.toMs), Duration(p.stepMs), err); !strings.Contains(got, want) {
			t.Errorf("%s: %s", text, got)
		}
	}
}

func FuzzAnyPeriodAndRowCanBeRead(f *testing.F) {
	f.Add("14:03", int64(0), int64(0), []byte{})
	f.Add("", int64(-1<<63), int64(1<<63-1), []byte{0x0a, 6, 0x2a, 1, 3, 0x32, 1, 1})
	f.Add("", int64(0), int64(-1<<63), []byte{0x0a, 3, 0x2a, 1, 3})
	f.Fuzz(func(t *testing.T, text string, fromMs, toMs int64, value []byte) {
		w := newWorld(t)
		w.pass(9 * dayMs)
		for _, key := range []string{dayKey("acme/1", startMs/dayMs), stepPrefix(w.nowMs/dayMs, "acme/1", w.nowMs/stepMs) + "p"} {
			w.must(w.Write(t.Context(), &vipkvpb.Mutation{Key: []byte(key), Value: value, TtlMs: dayMs}))
		}
		p, err := ParsePeriod(text, time.UnixMilli(w.nowMs))
		if err != nil {
			p = &vipkvpb.ReportPeriod{FromMs: fromMs, ToMs: toMs}
		}
		if r, err := w.reader.ReadOwn(t.Context(), 1, p); err == nil && len(r.Steps) == 0 {
			t.Errorf("%v has no steps", p)
		}
	})
}
