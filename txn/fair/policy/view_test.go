package policy

import (
	"math"
	"testing"

	"github.com/vipkv/vipkv/proto"
)

func TestOnlyValidAndRecentReportsCount(t *testing.T) {
	for name, spoil := range map[string]func(r *Report){
		"":                   func(*Report) {},
		"a total is NaN":     func(r *Report) { r.QuietWork = math.NaN() },
		"a total is endless": func(r *Report) { r.ReservedRate = math.Inf(1) },
		"a negative figure":  func(r *Report) { r.Loud[0].Presence = -1 },
		"endless work":       func(r *Report) { r.Loud[0].Done = math.Inf(1) },
		"no weight":          func(r *Report) { r.Loud[0].Weight = 0 },
	} {
		onMachines(t, func(t *testing.T, m *machine, _ *load) {
			r := Report{Work: 9000, Strained: true, Queued: true, Loud: []Demand{{1, 1, 9000, 500}}}
			spoil(&r)
			m.store.Hear(m.now, 2, r)
			if m.run(2 * Tick); (m.verdict.Mode == Guarded) != (name == "") {
				t.Errorf("%q: the mode is %d", name, m.verdict.Mode)
			}
			if m.run(memory); m.verdict.Mode != Open {
				t.Errorf("%q: the old report still counts", name)
			}
		})
	}
}

// The flood is 2 % of the cluster's work.
func TestFloodStandsOutAmongAHundredStores(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, quiet *load) {
		m.flood(1)
		for end := m.now + 1; m.now < end; m.run(Tick) {
			for id := range proto.StoreID(99) {
				work := m.capacity() * 0.4
				m.store.Hear(m.now, 2+id, Report{Work: work, QuietWork: work, QuietWorkMax: 50, QuietRate: work})
			}
		}
		m.run(0.9)
		wantProtected(t, m, quiet)
	})
}
