package policy

import (
	"testing"

	"github.com/vipkv/vipkv/proto"
)

func TestMemberOfACrowdDoesNotPassForQuiet(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, quiet *load) {
		loud := m.flood(50)
		member := m.add(load{rate: m.capacity() / 25})
		m.run(1, 1)
		member.rate = 0.9 * m.share(loud...) * m.capacity() / 50 // its queue runs empty
		m.run(4, 1)
		if wantProtected(t, m, quiet); m.verdict.Report.QuietRate > 1.5*quiet.rate {
			t.Errorf("%.0f commands a second count as quiet", m.verdict.Report.QuietRate)
		}
	})
}

// The tenants' presences lie on both sides of quietPresence.
func TestCrowdDoesNotGiveWayToItsOwnMembers(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, quiet *load) {
		quiet.rate = 20
		m.run(2)
		for i := range 50 {
			m.add(load{callers: min(5, 3+i/2)})
		}
		m.run(2, 1)
		wantOpen(t, m)
	})
}

// Each tenant makes only 25 calls a second, so at any moment some have done far less than the others.
func TestChanceMakesNoMemberQuiet(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, quiet *load) {
		quiet.rate = 20
		m.run(2)
		group := make([]*load, 50)
		for i := range group {
			group[i] = m.add(load{callers: 5, extraWork: float64(4*m.cpus - 1), group: group})
		}
		m.run(4, 20)
		wantOpen(t, m)
	})
}

// A crowd does not give way to its own members. If it causes less than crowdShare, it gives way only where it already does elsewhere.
func TestCrowdOnAnotherStore(t *testing.T) {
	for r, want := range map[*Report]Mode{{Work: 4000}: Open, {Work: 16000}: Guarded,
		{Work: 20000, QuietWork: 4000}: Open, {Work: 20000, QuietWork: 4000, Guarded: true}: Guarded} {
		onMachines(t, func(t *testing.T, m *machine, _ *load) {
			r.Strained, r.Queued, r.Loud = true, true, nil
			for id := range proto.TenantID(40) {
				r.Loud = append(r.Loud, Demand{1000 + id, 1, (r.Work - r.QuietWork) / 40, 15})
			}
			m.store.Hear(m.now, 2, *r)
			if m.run(0.5); m.verdict.Mode != want {
				t.Errorf("beside %v of work a second, of which %v are quiet, the mode is %d", r.Work, r.QuietWork, m.verdict.Mode)
			}
		})
	}
}

// beside runs the machine while two other stores each report five loud tenants.
func (m *machine) beside(work, presence, span float64) {
	for range int(span / Tick) {
		for store := range proto.TenantID(2) {
			r := Report{Work: 5 * work, Strained: true, Queued: true}
			for id := range proto.TenantID(5) {
				r.Loud = append(r.Loud, Demand{1000 + 10*store + id, 1, work, presence})
			}
			m.store.Hear(m.now, proto.StoreID(2+store), r)
		}
		m.run(Tick)
	}
}

func TestMemberOfASpreadCrowdStaysLoudWhileTheOthersQueue(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, quiet *load) {
		member, busy := m.add(load{rate: 200, distance: 0.002}), m.add(load{rate: 400, distance: 0.004})
		m.store.Hear(m.now, 4, Report{Loud: []Demand{{member.Usage.Tenant, 1, 200, 60}}}) // its former leader
		m.stalled = true
		m.beside(200, 60, 0.2) // the busy tenant's commands pile up
		m.stalled = false
		if m.beside(200, 60, 6); !member.loud || quiet.loud || busy.loud {
			t.Errorf("loud are the member: %t, the quiet tenant: %t, the busy one: %t", member.loud, quiet.loud, busy.loud)
		}
		for range 6 {
			m.store.Hear(m.now, 4, Report{Loud: []Demand{{999, 1, 200, 500}}})
			m.beside(200, 2, 0.5)
		}
		if member.loud {
			t.Error("the member stays loud although only one tenant queues")
		}
	})
}

func TestLeadersShareTheSmallestWindow(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, quiet *load) {
		for _, l := range append(m.flood(5), quiet) {
			l.distance = 0.004 // the followers lead loud tenants too
		}
		m.beside(m.capacity()/15, 60, 6)
		share := m.verdict.floor / m.store.Processors.windowMin()
		if m.verdict.Mode != Guarded || share > map[int]float64{2: 0.6, 32: 1}[m.cpus] || m.store.base > 2*roundTrip {
			t.Errorf("mode %d, with %.2f of the window; the fastest write counts as %.1f ms", m.verdict.Mode, share, 1000*m.store.base)
		}
	})
}

func TestFastestWriteRisesOnlySlowlyBesideOtherLeaders(t *testing.T) {
	s, now := Store{Processors: 2, base: 0.001}, 0.0
	loud := &Usage{Demand: Demand{7, 1, 1000, 60}, last: sums{writes: 50, fastest: 0.007}}
	for _, step := range []struct{ until, low, high float64 }{{5, 0.0011, 0.0014}, {60, 0.007, 0.007}} {
		for ; now < step.until; now += Tick {
			s.Hear(now, 2, Report{Loud: []Demand{{8, 1, 1000, 60}}})
			s.Tick(now, []*Usage{loud}, Signals{Drained: true})
		}
		if s.base < step.low || s.base > step.high {
			t.Errorf("after %v s, the fastest write counts as %.2f ms", step.until, 1000*s.base)
		}
	}
}

func TestCrowdStaysHeld(t *testing.T) {
	for name, event := range map[string]func(*machine, []*load){
		"when its callers gather": func(m *machine, _ []*load) { m.flood(12) },
		"when the node slows down": func(_ *machine, loud []*load) {
			for _, l := range loud {
				l.extraWork = 1
			}
		},
		"after a stall": func(m *machine, _ []*load) {
			m.stalled = true
			m.run(0.5)
			m.stalled = false
		},
	} {
		t.Run(name, func(t *testing.T) {
			onMachines(t, func(t *testing.T, m *machine, quiet *load) {
				loud := m.flood(12)
				m.run(1)
				event(m, loud)
				m.run(3, 2)
				wantProtected(t, m, quiet)
			})
		})
	}
}

func TestLoadDoesNotPassForDistance(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, quiet *load) {
		loud := m.flood(12)
		m.run(1)
		for _, l := range append(loud, quiet) {
			l.distance = 0.02 // as if the followers were short of CPU
		}
		if m.run(2); m.gate.windows[far].rate > 0 {
			t.Errorf("%.0f commands a second pass the window for far ranges", m.gate.windows[far].rate)
		}
	})
}

func TestHeldCrowdThatSlowsToAQuietTenantsRateDoesNotAbsorbIt(t *testing.T) {
	var c crowd
	quiet, member := &Usage{Demand: Demand{Done: 100}}, &Usage{Demand: Demand{Done: 200}}
	c.resembles(quiet, Demand{}, 200, false)
	c.resembles(member, Demand{}, 200, false)
	member.Done = 100
	for tick := range int(likeTimeMax / Tick) {
		if c.resembles(member, Demand{}, 100, true); c.resembles(quiet, Demand{}, 100, true) {
			t.Fatalf("the quiet tenant counts as a member in tick %d", tick)
		}
	}
	if !c.resembles(member, Demand{}, 100, true) {
		t.Error("the member passes for quiet")
	}
}

// A split by load usually falls inside a tenant. Each of its leaders then sees only a part of its work, which must not pass for a
// quiet tenant. The tenant with one caller on one leader shows that a real one is still seen.
func TestMemberOnSeveralLeadersDoesNotPassForQuiet(t *testing.T) {
	for _, row := range []struct {
		callers []int // of the tenant, on each leader
		want    Mode
	}{{[]int{3, 3}, Open}, {[]int{2, 2, 2}, Open}, {[]int{1}, Guarded}} {
		m := newMachine(2, 1)
		for i := range 48 {
			m.add(load{callers: 6, leader: i % 3})
		}
		for leader, callers := range row.callers {
			l := load{callers: callers, leader: leader}
			l.Usage.Tenant = 7
			m.add(l)
		}
		if m.run(5, 5); m.verdict.Mode != row.want || (m.heldShare > 0) != (row.want == Guarded) {
			t.Errorf("with %v callers, the mode is %d, and holds take %.2f of the time", row.callers, m.verdict.Mode, m.heldShare)
		}
	}
}
