package report

import (
	"context"
	"testing"

	"github.com/vipkv/vipkv/proto"
)

func TestAnOutageOfOtherTenantsLeavesATenantIdle(t *testing.T) {
	w := newWorld(t)
	w.down = true
	w.pass(dayMs - 2*slotMs)
	for _, span := range [][2]proto.TenantID{{2, 9}, {1, 9}, {0, 0}, {2, 2}} {
		w.nodes[0].cfg.TenantsDown = func(context.Context) ([][2]proto.TenantID, error) { return [][2]proto.TenantID{span}, nil }
		for range 5 {
			w.nodes[0].lookAtOutage(t.Context(), w.nowMs/slotMs)
			w.write()
			w.pass(slotMs)
		}
	}
	if s := w.read(startMs+dayMs, 0).Total; s.IdleMs != 8*slotMs || s.NoDataMs != 10*slotMs || s.AvailableMs != 0 {
		t.Error(s)
	}
	w.pass(2 * dayMs)
	w.must(w.nodes[0].sumDays(t.Context()))
	w.pass(300 * dayMs)
	if s := w.read(startMs+dayMs, startMs+2*dayMs).Total; s.IdleMs != 8*slotMs {
		t.Errorf("300 days later: %v", s)
	}
}
