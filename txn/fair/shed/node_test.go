package shed

import (
	"fmt"
	"math"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/fair/policy"
)

func machines() map[string]machine {
	return map[string]machine{"small": smallMachine, "large": largeMachine, "slow disk": slowDisk, "far apart": farApart, "heavy calls": heavyCalls}
}

func TestOverloadedNodeServesItsCapacityAndRecovers(t *testing.T) {
	for name, m := range machines() {
		for _, row := range []struct {
			load, deadline   float64
			tenants, clients int
		}{{1.3, 1, 1, 16}, {2, 1, 50, 16}, {2, 10, 1, 200}, {2, 1, 50, 0}, {3, 10, 1, 0}} {
			if m == heavyCalls && row.clients > 16 || m == largeMachine && row.tenants == 1 && row.deadline > 1 {
				continue // windowMin would be more than the node can take; the run is long
			}
			t.Run(fmt.Sprint(name, row), func(t *testing.T) {
				w := newModel(m)
				quiet := w.add(source{tenant: 1, rate: min(20, m.capacity/200), deadline: row.deadline})
				loud := w.addTenants(row.tenants, source{rate: row.load * m.capacity, deadline: row.deadline, clients: newClients(row.clients)})
				w.run(8)
				w.run(5)
				sum := total(loud)
				if served := float64(sum.served) / 5 / m.capacity; served < 0.85 || sum.late > (sum.served+sum.shed)/100 {
					t.Errorf("served %.2f of the capacity; %d calls were shed, and %d ended late", served, sum.shed, sum.late)
				}
				// With fewer places than tenants, a second call at a time is already more than a share.
				if quiet.shed+quiet.late > 0 && w.node.Load().Limit > row.tenants {
					t.Errorf("of the quiet tenant's calls, %d were shed and %d ended late", quiet.shed, quiet.late)
				}
				for _, s := range loud {
					s.rate = 0.5 * m.capacity / float64(row.tenants)
				}
				w.run(1 + row.deadline) // the calls of the peak end
				if w.run(2); total(loud).shed+total(loud).late > 0 || w.node.Overloaded(w.now) {
					t.Errorf("after the peak, %d calls were shed, and %d ended late", total(loud).shed, total(loud).late)
				}
			})
		}
	}
}

func TestNothingIsShedBelowCapacity(t *testing.T) {
	for name, m := range machines() {
		for _, clients := range []int{0, 16} {
			w := newModel(m)
			loud := w.addTenants(12, source{rate: 0.85 * m.capacity, deadline: 1, clients: newClients(clients)})
			w.add(source{tenant: 1, callers: 1, deadline: 1})
			if m == heavyCalls {
				for _, s := range loud {
					s.rate /= 2 // the caller takes the rest
				}
			}
			if w.run(10); total(loud).shed+total(loud).late > 0 {
				t.Errorf("%s, %d clients: %d calls were shed, and %d ended late", name, clients, total(loud).shed, total(loud).late)
			}
		}
	}
}

// Distance that appears under load, as after the loss of the nearest follower, is no overload either (I5).
func TestNewDistanceShedsNothing(t *testing.T) {
	w := newModel(machine{capacity: 10_000, isCPU: true, distance: 0.002})
	s := w.add(source{tenant: 1, rate: 5000, deadline: 1})
	w.run(5)
	w.distance = 0.24
	if w.run(10); s.shed+s.late > 0 {
		t.Errorf("%d calls were shed, and %d ended late", s.shed, s.late)
	}
}

func TestBurstThatFitsItsDeadlineIsServed(t *testing.T) {
	w := newModel(smallMachine)
	s := w.add(source{tenant: 1, deadline: 10})
	w.after(1, func() {
		for range 4000 {
			w.call(s, false)
		}
	})
	if w.run(10); s.served != 4000 {
		t.Errorf("%d of 4,000 calls were served, and %d shed", s.served, s.shed)
	}
}

func TestStalledRangeKeepsNobodyOut(t *testing.T) {
	for _, sameTenant := range []bool{false, true} {
		w := newModel(smallMachine)
		clients := newClients(1)
		healthy := w.add(source{tenant: 1, rate: 1500, deadline: 1, clients: clients})
		w.run(3)
		stalled := source{tenant: 2, rate: 3000, deadline: 1, stalled: true}
		if sameTenant {
			stalled.tenant = 1
		}
		w.add(stalled)
		if w.run(10); healthy.shed+healthy.late > 0 || healthy.p99() > 0.3 {
			t.Errorf("same tenant %v: %d calls were shed and %d ended late, with a p99 of %.3f s", sameTenant, healthy.shed, healthy.late, healthy.p99())
		}
	}
}

func TestFailoverIsNoOverload(t *testing.T) {
	w := newModel(largeMachine)
	s := w.add(source{tenant: 1, rate: 2000, deadline: 1})
	w.run(3)
	for _, s.stalled = range []bool{true, false} {
		for range 30 {
			if w.run(0.1); w.node.Overloaded(w.now) || w.node.Load().Shed > 0 {
				t.Fatalf("stalled %v: the node reports overload, with %.0f calls shed a second", s.stalled, w.node.Load().Shed)
			}
		}
	}
}

func TestTenantsShareAnOverloadedNodeByWeight(t *testing.T) {
	w := newModel(smallMachine)
	w.weights[2] = 4
	light, heavy := w.add(source{tenant: 1, rate: 6000, deadline: 1}), w.add(source{tenant: 2, rate: 3000, deadline: 1})
	w.run(3)
	w.run(5)
	if ratio := float64(heavy.served) / float64(light.served); math.Abs(ratio-4) > 0.5 {
		t.Errorf("a weight of 4 got %.1f times the rate of a weight of 1", ratio)
	}
}

func TestUserWhoAsksForMostIsShedFirst(t *testing.T) {
	w := newModel(smallMachine)
	looping, other := w.add(source{tenant: 1, user: "a", rate: 6000, deadline: 1}), w.add(source{tenant: 1, user: "b", rate: 200, deadline: 1})
	if w.run(8); other.shed+other.late > 0 || looping.shed == 0 {
		t.Errorf("%d calls of the looping user were shed, and %d of the other", looping.shed, other.shed+other.late)
	}
}

// A client that keeps to its window must not lose its tenant's share to one that knows no windows.
func TestClientWithWindowKeepsItsShare(t *testing.T) {
	w := newModel(smallMachine)
	polite := w.add(source{tenant: 1, rate: 3000, deadline: 1, clients: newClients(1)})
	rude := w.add(source{tenant: 1, rate: 3000, deadline: 1})
	w.run(3)
	if w.run(5); polite.served < rude.served*3/4 {
		t.Errorf("the client with a window got %d calls served, and the other %d", polite.served, rude.served)
	}
}

func TestWindowsKeepTheExcessInTheClients(t *testing.T) {
	w := newModel(smallMachine)
	loud := w.addTenants(50, source{rate: 2 * smallMachine.capacity, deadline: 1, clients: newClients(16)})
	w.run(4)
	before := w.node.Counts().Refused
	w.most = 0
	w.run(5)
	if refused := int(w.node.Counts().Refused - before); refused > total(loud).shed/20 || w.most > 1000 {
		t.Errorf("the node refused %d of %d shed calls itself, and held up to %d", refused, total(loud).shed, w.most)
	}
}

func TestReservedRateIsNotShedAndCostsNothingUnused(t *testing.T) {
	w := newModel(smallMachine)
	w.reserved = map[proto.TenantID]float64{1: w.capacity / 4}
	vip := w.add(source{tenant: 1, rate: w.capacity / 4, deadline: 1})
	loud := w.addTenants(50, source{rate: 2 * w.capacity, deadline: 1, clients: newClients(16)})
	if w.run(10); vip.shed+vip.late > 0 {
		t.Errorf("within the rate, %d calls were shed and %d ended late", vip.shed, vip.late)
	}
	vip.rate = w.capacity
	if w.run(10); float64(vip.served) < 2.5*w.capacity || float64(vip.served) > 5*w.capacity {
		t.Errorf("beyond the rate, %d calls were served", vip.served)
	}
	vip.rate = 0
	if w.run(10); float64(total(loud).served) < 9.5*w.capacity {
		t.Errorf("beside an unused reservation, %d calls were served", total(loud).served)
	}
}

func TestQuietCallsPassALimitThatHasFallen(t *testing.T) {
	n := newModel(smallMachine).node
	for range limitFirst {
		n.Arrive(100, &Call{Tenant: 1, Left: 60})
	}
	n.limit.value = batchMin
	for tenant := range proto.TenantID(100) {
		c := &Call{Tenant: 2 + tenant, Left: 60}
		if n.Arrive(100, c); c.State == policy.Running != (tenant < quietShare*batchMin) {
			t.Fatalf("quiet call %d has the state %d", tenant, c.State)
		}
	}
}

// Package policy tells the two loads apart by their pile.
func TestPileShowsBeforeCallsAreShed(t *testing.T) {
	for _, load := range []source{{callers: 900, deadline: 10}, {rate: 1.3 * smallMachine.capacity, deadline: 1}} {
		w := newModel(smallMachine)
		w.node.SetGate(&policy.Verdict{Mode: policy.Guarded, Tentative: true})
		load.clients = newClients(16)
		loud := w.addTenants(12, load)
		w.run(0.5)
		early := w.node.Pile()
		w.run(0.6)
		if grows := w.node.Pile() > 1.5*early; grows != (load.rate > 0) || grows && total(loud).shed > 0 {
			t.Errorf("%d callers: the pile goes from %.0f to %.0f, and %d calls are shed", load.callers, early, w.node.Pile(), total(loud).shed)
		}
	}
}

// A flood that is held back waits longer. If that got its calls refused, the gate would open although none of them fails.
func TestWaitingCallersOfAHeldFloodAreNotRefused(t *testing.T) {
	for _, mode := range []policy.Mode{policy.Guarded, policy.Open} {
		w := newModel(machine{capacity: 1000, isCPU: true, distance: 0.002})
		w.node.SetGate(&policy.Verdict{Mode: mode, Tentative: true})
		w.addTenants(12, source{callers: 900, deadline: 10, clients: newClients(16)})
		if w.run(5); (w.node.Counts().Refused > 0) != (mode == policy.Open) || (w.node.room() > 2*batchMin) == (mode == policy.Open) {
			t.Errorf("in mode %d, %.0f calls may run, and %d are refused", mode, w.node.room(), w.node.Counts().Refused)
		}
	}
}

func TestLargeCallsCountByTheirSizeInThePile(t *testing.T) {
	n := NewNode(func(proto.TenantID) float64 { return 1 }, func(proto.TenantID) float64 { return 0 })
	for range 20 {
		n.Large().Arrive(1, &Call{Tenant: 1, Left: 60, Bytes: 64 * placeBytes})
	}
	if _, waiting := n.Calls(); waiting == 0 || n.Pile() != 20*64 {
		t.Errorf("%d calls wait, and the pile is %.0f", waiting, n.Pile())
	}
}

func TestHiddenDeadlineShortensTheWaitOnlyUnderOverload(t *testing.T) {
	n := NewNode(func(proto.TenantID) float64 { return 1 }, func(proto.TenantID) float64 { return 0 })
	for range limitFirst {
		n.Arrive(1, &Call{Tenant: 1, Left: 60})
	}
	hidden, told := &Call{Tenant: 1, Left: 60, HidesDeadline: true}, &Call{Tenant: 1, Left: 60}
	n.Arrive(1, hidden)
	n.Arrive(1, told)
	if n.Advance(1.3, func(*Call) {}); hidden.State != policy.Waiting {
		t.Fatalf("in a burst, the call has the state %d", hidden.State)
	}
	n.overloadedUntil = 2
	if n.Advance(1.4, func(*Call) {}); hidden.State != policy.Refused || told.State != policy.Waiting {
		t.Errorf("under overload, the states are %d with a hidden deadline and %d with a known one", hidden.State, told.State)
	}
}

func TestLoadNamesWhoseCallsAreShed(t *testing.T) {
	w := newModel(smallMachine)
	w.add(source{tenant: 1, rate: 100, deadline: 1})
	w.add(source{tenant: 2, rate: 4500, deadline: 1})
	w.run(15)
	load := w.node.Load()
	if len(load.Tenants) != 1 || load.Tenants[0].Tenant != 2 || load.Demand(1) != 1 || math.Abs(load.Demand(2)-2) > 0.2 {
		t.Errorf("load %+v", load)
	}
	for _, s := range w.sources {
		s.rate = 0
	}
	if w.run(60); w.node.Load().Shed != 0 || len(w.node.tenants) > 0 || w.node.turns.running+w.node.turns.waiting > 0 {
		t.Errorf("an idle node has the load %+v, and remembers %d tenants", w.node.Load(), len(w.node.tenants))
	}
}

// A client may claim any number of unsent calls.
func TestUnsentCallsCountWithinBounds(t *testing.T) {
	w := newModel(smallMachine)
	c := &Call{Tenant: 1, Left: 1, Unsent: math.MaxUint32}
	w.node.Arrive(w.now, c)
	if w.node.End(w.now, c, true); w.node.Counts().Unsent > 0 {
		t.Errorf("a calm node has counted %d unsent calls", w.node.Counts().Unsent)
	}
	w.node.limit.busyUntil = w.now + calmTime
	w.node.Arrive(w.now, c)
	w.node.End(w.now, c, true)
	if w.run(1); w.node.Counts().Unsent != unsentMax || w.node.Load().Demand(1) != demandMax {
		t.Errorf("counts %+v, demand %.1f", w.node.Counts(), w.node.Load().Demand(1))
	}
}

// Lost calls end the protection of quiet tenants (package policy).
func TestOnlyLastingLossesCount(t *testing.T) {
	for _, row := range []struct {
		seconds float64
		lost    bool
	}{{0.1, false}, {2, true}} {
		w := newModel(smallMachine)
		w.addTenants(12, source{callers: 600, deadline: 10})
		w.run(0.2)
		for range int(row.seconds * w.capacity / 10) { // a tenth of the calls
			w.run(10 / w.capacity)
			w.node.refuse(w.now, &Call{Left: 1, Window: &Window{}, tenant: w.node.tenant(100)})
		}
		if !row.lost {
			w.run(2*sweepTime - 0.2)
		}
		if share, _ := w.node.Losses(); (share > 0.05) != row.lost {
			t.Errorf("after losses for %v s, their share is %.2f", row.seconds, share)
		}
	}
}

// Package policy keeps a window only for an overload, and not for a node that has become slower.
func TestLossesAreInExcessOnlyBeyondWhatWasServed(t *testing.T) {
	for _, row := range []struct{ load, speed, low, high float64 }{{1, 0.5, -1, 0.02}, {3, 1, 0.25, 1}} {
		w := newModel(smallMachine)
		loads := w.addTenants(12, source{rate: 0.8 * w.capacity, deadline: 1})
		w.run(15)
		w.capacity *= row.speed
		for _, l := range loads {
			l.rate *= row.load
		}
		w.run(4)
		if share, excess := w.node.Losses(); share < 0.25 || excess < row.low || excess > row.high {
			t.Errorf("%v times the load at %v times the speed: %.2f are lost, and %.2f in excess", row.load, row.speed, share, excess)
		}
	}
}

// A few calls of any client must not end the protection of quiet tenants.
func TestOnlyAClientWithManyCallsIsBelievedToHoldAnyBack(t *testing.T) {
	w := newModel(largeMachine)
	w.node.SetGate(&policy.Verdict{Mode: policy.Guarded, Tentative: true})
	few, many := newClients(1), newClients(1)
	w.add(source{tenant: 1, callers: 4, deadline: 10, clients: few})
	w.add(source{tenant: 2, callers: 2000, deadline: 10, clients: many})
	if w.run(1); few[0].window.HoldsBack(w.now) || !many[0].window.HoldsBack(w.now) || many[0].window.HoldsBack(w.now+windowLife) {
		t.Errorf("the windows are %+v and %+v", few[0].window, many[0].window)
	}
	w.node.limit.busyUntil = w.now + calmTime
	lost := w.node.lost
	if w.node.Arrive(w.now, &Call{Tenant: 1, Left: 1, Unsent: unsentMax, Window: &few[0].window}); w.node.lost != lost {
		t.Errorf("%.0f calls count as lost", w.node.lost-lost)
	}
}

// An overrun can end the protection of quiet tenants (package policy).
func TestWaitingCallersOfLargeValuesLoseNoCalls(t *testing.T) {
	for _, load := range []source{{callers: 100, bytes: 64 << 10}, {rate: 200}} {
		w := newModel(heavyCalls)
		load.tenant, load.deadline = 1, 1
		w.add(load)
		w.run(10)
		if share, _ := w.node.Losses(); w.node.Load().Demand(1) < 1.5 || (share > 0.02) != (load.rate > 0) {
			t.Errorf("%d callers: %.2f are lost with %+v", load.callers, share, w.node.Load())
		}
	}
}

func TestDominantTenantAndASmallerOneDoNotQueue(t *testing.T) {
	w := newModel(machine{capacity: 8000, isCPU: true, distance: 0.002})
	w.add(source{tenant: 1, callers: 112, deadline: 1})
	w.add(source{tenant: 2, callers: 16, deadline: 1})
	if w.run(5); w.node.Counts().Queued > 0 {
		t.Errorf("%d calls have waited for one of %.0f places", w.node.Counts().Queued, w.node.room())
	}
}

func TestExcessDoesNotWaitBehindAClosedGate(t *testing.T) {
	w := newModel(machine{capacity: 2000, distance: 0.002})
	w.node.SetGate(&policy.Verdict{Mode: policy.Shared, Promised: true})
	w.addTenants(50, source{rate: 2 * w.capacity, deadline: 1, clients: newClients(1)})
	if w.run(5); w.node.room() > 1.5*shortTime*w.capacity {
		t.Errorf("%.0f calls may run", w.node.room())
	}
}
