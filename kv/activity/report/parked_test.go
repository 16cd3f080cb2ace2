package report

import (
	"bytes"
	"context"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
)

func (w *world) parked() []tenant.Item {
	items, err := w.system.Scan(w.t.Context(), parkedPrefix)
	w.must(err)
	return items
}

func TestRowsOfAPoolSurviveItsCrashWhileTheStoreIsDown(t *testing.T) {
	for _, end := range []string{"crashes", "stops", "goes on"} {
		w, call := newWorld(t), attempt(nil)
		call.User = "ada"
		pool := w.nodes[0]
		pool.cfg.TenantsDown = func(context.Context) ([][2]proto.TenantID, error) { return [][2]proto.TenantID{{7, 9}}, nil }
		w.calls(0, 1, call)
		w.write()
		w.down, w.cutOff = true, true
		const slots = 2 * slotsPerStep
		for slot := range slots - 1 {
			w.pass(slotMs)
			w.calls(0, slot%2, call) // every other slot is idle
			if pool.lookAtOutage(t.Context(), w.nowMs/slotMs); end != "stops" {
				w.must(pool.parkIfCutOff(t.Context()))
			}
		}
		want := uint64(slots / 2)
		if end == "stops" {
			w.must(pool.Flush(t.Context()))
		}
		for _, item := range w.parked() {
			if bytes.Contains(item.Value, []byte(pool.cfg.Pseudonym(1, "ada"))) {
				t.Errorf("%s has a user", item.Key)
			}
		}
		if w.down, w.cutOff = false, false; end == "goes on" { // the parked state must not replace this later one
			w.calls(0, 1, call)
			w.write()
			want++
		}
		cfg := pool.cfg
		cfg.Process, cfg.Registerer = "restarted", prometheus.NewRegistry()
		w.nodes[0] = NewRecorder(cfg)
		w.pass(slotMs)
		w.must(w.nodes[0].unpark(t.Context()))
		if total := w.read(0, 0).Total; total.Calls.Served != want || total.GetAvailability() != 1 || len(w.parked()) > 0 {
			t.Errorf("after the node %s, %d rows are parked, and the report has %v", end, len(w.parked()), total)
		}
	}
}

func TestNothingIsParkedWhileTheStoreAnswersOrByACrowdedNode(t *testing.T) {
	w, call := newWorld(t), attempt(nil)
	w.down = true
	w.calls(0, 1, call)
	w.must(w.nodes[0].parkIfCutOff(t.Context()))
	for w.cutOff = true; call.Tenant <= parkedMax; w.calls(0, 1, call) {
		call.Tenant++
	}
	w.must(w.nodes[0].parkIfCutOff(t.Context()))
	if w.nodes[0].Flush(t.Context()) == nil || len(w.parked()) > 0 {
		t.Errorf("%d rows are parked, or the loss of the others is not reported", len(w.parked()))
	}
}

func TestADayIsAddedUpWithItsParkedRows(t *testing.T) {
	w := newWorld(t)
	w.write()
	w.down, w.cutOff = true, true
	w.calls(0, 7, attempt(nil))
	w.must(w.nodes[0].parkIfCutOff(t.Context()))
	cfg := w.nodes[0].cfg
	cfg.Process, cfg.Registerer = "restarted", prometheus.NewRegistry()
	w.nodes[0], w.down, w.cutOff = NewRecorder(cfg), false, false
	w.pass(dayMs + sumAfterMs)
	w.must(w.nodes[0].sumDays(t.Context()))
	w.must(w.nodes[0].unpark(t.Context()))
	w.pass(2 * weekDays * dayMs)
	if total := w.read(startMs, startMs+dayMs).Total; total.Calls.Served != 7 {
		t.Error(total)
	}
}
