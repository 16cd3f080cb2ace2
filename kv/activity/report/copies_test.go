package report

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// backUp returns the pages of all days.
func (w *world) backUp(names ...string) (pages [][]*vipkvpb.Item) {
	c := NewCopier(w.nodes[0].cfg)
	for day := uint32(0); ; day++ {
		first, found, err := c.FirstDayFrom(w.t.Context(), day)
		if w.must(err); !found {
			return pages
		}
		day = first
		for cursor, more := []byte(nil), true; more; more = len(cursor) > 0 {
			page, err := c.ReadDay(w.t.Context(), day, names, cursor)
			w.must(err)
			pages, cursor = append(pages, page.Items), page.Cursor
		}
	}
}

// successor returns a new cluster, in which the tenant is restored under another id.
func (w *world) successor() *world {
	next := newWorld(w.t)
	next.pass(w.nowMs + hourMs - next.nowMs)
	for i, n := range next.nodes {
		cfg := n.cfg
		cfg.Registerer = prometheus.NewRegistry()
		next.nodes[i] = NewRecorder(cfg)
	}
	next.record = &internalpb.TenantRecord{Id: w.record.Id + 6, Customer: 1, Name: "acme", CreatedMs: next.nowMs}
	for _, page := range slices.Repeat(w.backUp(), 2) {
		next.must(NewCopier(next.nodes[0].cfg).Load(w.t.Context(), page))
	}
	return next
}

func TestDaysOutliveTwoClusters(t *testing.T) {
	w := newWorld(t)
	w.nodes[0].cfg.TenantsDown = func(context.Context) ([][2]proto.TenantID, error) { return [][2]proto.TenantID{{7, 20}}, nil }
	for slot := range 2 * slotsPerDay {
		if slot < slotsPerDay { // the second day is idle
			w.calls(slot%2, (slot+1)%3, attempt(nil))
		}
		if slot == 1001 {
			w.calls(0, 9, attempt(errors.New("broken")))
		}
		w.down = slot/10 == 5 || slot/10 == 70 // first only for other tenants, and then for all
		if w.pass(slotMs); slot/10 == 5 {
			w.nodes[0].lookAtOutage(t.Context(), w.nowMs/slotMs)
		}
	}
	w.write()
	want := w.read(startMs, startMs+2*dayMs)
	if total := want.Total; total.NoDataMs == 0 || total.NoDataMs > 4*slotMs || total.UnavailableMs != slotMs || total.IdleMs < dayMs {
		t.Fatal(total)
	}
	if len(w.backUp()) > 0 {
		t.Error("days are copied before they are added up")
	}
	w.pass(sumAfterMs)
	w.must(w.nodes[0].sumDays(t.Context()))
	if late, err := NewCopier(w.nodes[0].cfg).Generation(t.Context()); late == 0 || err != nil {
		t.Errorf("the first day was added up late, and the generation is %d: %v", late, err)
	}
	for range 2 {
		w = w.successor()
		got := w.read(startMs, startMs+2*dayMs)
		if !gproto.Equal(got.Total, want.Total) || got.OutageCount != want.OutageCount || got.Period.StepMs != dayMs {
			t.Errorf("tenant %d has %v, and had %v", w.record.Id, got.Total, want.Total)
		}
		w.calls(0, 5, attempt(nil))
		if all := w.read(startMs, 0).Total; all.Calls.Served != want.Total.Calls.Served+5 {
			t.Errorf("with its new calls, tenant %d has %v", w.record.Id, all)
		}
	}
	w.record = &internalpb.TenantRecord{Id: 99, Name: "acme", CreatedMs: w.nowMs}
	if total := w.read(startMs, 0).Total; total.Calls.Served+uint64(total.IdleMs) > 0 {
		t.Errorf("another customer with the same name has %v", total)
	}
}

func TestADayIsCopiedInPagesForTheChosenTenants(t *testing.T) {
	const day = startMs / dayMs
	w, accounts := newWorld(t), []string{"a-b/3", "a/1", "a/12", "b/4", clusterAccount}
	for _, account := range accounts {
		for _, d := range []int64{day - 1, day, day + 1} {
			write, err := put(dayKey(account, d), &internalpb.ReportRow{Verdicts: make([]byte, pageBytesMax/2)}, keptDays)
			w.must(err)
			w.must(w.Write(t.Context(), write))
		}
	}
	for names, want := range map[string][]string{"": accounts, "a": {"a/1", "a/12", clusterAccount}, "b zoo a-b": {"a-b/3", "b/4", clusterAccount}} {
		var got []string
		for _, page := range w.backUp(strings.Fields(names)...) {
			for i, item := range page {
				row, err := decodeRow(item)
				if w.must(err); row.number == day && i < 2 {
					got = append(got, row.account)
				}
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("for %q, the day has %q", names, got)
		}
	}
	foreign := []*vipkvpb.Item{{Key: []byte(dayKey("a/1", day)), ExpiresMs: startMs + dayMs}}
	if NewCopier(w.nodes[0].cfg).Load(t.Context(), foreign) == nil {
		t.Error("a page has replaced one of the cluster's own rows")
	}
}

// serve lets hours pass, with a call in each slot if calls is true.
func (w *world) serve(hours int64, calls bool) {
	for range hours * hourMs / slotMs {
		if calls {
			w.calls(0, 1, attempt(nil))
		}
		w.pass(slotMs)
	}
	w.write()
	w.must(w.nodes[0].sumDays(w.t.Context()))
}

// Each cluster is lost with hours that no backup has. Only the day on which the first one was stopped is an outage.
func TestTimeThatNoBackupHasIsNoOutage(t *testing.T) {
	w := newWorld(t)
	w.serve(24, true)
	w.pass(dayMs)
	w.serve(24+20, true)
	for _, lostFor := range []int64{3 * hourMs, 2 * dayMs, 0} { // the first successor begins at midnight
		w.nowMs += lostFor
		w = w.successor()
		for _, hours := range []int64{1, 48} {
			w.serve(hours, true)
			if r := w.read(startMs, 0); r.OutageCount != 1 || r.Total.NoDataMs != dayMs-slotMs || r.Total.IdleMs > slotMs {
				t.Errorf("tenant %d has %v and the outages %v", w.record.Id, r.Total, r.Outages)
			}
		}
	}
}

func TestOutageOfOthersIsNoneOfATenantWithoutCallsThatDay(t *testing.T) {
	w := newWorld(t)
	w.calls(0, 1, attempt(nil))
	for range 2 { // in the second cluster, the tenant has only copied rows
		w.nodes[0].cfg.TenantsDown = func(context.Context) ([][2]proto.TenantID, error) { return [][2]proto.TenantID{{70, 90}}, nil }
		w.serve(30, false)
		for w.down = true; w.down; w.down = w.nowMs%stepMs != 0 {
			w.pass(slotMs)
			w.nodes[0].lookAtOutage(t.Context(), w.nowMs/slotMs)
		}
		w.serve(30, false)
		w = w.successor()
		if r := w.read(startMs, 0); r.OutageCount > 0 || r.Total.Calls.Served != 1 {
			t.Errorf("tenant %d has %v and the outages %v", w.record.Id, r.Total, r.Outages)
		}
	}
}

// readOnlySystem is a system range whose leader is about to fail.
type readOnlySystem struct{ tenant.SystemKV }

func (readOnlySystem) Commit(context.Context, []tenant.Condition, []tenant.Mutation) error {
	return errors.New("no quorum")
}

func TestOnlyALateDayChangesTheGeneration(t *testing.T) {
	w := newWorld(t)
	var last uint64
	for _, late := range []bool{false, true, false, true} {
		w.pass(roundUp(w.nowMs, dayMs) - w.nowMs)
		w.serve(1, true)
		if w.nowMs += dayMs + sumAfterMs; late {
			w.nowMs += dayMs
		}
		w.nodes[0].cfg.System = readOnlySystem{w.system}
		_ = w.nodes[0].sumDays(t.Context()) // it writes the day, and may then fail
		w.nodes[0].cfg.System = w.system
		w.must(w.nodes[0].sumDays(t.Context()))
		got, err := NewCopier(w.nodes[0].cfg).Generation(t.Context())
		if w.must(err); (got != last) != late {
			t.Errorf("late is %v, and the generation goes from %d to %d", late, last, got)
		}
		last = got
	}
}
