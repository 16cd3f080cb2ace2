package usage_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/quota"
	"github.com/vipkv/vipkv/kv/tenant/usage"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// store is a usage.Store whose pages have two keys.
type store struct {
	mu        sync.Mutex
	values    map[string][]byte
	ambiguous bool // writes take effect, and fail
}

func (s *store) Write(_ context.Context, mutations ...*vipkvpb.Mutation) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range mutations {
		s.values[string(m.Key)] = m.Value
	}
	if s.ambiguous {
		return errors.New("no answer")
	}
	return nil
}

func (s *store) Scan(_ context.Context, req *vipkvpb.ScanRequest) (*vipkvpb.ScanResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := &vipkvpb.ScanResponse{}
	for _, k := range slices.Sorted(maps.Keys(s.values)) {
		if k < string(req.Start) || k < string(req.ResumeToken) || k >= string(req.End) {
			continue
		}
		if len(out.Items) == 2 {
			out.ResumeToken = []byte(k)
			break
		}
		out.Items = append(out.Items, &vipkvpb.Item{Key: []byte(k), Value: s.values[k]})
	}
	return out, nil
}

// record runs a process in which tenant i, from 1 on, uses i units in each step.
func record(ctx context.Context, s *store, process string, names ...string) {
	_ = usage.NewRecorder(usage.Config{Store: s, Process: process, Records: &records{}, Logger: slog.New(slog.DiscardHandler),
		NowMs: func() int64 { return time.Now().UnixMilli() }, Resized: func() []proto.TenantID { return nil },
		Drain: func(f func(proto.TenantID, string, quota.Counts)) {
			for i, name := range names {
				f(proto.TenantID(i+1), name, quota.Counts{Units: uint64(i + 1)})
			}
		},
		View: func(context.Context, *internalpb.UseViewRequest) (*internalpb.UseView, error) {
			return nil, errors.New("no driver")
		}}).Run(ctx)
}

// records is a usage.Records. Tenants that it lacks cannot be read.
type records struct {
	byID     map[proto.TenantID]*internalpb.TenantRecord
	revision uint64
}

func (r *records) ByID(_ context.Context, id proto.TenantID) (*internalpb.TenantRecord, error) {
	if r.byID[id] == nil {
		return nil, errors.New("no answer")
	}
	return r.byID[id], nil
}

func (r *records) ChangesSince(_ context.Context, revision uint64) (tenant.Changes, error) {
	return tenant.Changes{Revision: r.revision, All: revision != r.revision}, nil
}

// The limiter may still have the names from before a replacement, or the new ones for calls from before it.
func TestOneBillAcrossAReplacement(t *testing.T) {
	s, ctx := &store{values: map[string][]byte{}}, t.Context()
	known := &records{byID: map[proto.TenantID]*internalpb.TenantRecord{1: {Id: 1, Name: "app"}, 2: {Id: 2, Name: "copy"}}}
	var nowMs int64
	var names []string
	r := usage.NewRecorder(usage.Config{Store: s, Process: "p", Records: known, NowMs: func() int64 { return nowMs },
		Resized: func() []proto.TenantID { return []proto.TenantID{3} },
		Drain: func(f func(proto.TenantID, string, quota.Counts)) {
			for i, name := range names {
				if name != "" {
					f(proto.TenantID(i+1), name, quota.Counts{Units: uint64(1 + 99*i)})
				}
			}
		},
		View: func(context.Context, *internalpb.UseViewRequest) (*internalpb.UseView, error) {
			return nil, errors.New("no driver")
		}})
	step := func(drained ...string) {
		names = drained
		if err := r.Flush(ctx); err != nil {
			t.Fatal(err)
		}
	}
	step("app", "copy")
	known.revision, known.byID = 1, map[proto.TenantID]*internalpb.TenantRecord{2: {Id: 2, Name: "app", Customer: 1},
		1: {Id: 1, Name: "copy", Customer: 2, Phase: vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED}}
	step("copy", "copy")
	nowMs = 3_600_000
	step()
	step("", "app")

	page, err := usage.List(ctx, s, &vipkvpb.ListUsageRequest{})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	var sums usage.Sums
	for _, row := range page.Rows {
		sums.Add(row)
	}
	for _, row := range append(page.Rows, sums.Rows()...) {
		got = append(got, fmt.Sprint(row.Tenant, " ", row.Units))
	}
	if got, want := strings.Join(got, ", "), "app 102, copy 100, app 100, app 202, copy 100"; got != want {
		t.Errorf("hours and sums: %s, want %s", got, want)
	}
}

func TestHoursAndPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := &store{values: map[string][]byte{}, ambiguous: true}, time.Now() // the start of an hour
		ctx, cancel := context.WithTimeout(t.Context(), 150*time.Minute+time.Second)
		defer cancel()
		var processes sync.WaitGroup
		for _, process := range []string{"p", "q", "r"} {
			processes.Go(func() { record(ctx, s, process, "a", "a-b", "a0") })
		}
		time.Sleep(70 * time.Minute)
		s.mu.Lock()
		s.ambiguous = false
		s.mu.Unlock()
		processes.Wait()
		at := func(minutes int64) int64 { return began.UnixMilli() + minutes*60_000 }
		for want, req := range map[string]*vipkvpb.ListUsageRequest{
			"0 a-b 4320, 0 a 2160, 0 a0 6480, 1 a-b 4320, 1 a 2160, 1 a0 6480, 2 a-b 2160, 2 a 1080, 2 a0 3240": {Limit: 2},
			"0 a 2160, 1 a 2160, 2 a 1080": {Tenant: "a", Limit: 1},
			"1 a0 6480":                    {Tenant: "a0", FromMs: at(119), ToMs: at(120)},
			"1 a-b 4320, 2 a-b 2160":       {Tenant: "a-b", FromMs: at(60), ToMs: at(121)},
			"":                             {Tenant: "b"},
		} {
			var got []string
			for more := true; more; more = len(req.PageToken) > 0 {
				page, err := usage.List(t.Context(), s, req)
				if err != nil {
					t.Fatal(err)
				}
				for _, row := range page.Rows {
					got = append(got, fmt.Sprint((row.HourMs-at(0))/3_600_000, " ", row.Tenant, " ", row.Units))
				}
				req.PageToken = page.NextPageToken
			}
			if strings.Join(got, ", ") != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}

func FuzzList(f *testing.F) {
	f.Add("a", int64(0), int64(-1), uint32(1), []byte("usage/00000001/a/"))
	f.Add("", int64(1<<62), int64(0), uint32(0), []byte(nil))
	f.Add("a", int64(0), int64(0), uint32(0), []byte("usage/00000001/b"))
	s := &store{values: map[string][]byte{"usage/00000001/a/0000000001/p": nil, "usage/00000002/b/0000000002/p": nil}}
	f.Fuzz(func(t *testing.T, name string, from, to int64, limit uint32, token []byte) {
		page, _ := usage.List(t.Context(), s,
			&vipkvpb.ListUsageRequest{Tenant: name, FromMs: from, ToMs: to, Limit: limit, PageToken: token})
		for _, row := range page.GetRows() {
			if name != "" && row.Tenant != name || row.HourMs+3_600_000 <= from || to != 0 && row.HourMs >= to {
				t.Errorf("the row %v was not asked for", row)
			}
		}
	})
}

func TestNamesStayTextInCSV(t *testing.T) {
	for name, cell := range map[string]string{"acme": "acme", "market-1.eu": "market-1.eu", "007": "'007", "1e5": "'1e5",
		"true": "'true", "mar-1": "'mar-1", "=1+1": "'=1+1", "@a": "'@a", "a,b": `"a,b"`} {
		var out strings.Builder
		c := usage.NewCSV(&out)
		err := errors.Join(c.Write(&vipkvpb.Usage{Tenant: name, TenantId: 3, Units: 5}), c.Flush())
		if want := "\n1970-01-01T00:00:00Z," + cell + ",3,5,0,0,0,0,,\n"; err != nil || !strings.HasSuffix(out.String(), want) {
			t.Errorf("%q: %q, %v", name, out.String(), err)
		}
	}
}
