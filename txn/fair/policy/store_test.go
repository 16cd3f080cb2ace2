package policy

import (
	"math"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto"
)

// wantProtected checks that a tenant's p99 is within four times that of an idle machine, or 4.5 times on a large one, whose
// holds are shorter.
func wantProtected(t *testing.T, m *machine, l *load) {
	t.Helper()
	if l.p99() > map[int]float64{2: 4, 32: 4.5}[m.cpus]*(roundTrip+slot) || l.waited+l.refused > 0 {
		t.Errorf("the p99 is %.1f ms; %d commands have waited, and %d were refused", 1000*l.p99(), l.waited, l.refused)
	}
}

func wantOpen(t *testing.T, m *machine) {
	t.Helper()
	for _, l := range m.loads {
		if l.waited+l.refused > 0 || m.heldShare > 0 {
			t.Fatalf("%d commands of tenant %d have waited, and holds took %.2f of the time", l.waited, l.Usage.Tenant, m.heldShare)
		}
	}
}

func TestQuietTenantIsProtectedFromFloods(t *testing.T) {
	for _, tenants := range []int{1, 12, 50} {
		onMachines(t, func(t *testing.T, m *machine, quiet *load) {
			loud := m.flood(tenants)
			m.run(1, 2)
			wantProtected(t, m, quiet)
			for _, l := range loud {
				if share := m.share(l) * float64(tenants); share < 0.5 || l.refused > 0 {
					t.Fatalf("one of %d tenants keeps %.2f of its rate, with %d refusals", tenants, share, l.refused)
				}
			}
		})
	}
}

func TestQuietTenantsThatComeAfterAFloodAreSeen(t *testing.T) {
	for name, loads := range map[string][]load{
		"one caller":                 {{callers: 1}},
		"many that are all slow":     slices.Repeat([]load{{rate: 2}}, 100),
		"one whose commands pile up": {{rate: 0.8 * slightWork}},
		"a reader":                   {{rate: 200, command: Command{Work: 0.2, Kind: SmallRead}}},
	} {
		onMachines(t, func(t *testing.T, m *machine, quiet *load) {
			quiet.rate = 0
			m.flood(1)
			m.run(3)
			for _, l := range loads {
				quiet = m.add(l)
			}
			if m.run(3, 1); m.verdict.Mode != Guarded || quiet.waited > 0 {
				t.Errorf("%s: the mode is %d, and %d of its commands have waited", name, m.verdict.Mode, quiet.waited)
			}
		})
	}
}

// The flood makes its commands pile up, so it counts as loud. Its turns must still spare it most of the flood's queue.
func TestTenantAboveSlightWorkPassesAFloodsQueue(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, medium *load) {
		medium.rate = 400
		m.run(1)
		m.flood(1)
		if m.run(1, 2); medium.p99() > 0.018 || medium.refused > 0 {
			t.Errorf("the p99 is %.1f ms, and %d commands were refused", 1000*medium.p99(), medium.refused)
		}
	})
}

func TestFloodOfReadsGivesWay(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, quiet *load) {
		reads := m.add(load{callers: 384 * m.cpus, command: Command{Work: 1, Kind: SmallRead}}) // the model's least work
		m.run(1, 2)
		if wantProtected(t, m, quiet); m.share(reads) < 0.5 {
			t.Errorf("the reads use %.2f of the machine", m.share(reads))
		}
	})
}

func TestLargeCommandsGiveWayAndUseMostProcessors(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, quiet *load) {
		scans := m.add(load{callers: 4 * m.cpus, command: Command{Work: 200}})
		m.run(1, 2)
		if wantProtected(t, m, quiet); m.share(scans) < map[int]float64{2: 0.3, 32: 0.65}[m.cpus] {
			t.Errorf("they use %.2f of the machine", m.share(scans))
		}
	})
}

func TestHoldsIdleAboutOneProcessor(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, _ *load) {
		m.add(load{callers: 1}) // a quiet command is always in flight
		loud := m.flood(1)
		m.run(1, 2)
		if idle := m.heldShare * float64(m.cpus); idle == 0 || idle > 1.5 || m.share(loud...) < map[int]float64{2: 0.15, 32: 0.8}[m.cpus] {
			t.Errorf("holds idle %.2f processors, and the flood uses %.2f of the machine", idle, m.share(loud...))
		}
	})
}

func TestMachineWithFreeProcessorsHoldsNobodyBack(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, _ *load) {
		m.add(load{callers: m.cpus / 2, command: Command{Work: 500}})
		m.add(load{rate: m.capacity() / 5})
		m.run(2)
		wantOpen(t, m)
	})
}

func TestOnlyRepeatedSlowReadsRaiseThePrice(t *testing.T) {
	for _, row := range []struct {
		every     int
		low, high float64
	}{{100, 8, 10}, {5, 90, 110}, {1, 450, 500}} {
		var tenant Tenant
		mean := 0.0
		for i := range 1000 {
			c, o := Command{Work: 0.2, OpenEnded: true}, Outcome{ExtraWork: 8, Estimated: true}
			if i%row.every == 0 {
				o.ExtraWork = 500
			}
			tenant.Arrive(0, &c)
			tenant.End(0, 0, &c, o)
			mean += c.Work / 1000
		}
		if mean < row.low || mean > row.high {
			t.Errorf("if one read in %d is slow, a read costs %.1f", row.every, mean)
		}
	}
}

func TestGateOpensWhenQuietTenantsLeave(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, quiet *load) {
		m.flood(1)
		m.run(0.5)
		quiet.rate = 0
		m.run(2, 0.5)
		wantOpen(t, m)
	})
}

func TestTenantsOfAllSizesKeepTheCapacity(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, _ *load) {
		for rank := 1; rank <= 200; rank++ {
			m.add(load{rate: 0.97 * m.capacity() / 5.88 / float64(rank)})
		}
		m.run(2)
		wantOpen(t, m)
	})
}

// After a burst, another store has 120 tenants whose work falls with their rank.
func TestGateStaysClosedOnlyForAFloodAmongTenantsOfAllSizes(t *testing.T) {
	for _, row := range []struct {
		name   string
		loud   int     // the number of loud tenants
		excess float64 // the share of each second in which the largest one does twice its usual work
		want   Mode
	}{{"most work is loud", 40, 0, Open}, {"one stands out at times", 6, 0.4, Open}, {"one always does", 6, 1, Guarded}} {
		onMachines(t, func(t *testing.T, m *machine, _ *load) {
			for began := m.now; m.now < began+8; m.run(Tick) {
				r, since := Report{Strained: true, Queued: true}, m.now-began
				for rank := 1; rank <= 120; rank++ {
					work := 3000 / float64(rank)
					if rank == 1 && since < 2 {
						work *= 30
					} else if rank == 1 && math.Mod(since, 1) < row.excess {
						work *= 2
					}
					if r.Work += work; rank <= row.loud {
						r.Loud = append(r.Loud, Demand{proto.TenantID(1000 + rank), 1, work, work / 4})
					} else {
						r.QuietWork, r.QuietWorkMax = r.QuietWork+work, max(r.QuietWorkMax, work)
					}
				}
				m.store.Hear(m.now, 2, r)
				if mode := m.verdict.Mode; since > 0.2 && since < 2 && mode != Guarded || since > 5 && mode != row.want {
					t.Fatalf("%s: after %.2f s, the mode is %d", row.name, since, mode)
				}
			}
		})
	}
}

func TestClearFloodAmongManySmallTenantsClosesTheGateAtOnce(t *testing.T) {
	for _, loud := range [][]Demand{{{1, 1, 6000, 500}}, {{1, 1, 6000, 500}, {2, 1, 1800, 500}}} {
		onMachines(t, func(t *testing.T, m *machine, _ *load) {
			m.store.Hear(m.now, 2, Report{Work: 10000, QuietWork: 10000 - sum(loud).Done, QuietWorkMax: 200, Strained: true, Queued: true, Loud: loud})
			if m.run(2 * Tick); m.verdict.Mode != Guarded || len(m.store.suspects) != 1 {
				t.Errorf("beside %v, the mode is %d, and the suspects are %v", loud, m.verdict.Mode, m.store.suspects)
			}
		})
	}
}

// I2
func TestNoFloodGivesWayWhileCallsAreLost(t *testing.T) {
	for name, signals := range map[string]Signals{"shed": {Shed: 0.05}, "late": {Late: true}} {
		for _, tenants := range []int{1, 50} {
			onMachines(t, func(t *testing.T, m *machine, quiet *load) {
				loud := m.flood(tenants)
				m.run(1)
				m.signals.Shed, m.signals.Late = signals.Shed, signals.Late
				if m.run(lingerTime, 1); m.heldShare > 0 || m.verdict.Slices || m.share(loud...) < 0.95 {
					t.Errorf("%s, %d tenants: the mode is %d, and they use %.2f", name, tenants, m.verdict.Mode, m.share(loud...))
				}
				m.signals.Shed, m.signals.Late = 0, false
				m.run(2, 2)
				wantProtected(t, m, quiet)
			})
		}
	}
}

// Slices double the work of commits, so they can be the only reason why these are late. That must not keep the slices going.
func TestSlicesThatMakeCommitsLateAreSeldomTried(t *testing.T) {
	for _, reserved := range []float64{0, 200} {
		m := newMachine(2, 1)
		m.add(load{rate: 100}).Reservation.Rate = reserved
		m.flood(1)
		var lateUntil, slicedFor, sliced float64
		for m.now < 120 {
			m.run(Tick)
			if slicedFor += Tick; !m.verdict.Slices {
				slicedFor = 0
			} else if m.now > 60 {
				sliced += Tick
			}
			if slicedFor > 2 {
				lateUntil = m.now + 1.5
			}
			m.signals.Late = m.now < lateUntil
		}
		if sliced > 15 || lateUntil == 0 {
			t.Errorf("beside a reservation of %v, commits are sliced for %.0f s of the second minute", reserved, sliced)
		}
	}
}

func TestMoreCallersOfAFloodEndTheProtectionOnlyBriefly(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, quiet *load) {
		loud := m.flood(1)[0]
		m.run(1)
		for range loud.callers {
			m.call(loud)
		}
		m.run(3*reliefMin, 2)
		wantProtected(t, m, quiet)
	})
}

func TestWeightsAndNotCallersDivideTheRate(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, quiet *load) {
		quiet.rate = 0
		heavy, light := m.add(load{callers: 128 * m.cpus, weight: 4}), m.add(load{callers: 256 * m.cpus})
		if m.run(2, 1); math.Abs(heavy.done/light.done-4) > 0.4 || m.share(heavy, light) < 0.95 {
			t.Errorf("the shares are %.2f and %.2f", m.share(heavy), m.share(light))
		}
	})
}

func TestWeightsHoldBetweenLeadersUnlessTheRivalIsStuck(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, quiet *load) {
		light := m.flood(1)
		quiet.rate = 0
		for _, row := range []struct{ rival, low, high float64 }{{1.2, 0.24, 0.36}, {0.2, 0.7, 1.05}} {
			for done, end := row.rival*m.capacity(), m.now+3; m.now < end; m.run(0.1) {
				m.store.Hear(m.now, 2, Report{Work: done, Strained: true, Queued: true, Loud: []Demand{{1, 4, done, 256 * float64(m.cpus)}}})
			}
			if share := m.share(light...); share < row.low || share > row.high {
				t.Errorf("beside a rival with weight 4 and a share of %.2f, the share is %.2f", row.rival, share)
			}
		}
	})
}

func TestQueueDoesNotPassForDistance(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, quiet *load) {
		quiet.rate = 0
		heavy, light := m.add(load{callers: 128 * m.cpus, weight: 4}), m.add(load{callers: 128 * m.cpus})
		m.run(0.2)
		m.store.base, m.store.fastest = 0.05, 0
		if m.run(2, 1); heavy.done < 3*light.done {
			t.Errorf("the shares are %.2f and %.2f", m.share(heavy), m.share(light))
		}
	})
}

func TestSlowRangesFillNoOtherWindow(t *testing.T) {
	for name, slow := range map[string]load{"far": {distance: 0.08}, "cold": {distance: 0.05, cold: true}, "stalled": {distance: 100}} {
		onMachines(t, func(t *testing.T, m *machine, _ *load) {
			loud := m.flood(1)
			m.run(1, 1)
			before := m.share(loud...)
			slow.rate = m.capacity() / 20
			other := m.add(slow)
			if m.run(2, 1); m.share(loud...) < 0.8*before || name == "far" && other.done < 0.9*other.rate {
				t.Errorf("%s: the flood's share falls from %.2f to %.2f, and the other has %.3f", name, before, m.share(loud...), m.share(other))
			}
		})
	}
}

func TestReservedRateGoesBeforeAnOverload(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, _ *load) {
		vip := m.add(load{rate: m.capacity() / 4})
		vip.Reservation.Rate, m.signals.Shed, m.signals.Excess = vip.rate, 0.5, 0.5
		loud := m.flood(50)
		m.run(1, 1)
		wantProtected(t, m, vip)
		if m.share(loud...) < 0.5 {
			t.Errorf("the others use %.2f", m.share(loud...))
		}
		vip.rate = 0
		if m.run(4.5, 0.5); m.share(loud...) < 0.95 {
			t.Errorf("beside an unused reservation, the others use %.2f", m.share(loud...))
		}
	})
}

// The clients say that their calls are late, but report no losses. A narrow window could be the cause of that, so the wide one stays.
func TestLargeReservationHoldsWhileCallsStayLate(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, _ *load) {
		vip := m.add(load{rate: m.capacity() / 4})
		vip.Reservation.Rate, m.signals.Late = vip.rate, true
		m.flood(50)
		if m.run(1); m.verdict.Mode != Shared {
			t.Errorf("at first, the mode is %d", m.verdict.Mode)
		}
		m.run(3, 1)
		if vip.p99() > wideQueueTime+4*(roundTrip+slot) || vip.waited+vip.refused > 0 || !m.verdict.Busy {
			t.Errorf("the p99 is %.1f ms, %d commands have waited or were refused, and compactions are spread: %t",
				1000*vip.p99(), vip.waited+vip.refused, m.verdict.Busy)
		}
	})
}

func TestStoreIsBusyOnlyWhileItsLoadLasts(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, _ *load) {
		if m.run(2); m.verdict.Busy {
			t.Error("a few quiet calls make the store busy")
		}
		loud := m.flood(50)
		if m.run(2); !m.verdict.Busy {
			t.Error("the store is not busy in a flood")
		}
		for _, l := range loud {
			l.callers = 0
		}
		if m.run(4); m.verdict.Busy {
			t.Error("the store stays busy after the flood")
		}
	})
}

// Its calls are never all within the reserved rate.
func TestReservedPartOfABusyTenantGoesBeforeAnOverload(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, quiet *load) {
		vip := m.add(load{rate: m.capacity() / 2})
		vip.Reservation.Rate, m.signals.Shed, m.signals.Excess, quiet.rate = m.capacity()/4, 0.5, 0.5, 0
		m.flood(50)
		m.run(2, 1)
		slices.Sort(vip.took)
		if took := vip.took[int(vip.Reservation.Rate)]; took > 5*(roundTrip+slot) {
			t.Errorf("the reserved commands take up to %.1f ms", 1000*took)
		}
	})
}

func TestSmallReservationCostsAnOverloadLittle(t *testing.T) {
	m := newBusyMachine(1)
	for i := range 48 {
		m.add(load{callers: 16, leader: i % 3})
	}
	vip := m.add(load{rate: 100})
	vip.Reservation.Rate = 200
	for _, n := range m.nodes {
		n.signals.Shed, n.signals.Excess = 0.5, 0.5
	}
	if m.run(2, 2); m.share(m.loads...)*m.capacity() < 0.9*servedRate() || vip.p99() > 0.04 {
		t.Errorf("%.2f of the machine is used, and the reserved calls take up to %.1f ms", m.share(m.loads...), 1000*vip.p99())
	}
}

func TestSmallReservationExcusesNoFlood(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, quiet *load) {
		m.flood(1)[0].Reservation.Rate = 100
		m.run(1, 1)
		wantProtected(t, m, quiet)
	})
}

func TestStepsNeitherStarveNorShutOthersOut(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, _ *load) {
		heavy := m.add(load{callers: 384 * m.cpus, weight: 1000})
		job := m.add(load{callers: 1, command: Command{Work: 32, Kind: BackgroundStep}})
		commit := m.add(load{callers: 1, command: Command{Work: 33, Continues: true}})
		if m.run(1, 2); len(job.took) < 4 || len(commit.took) < 4 || job.refused+commit.refused > 0 || m.share(heavy) < 0.4 {
			t.Errorf("%d steps of the job and %d of the commit, beside a share of %.2f", len(job.took), len(commit.took), m.share(heavy))
		}
	})
}

func TestTenantDoesNotGiveWayToItselfOnAnotherStore(t *testing.T) {
	onMachines(t, func(t *testing.T, m *machine, trickle *load) {
		m.store.Hear(m.now, 2, Report{Work: 9000, Strained: true, Queued: true, Loud: []Demand{{trickle.Usage.Tenant, 1, 9000, 500}}})
		if m.run(0.5); m.verdict.Mode != Open || m.verdict.Report.QuietRate > 0 || len(m.verdict.Report.Loud) > 0 {
			t.Errorf("%+v", m.verdict)
		}
	})
}

func TestQuietTenantIsProtectedOnAnyLeader(t *testing.T) {
	type part struct {
		tenant proto.TenantID
		leader int
	}
	for name, flood := range map[string][]part{
		"another leader":     {{1, 1}},
		"three leaders":      {{1, 0}, {1, 1}, {1, 2}},
		"four equal tenants": {{1, 0}, {2, 1}, {3, 2}, {4, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			onMachines(t, func(t *testing.T, m *machine, quiet *load) {
				for _, p := range flood {
					l := load{callers: 512 * m.cpus / len(flood), leader: p.leader}
					l.Usage.Tenant = p.tenant
					m.add(l)
				}
				m.run(1, 2)
				if wantProtected(t, m, quiet); m.share(m.loads[1:]...) < 0.2 {
					t.Errorf("the flood keeps %.2f", m.share(m.loads[1:]...))
				}
			})
		})
	}
}
