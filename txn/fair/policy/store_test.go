package policy_test

import (
	"math"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/fair/policy"
)

const quiet, loud, other = proto.TenantID(1), proto.TenantID(2), proto.TenantID(3)

// probe is a light tenant whose four callers pause.
func probe(store int) load { return load{tenant: quiet, store: store, callers: 4, pause: 0.01} }

func largeValues() load {
	return load{tenant: loud, callers: 2, command: policy.Command{Work: 160, Hidden: 128}}
}

// slicedCommits is a commit of 20,000 keys at a time.
func slicedCommits() load { return load{tenant: loud, command: policy.Command{Work: 140}, steps: 39} }

// skipLarge leaves out, under -short, the machines that do hundreds of thousands of commands in a test.
func skipLarge(t *testing.T, hardware machine) {
	if testing.Short() && hardware == large() {
		t.Skip("needs time: a large machine")
	}
}

// beside returns the growth of the probe's p99 from the start of the loads, and the part of their rate that they keep.
func beside(m *model, light load, loads ...load) (growth, kept float64) {
	total := func(seconds float64, also ...*load) (rate float64) {
		var started []*load
		for _, l := range loads {
			started = append(started, m.start(l))
		}
		m.measure(seconds, append(also, started...)...)
		for _, l := range started {
			l.stopped, rate = true, rate+l.perSecond(m)
		}
		return rate
	}
	free := total(3)
	m.run(3)
	p := m.start(light)
	m.measure(5, p)
	alone := p.p99()
	kept = total(8, p) / free
	return p.p99() / alone, kept
}

func TestLightTenantIsGuardedFromTheStartOfALoad(t *testing.T) {
	puts := func(tenant proto.TenantID, store, callers int) load {
		return load{tenant: tenant, store: store, callers: callers}
	}
	for name, c := range map[string]struct {
		hardware machine
		light    load
		loads    []load
	}{
		"small puts":         {small(), probe(0), []load{puts(loud, 0, 1024)}},
		"one caller":         {small(), load{tenant: quiet}, []load{puts(loud, 0, 1024)}},
		"another leader":     {small(), probe(1), []load{puts(loud, 0, 1024)}},
		"three leaders":      {small(), probe(0), []load{puts(loud, 0, 340), puts(loud, 1, 340), puts(loud, 2, 340)}},
		"four equal tenants": {small(), probe(0), []load{puts(2, 0, 256), puts(3, 1, 256), puts(4, 2, 256), puts(5, 0, 256)}},
		"distant replicas":   {machine{cores: 2, capacity: 5000, roundTrip: 0.01}, load{tenant: quiet, callers: 6}, []load{puts(loud, 0, 2000)}},
		"large machine":      {large(), probe(0), []load{puts(loud, 0, 8000)}},
	} {
		t.Run(name, func(t *testing.T) {
			skipLarge(t, c.hardware)
			m := newModel(c.hardware, 3)
			growth, kept := beside(m, c.light, c.loads...)
			t.Logf("the p99 grows %.1f times, and the load keeps %.2f", growth, kept)
			if growth > 4 || kept < 0.2 || !m.stores[0].verdict.Guarding {
				t.Errorf("that is too much or too little; guarding: %v", m.stores[0].verdict.Guarding)
			}
		})
	}
}

func TestTenantWhoseCallsAreShedKeepsMore(t *testing.T) {
	m := newModel(small(), 3)
	_, usual := beside(m, probe(0), flood())
	m = newModel(small(), 3)
	m.shed = loud
	growth, kept := beside(m, probe(0), flood())
	t.Logf("the p99 grows %.1f times, and the load keeps %.2f instead of %.2f", growth, kept, usual)
	if growth > 5 || kept < 0.55 || usual > 0.45 {
		t.Error("that is too much or too little")
	}
}

// guarded returns a model in which a load has harmed a light tenant, and goes on doing so whenever it may.
func guarded(t *testing.T, l load) (m *model, light, heavy *load) {
	t.Helper()
	m = newModel(small(), 2)
	light = m.start(probe(1))
	m.run(2)
	heavy = m.start(l)
	if m.run(0.5); !m.stores[0].verdict.Guarding {
		t.Fatal("the light tenant is not guarded after half a second")
	}
	return m, light, heavy
}

func flood() load { return load{tenant: loud, callers: 1024} }

// keepHarmed runs the model while a third store reports harm.
func (m *model) keepHarmed() {
	m.after(policy.Tick, m.keepHarmed)
	for _, s := range m.stores {
		s.Hear(m.now, 99, policy.Report{Asked: 100, Light: 2, Harmed: true}, 1)
	}
}

// The time of a burst does not show the compactions that follow.
func TestLargeValuesKeepAPartOfTheirSustainedRate(t *testing.T) {
	for _, stores := range []int{1, 3} {
		m := newModel(small(), 3)
		var loads []*load
		for store := range stores {
			l := largeValues()
			l.store = store
			loads = append(loads, m.start(l))
		}
		total := func() (rate float64) {
			m.measure(10, loads...)
			for _, l := range loads {
				rate += l.perSecond(m)
			}
			return rate
		}
		free := total()
		m.keepHarmed()
		if kept := total() / free; kept < 0.2 || kept > 0.36 {
			t.Errorf("on %d stores, the tenant keeps %.2f", stores, kept)
		}
	}
}

func TestTenantThatHarmsNobodyNeverWaits(t *testing.T) {
	roomy := large()
	roomy.tenantCores = 2
	for name, c := range map[string]struct {
		hardware machine
		loads    []load
	}{
		"alone":                       {small(), []load{flood()}},
		"a third of the capacity":     {small(), []load{{tenant: loud, rate: 6700}, probe(0)}},
		"room on a large machine":     {roomy, []load{flood(), probe(0)}},
		"a busy neighbour with room":  {large(), []load{{tenant: loud, callers: 128}, {tenant: other, callers: 12}}},
		"a neighbour that is not hit": {roomy, []load{flood(), {tenant: other, rate: 12_000}}},
		"20 puts a second":            {small(), []load{{tenant: loud, callers: 512}, {tenant: quiet, pause: 0.05}}},
		"112 and 16 callers":          {small(), []load{{tenant: loud, callers: 112}, {tenant: other, callers: 16}}},
		"equals":                      {small(), []load{{tenant: loud, callers: 256}, {tenant: other, callers: 256}}},
	} {
		t.Run(name, func(t *testing.T) {
			skipLarge(t, c.hardware)
			m := newModel(c.hardware, 1)
			var loads []*load
			for _, l := range c.loads {
				loads = append(loads, m.start(l))
			}
			m.run(3)
			for _, l := range loads {
				if l.waited+l.refused > 0 {
					t.Errorf("tenant %d: %d commands waited, and %d were refused", l.tenant, l.waited, l.refused)
				}
			}
		})
	}
}

// Each store has a tenant that dominates it, but none dominates the three (I1).
func TestCrowdNeverWaits(t *testing.T) {
	m := newModel(small(), 3)
	loads := []*load{m.start(probe(0))}
	m.run(2)
	for rank := 1; rank <= 100; rank++ {
		loads = append(loads, m.start(load{tenant: proto.TenantID(10 + rank), store: min(rank-1, 2), callers: 200 / rank}))
	}
	m.run(5)
	if !m.stores[0].verdict.Congested {
		t.Error("background work does not yield")
	}
	for _, l := range loads {
		if l.waited > 0 {
			t.Errorf("%d commands of tenant %d waited", l.waited, l.tenant)
		}
	}
}

// If they rested, the callers that all twelve share would pile up there, and the other four would stay light for good.
func TestBusyPartOfACrowdDoesNotRest(t *testing.T) {
	var s policy.Store
	report := policy.Report{Asked: 12_000, Light: 2, Harmed: true}
	for n := range proto.TenantID(12) {
		report.Tenants = append(report.Tenants, policy.Demand{Tenant: loud + n, Weight: 1, Asked: 1000, Done: 1000, Busy: n >= 4})
	}
	if s.Hear(1, 2, report, 1); s.Tick(1, nil, 0).Guarding {
		t.Error("eight of twelve equal tenants rest")
	}
	report.Asked, report.Tenants = 8000, report.Tenants[4:]
	if s.Hear(2, 2, report, 1); !s.Tick(2, nil, 0).Guarding {
		t.Error("eight tenants that have all the load do not rest")
	}
}

// A tenant that has rested must not go on resting when it has become one of a crowd.
func TestCrowdEndsTheRests(t *testing.T) {
	m, _, heavy := guarded(t, flood())
	heavy.stopped = true
	var loads []*load
	for rank := 1; rank <= 100; rank++ {
		loads = append(loads, m.start(load{tenant: loud + proto.TenantID(rank-1), callers: 200 / rank}))
	}
	m.run(3)
	if m.measure(2, loads...); loads[0].waited > 0 {
		t.Errorf("%d commands waited", loads[0].waited)
	}
}

func TestRatesFollowWeights(t *testing.T) {
	for name, c := range map[string]struct {
		hardware       machine
		store, callers int
		guard          bool
	}{
		"one leader":    {small(), 0, 256, false},
		"two leaders":   {small(), 1, 256, false},
		"large machine": {large(), 1, 2048, false},
		"while resting": {small(), 1, 256, true},
	} {
		t.Run(name, func(t *testing.T) {
			skipLarge(t, c.hardware)
			m := newModel(c.hardware, 2)
			if m.weights[other] = 4; c.guard {
				m.keepHarmed()
			}
			a, b := m.start(load{tenant: loud, callers: c.callers}), m.start(load{tenant: other, store: c.store, callers: c.callers})
			m.run(1.5)
			m.measure(1, a, b)
			ratio, total := b.work/a.work, (a.work+b.work)/c.hardware.capacity
			if ratio < 3 || ratio > 5 || !c.guard && total < 0.95 {
				t.Errorf("the ratio is %.2f, and together they use %.2f of the machine", ratio, total)
			}
		})
	}
}

// If a store took its queue for the time of a write, windows would grow until they limit nothing.
func TestWindowsStayUnderLastingLoad(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: runs for virtual minutes")
	}
	m := newModel(machine{cores: 1, capacity: 1500, roundTrip: 0.002}, 2)
	few, many := m.start(load{tenant: other, callers: 16}), m.start(load{tenant: loud, store: 1, callers: 700})
	m.run(400)
	if m.measure(5, few, many); few.work < 0.1*many.work {
		t.Errorf("the tenant with 16 callers does %.0f, and the other %.0f", few.work, many.work)
	}
}

func TestWindowsGrowWhenReplicasMoveAway(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: runs for virtual minutes")
	}
	m := newModel(machine{cores: 1, capacity: 1500, roundTrip: 0.05}, 1)
	few, many := m.start(load{tenant: other, callers: 16}), m.start(load{tenant: loud, callers: 1000})
	m.run(10)
	m.roundTrip = 0.25
	m.run(200)
	if m.measure(10, few, many); few.perSecond(m)+many.perSecond(m) < 0.9*m.capacity {
		t.Errorf("the rates are %.0f and %.0f", few.perSecond(m), many.perSecond(m))
	}
}

// A command that is larger than its tenant's window starts all the same, but not as often as it would like (I4).
func TestLargeCommandsShareWithSmallOnes(t *testing.T) {
	m := newModel(machine{cores: 1, capacity: 20_000, roundTrip: 0.001}, 1)
	a := m.start(load{tenant: loud, callers: 4, command: policy.Command{Work: 1000}})
	b := m.start(load{tenant: other, callers: 256})
	m.run(3)
	if m.measure(5, a, b); a.work < 0.3*b.work || b.work < 0.3*a.work {
		t.Errorf("large commands do %.0f, and small ones %.0f", a.work, b.work)
	}
}

func TestRestsEndWithTheirCause(t *testing.T) {
	for name, c := range map[string]struct {
		change func(m *model, light *load)
		within float64
	}{
		"the light tenant stops": {func(_ *model, light *load) { light.stopped = true }, 2},
		"the machine has got room": {func(m *model, _ *load) {
			m.cores, m.tenantCores, m.capacity = 4, 1, 8000
			m.freeAt = make([]float64, 4)
		}, 15},
		"the light tenant is slow for another reason": {func(m *model, _ *load) {
			m.cores, m.tenantCores, m.capacity, m.roundTrip = 4, 1, 8000, 0.04
			m.freeAt = make([]float64, 4)
		}, 60},
	} {
		t.Run(name, func(t *testing.T) {
			m, light, heavy := guarded(t, flood())
			c.change(m, light)
			m.run(c.within)
			if m.measure(2, heavy); heavy.waited > 0 {
				t.Errorf("%d commands waited", heavy.waited)
			}
		})
	}
}

func TestTenantThatDidHarmRestsAtOnceForAWhile(t *testing.T) {
	m, light, heavy := guarded(t, flood())
	heavy.stopped = true
	m.run(30)
	if !slices.Contains(m.stores[1].verdict.Sliced, loud) {
		t.Error("its next large commit would not be sliced")
	}
	m.tenantCores = 1 // so that it does no new harm
	heavy = m.start(flood())
	if m.run(3 * policy.Tick); heavy.waited == 0 {
		t.Error("it does not rest")
	}
	heavy.stopped = true
	m.run(125)
	heavy = m.start(flood())
	if m.measure(1, light); heavy.waited > 0 || len(m.stores[1].verdict.Sliced) > 0 {
		t.Errorf("two minutes later, %d commands waited", heavy.waited)
	}
}

// The tenant's own small puts, before and beside its flood, are no reason to rest (I3).
func TestTenantIsNotGuardedAgainstItself(t *testing.T) {
	m := newModel(small(), 2)
	for store := range 2 {
		m.start(load{tenant: loud, store: store, callers: 4, pause: 0.01})
	}
	m.run(2)
	heavy := m.start(flood())
	if m.run(3); heavy.waited > 0 {
		t.Errorf("%d commands waited", heavy.waited)
	}
}

func TestLightTenantsThatAreHardToSee(t *testing.T) {
	for name, arrive := range map[string]func(m *model){
		"one caller that comes after the load": func(m *model) { m.start(load{tenant: quiet}) },
		"many tenants that are all slow": func(m *model) {
			for n := range proto.TenantID(100) {
				m.start(load{tenant: 10 + n, rate: 2})
			}
		},
		"one whose commands pile up": func(m *model) { m.start(load{tenant: quiet, rate: 400}) },
		"a reader": func(m *model) {
			m.stores[0].runQueueDelay = 0.008
			m.start(load{tenant: quiet, pause: 0.005, command: policy.Command{Work: 0.2, Kind: policy.SmallRead}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newModel(small(), 1)
			m.start(flood())
			m.run(1)
			arrive(m)
			if m.run(4); !m.stores[0].verdict.Guarding {
				t.Error("the flood does not rest")
			}
		})
	}
}

// At 400 puts a second, a store that takes 50 ms has 20 of them in flight.
func TestLightTenantStaysLightWhenItsCommandsPileUp(t *testing.T) {
	m := newModel(small(), 1)
	light := m.start(load{tenant: quiet, rate: 400})
	m.run(2)
	m.start(flood())
	m.run(1)
	if m.measure(2, light); light.p99() > 0.015 {
		t.Errorf("its p99 is %.0f ms", 1000*light.p99())
	}
}

// Reads from memory are never in flight together.
func TestFloodOfReadsRests(t *testing.T) {
	m := newModel(small(), 1)
	reads := m.start(load{tenant: loud, callers: 8, command: policy.Command{Work: 0.2, Hidden: 0.2, Kind: policy.SmallRead}})
	m.measure(2, reads)
	free := reads.perSecond(m)
	m.keepHarmed()
	m.run(1)
	if m.measure(2, reads); reads.perSecond(m) < 0.2*free || reads.perSecond(m) > 0.5*free {
		t.Errorf("the tenant keeps %.2f", reads.perSecond(m)/free)
	}
}

// A store among many judges by what it carries, and ignores harm on stores that get few of its entries.
func TestLargeCluster(t *testing.T) {
	for _, harmedGets := range []float64{1, 1000} {
		m := newModel(small(), 1)
		var hear func()
		hear = func() {
			m.after(policy.Tick, hear)
			m.stores[0].Hear(m.now, 1, policy.Report{Asked: 5000, Light: 2, Harmed: true}, harmedGets)
			m.stores[0].Hear(m.now, 2, policy.Report{Asked: 5000}, 1000)
			for id := range proto.StoreID(97) {
				m.stores[0].Hear(m.now, 3+id, policy.Report{Asked: 5000}, 1)
			}
		}
		hear()
		heavy := m.start(flood()) // 4 % of the cluster's work
		if m.run(2); (heavy.waited > 0) != (harmedGets > 1) {
			t.Errorf("the harmed store gets %v bytes, and %d commands waited", harmedGets, heavy.waited)
		}
	}
}

func TestBadAndOldReportsCountForNothing(t *testing.T) {
	m := newModel(small(), 1)
	harm := policy.Report{Asked: 100, Light: 2, Harmed: true}
	m.stores[0].Hear(m.now, 1, harm, 1)
	m.run(1.1)
	heavy := m.start(flood())
	for _, d := range []policy.Demand{{Asked: math.NaN()}, {Wanting: -1}, {Done: math.Inf(1)}, {Busy: true, Weight: 0}} {
		harm.Tenants = []policy.Demand{d}
		m.stores[0].Hear(m.now, 2, harm, 1)
		if m.run(0.2); heavy.waited > 0 {
			t.Fatalf("%+v: %d commands waited", d, heavy.waited)
		}
	}
}

// Slices go on at the pace that the SDK's timeout assumes, however small the tenant's share is (I6), and the tenant's other
// commands get their turn between them.
func TestSlicedCommitsEndInTime(t *testing.T) {
	m := newModel(small(), 1)
	m.weights[other] = 100
	m.keepHarmed()
	m.start(load{tenant: other, callers: 256})
	commits := m.start(slicedCommits())
	m.run(2)
	if m.measure(20, commits); len(commits.took) < 3 || slices.Max(commits.took) > 6 {
		t.Errorf("the commits took %.2f s", commits.took)
	}

	m = newModel(small(), 1)
	m.keepHarmed()
	commits, puts := m.start(slicedCommits()), m.start(load{tenant: loud, callers: 64})
	m.run(1)
	if m.measure(5, commits, puts); puts.p99() > 0.1 || puts.refused > 0 || len(commits.took) < 2 {
		t.Errorf("puts take %.3f s and %d were refused, beside %d commits", puts.p99(), puts.refused, len(commits.took))
	}
}

func TestOverloadIsRefusedAndTheRestGoesOn(t *testing.T) {
	m, _, heavy := guarded(t, load{tenant: loud, rate: 30_000})
	for range 40 { // refusals must not make the tenant look modest
		if m.run(policy.Tick); !m.stores[0].verdict.Guarding {
			t.Fatal("the rests have ended")
		}
	}
	if m.measure(2, heavy); heavy.refused == 0 || heavy.longestWait > 0.71 || heavy.perSecond(m) < 0.25*m.capacity {
		t.Errorf("%d refused, a wait of %.2f s, %.0f a second", heavy.refused, heavy.longestWait, heavy.perSecond(m))
	}
}

func TestStalledRangeStopsNoOther(t *testing.T) {
	m := newModel(small(), 1)
	m.keepHarmed()
	on := func(id proto.RangeID) *load {
		return m.start(load{tenant: loud, callers: 256, command: policy.Command{Range: id, Work: 1, Kind: policy.SmallWrite}})
	}
	well, ill := on(1), on(2)
	m.run(1)
	m.measure(1, well, ill)
	before := well.perSecond(m) + ill.perSecond(m)
	m.stalled = 2
	m.run(1)
	if m.measure(3, well); well.perSecond(m) < 0.8*before {
		t.Errorf("the other range does %.0f, after %.0f of both", well.perSecond(m), before)
	}
	m.stalled = 0
	m.run(1)
	if m.measure(1, ill); ill.perSecond(m) < 0.3*before || ill.refused > 0 {
		t.Errorf("the range is back, and does %.0f with %d refusals", ill.perSecond(m), ill.refused)
	}
}

func TestRestsEndAfterHalfAMinuteWithoutHarm(t *testing.T) {
	m := newModel(machine{cores: 2, tenantCores: 1, capacity: 2000, roundTrip: 0.001}, 1)
	heavy, report := m.start(load{tenant: loud, callers: 64}), policy.Report{Asked: 10, Light: 2, Uneasy: true}
	for tick := range 700 {
		report.Harmed = tick == 20
		m.stores[0].Hear(m.now, 1, report, 1)
		m.measure(policy.Tick, heavy)
		if want := tick > 25 && tick < 600; (want || tick > 640) && m.stores[0].verdict.Guarding != want {
			t.Fatalf("after %d ticks, guarding is %v", tick, !want)
		}
	}
}

// The harm may have another cause, such as a process beside the node.
func TestTenantWithoutAQueueKeepsItsRateInBursts(t *testing.T) {
	m := newModel(small(), 1)
	steady := m.start(load{tenant: loud, rate: 0.45 * m.capacity})
	m.run(4)
	m.keepHarmed()
	if m.measure(3, steady); steady.waited == 0 || steady.perSecond(m) < 0.9*steady.rate {
		t.Errorf("%d commands waited, and the tenant keeps %.2f", steady.waited, steady.perSecond(m)/steady.rate)
	}
}

// Commands that wait for a stalled range use nothing, so no window can help them.
func TestStalledTenantSlowsNoOther(t *testing.T) {
	for _, callers := range []int{16, 128} {
		m := newModel(machine{cores: 2, capacity: 20_000, roundTrip: 0.01}, 1)
		well := m.start(load{tenant: loud, callers: 512})
		m.run(1)
		m.measure(1, well)
		alone := well.perSecond(m)
		m.start(load{tenant: other, callers: callers, command: policy.Command{Range: 2, Work: 1, Kind: policy.SmallWrite}})
		m.run(1)
		m.stalled = 2
		m.run(3)
		if m.measure(3, well); well.waited > 0 {
			t.Errorf("beside %d callers, %d commands waited, and the tenant keeps %.2f", callers, well.waited, well.perSecond(m)/alone)
		}
	}
}

// Each of the tenants then gets less than three times the light one's rate.
func TestRestsDoNotEndTheDominanceOfAGroup(t *testing.T) {
	m := newModel(small(), 1)
	light := m.start(probe(0))
	m.measure(5, light)
	alone := light.p99()
	for n := range proto.TenantID(6) {
		m.start(load{tenant: loud + n, callers: 170})
	}
	m.run(1)
	if m.measure(5, light); light.p99() > 4*alone {
		t.Errorf("the p99 grows %.1f times", light.p99()/alone)
	}
}

// The steps are over the tenant's limit, so its rest never ends while they go on (I4).
func TestSmallCommandsPassBetweenStepsThatAreOverdue(t *testing.T) {
	m := newModel(small(), 1)
	m.weights[other] = 4
	m.keepHarmed()
	m.start(load{tenant: other, callers: 256})
	commits := slicedCommits()
	commits.callers = 2
	m.start(commits)
	puts := m.start(load{tenant: loud, callers: 4, pause: 0.01})
	m.run(2)
	if m.measure(10, puts); puts.perSecond(m) < 30 || puts.perSecond(m) > 100 || puts.refused > len(puts.took)/4 {
		t.Errorf("%d puts were done, and %d refused", len(puts.took), puts.refused)
	}
}

// The load never lasts long enough for its rests to be halved away.
func TestRestsOfALoadThatComesAndGoesEnd(t *testing.T) {
	m := newModel(machine{cores: 2, tenantCores: 1, capacity: 2000, roundTrip: 0.001}, 1)
	report := policy.Report{Asked: 10, Light: 2}
	var hear func()
	hear = func() {
		m.after(policy.Tick, hear)
		m.stores[0].Hear(m.now, 1, report, 1)
	}
	hear()
	for began := m.now; m.now < began+150; m.run(17) {
		since, heavy := m.now-began, m.start(load{tenant: loud, callers: 64})
		report.Harmed = since == 0
		m.run(3)
		heavy.stopped, report.Harmed = true, false
		if (heavy.waited > 0) != (since < 123) {
			t.Errorf("%.0f s after the harm began, %d commands waited", since, heavy.waited)
		}
	}
}

// A store without commands makes no reports, so its first one comes with all that it was sent meanwhile.
func TestReportAfterASilenceDoesNotEndTheRests(t *testing.T) {
	m := newModel(small(), 1)
	var hear func()
	hear = func() {
		m.after(policy.Tick, hear)
		m.stores[0].Hear(m.now, 1, policy.Report{Asked: 100, Light: 2, Harmed: true}, 1000)
		m.stores[0].Hear(m.now, 2, policy.Report{Asked: 100}, 1000)
	}
	hear()
	m.start(flood())
	m.run(1)
	m.stores[0].Hear(m.now, 3, policy.Report{Asked: 2}, 1000*10/policy.Tick)
	for tick := range 10 {
		if m.run(policy.Tick); !m.stores[0].verdict.Guarding {
			t.Fatalf("the rests have ended after %d ticks", tick+1)
		}
	}
}
