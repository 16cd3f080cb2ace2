package policy

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

var (
	mixCount = flag.Int("mixes", 20, "the number of random mixes of tenants")
	firstMix = flag.Uint64("from", 1, "the seed of the first mix")
)

// newBusyMachine returns a machine on which small batches cost capacity, as they do on real nodes.
func newBusyMachine(seed uint64) *machine {
	m := newMachine(2, seed)
	m.batchWork = 8
	return m
}

// servedRate returns the commands a second that 256 callers on three leaders get from a busy machine without admission control.
func servedRate() float64 {
	m := newBusyMachine(1)
	m.off = true
	for i := range 256 {
		m.add(load{callers: 1, leader: i % 3})
	}
	m.run(0.5, 1)
	return m.share(m.loads...) * m.capacity()
}

// mix is ordinary traffic: commands that arrive at fixed rates, which the machine can serve.
type mix struct {
	seed  uint64
	loads []load  // the largest first
	burst float64 // the factor by which the largest tenant's rate rises for a moment in each round
	stall float64 // how long the machine stops in each round
	// For how long compactions then take half of the processors, or else each write takes syncTime longer.
	slowdown, syncTime float64
	reserved           int // the tenant with a reservation; -1: none
}

func newMix(seed uint64, capacity float64) mix {
	r := rand.New(rand.NewPCG(seed, 7))
	between := func(low, high float64) float64 { return low * math.Pow(high/low, r.Float64()) }
	total := capacity * (0.5 + 0.3*r.Float64())
	quietRate, leaders, skew := between(5, total/2), 1+r.IntN(3), 2*r.Float64()
	x := mix{seed: seed, burst: 1 + float64(r.IntN(2)), stall: 0.1 * float64(r.IntN(3)), reserved: -1}
	add := func(count int, rate, skew float64) {
		sum := 0.0
		for i := range count {
			sum += math.Pow(float64(i+1), -skew)
		}
		for i := range count {
			x.loads = append(x.loads, load{rate: rate * math.Pow(float64(i+1), -skew) / sum, leader: r.IntN(leaders), deadline: 1})
		}
	}
	add(int(between(1, 100)), total-quietRate, skew)
	add(int(between(1+quietRate/100, 100)), quietRate, 0)
	slices.SortStableFunc(x.loads, func(a, b load) int { return cmp.Compare(b.rate, a.rate) })
	if r.IntN(3) == 0 {
		x.reserved = r.IntN(len(x.loads))
		x.loads[x.reserved].Reservation.Rate = x.loads[x.reserved].rate * between(0.5, 2)
	}
	x.slowdown, x.syncTime = r.Float64(), float64(r.IntN(2))*between(0.01, 0.1)
	return x
}

func (x mix) String() string {
	return fmt.Sprintf("mix %d (%d tenants, the largest with %.0f a second; burst %v, stall %v s, slowdown %.2f s, syncs %.3f s, reservation of tenant %d)",
		x.seed, len(x.loads), x.loads[0].rate, x.burst, x.stall, x.slowdown, x.syncTime, x.reserved)
}

// lostShares plays the mix, and returns the share of its commands that each tenant has lost.
func (x mix) lostShares(off bool) []float64 {
	m := newBusyMachine(x.seed)
	m.off, m.connection = off, 1000
	for _, l := range x.loads {
		m.add(l)
	}
	for _, at := range []float64{1, 5} {
		m.after(at, func() { m.loads[0].rate *= x.burst })
		m.after(at+0.2, func() { m.loads[0].rate /= x.burst })
		m.after(at+2, func() { m.stalled = x.stall > 0 })
		m.after(at+2+x.stall, func() { m.stalled = false })
		m.after(at+3, func() {
			if m.syncTime = x.syncTime; x.syncTime == 0 {
				m.cpus = 1
			}
		})
		m.after(at+3+x.slowdown, func() { m.cpus, m.syncTime = 2, 0 })
	}
	m.after(10, func() {
		for _, l := range m.loads {
			l.rate = 0
		}
	})
	m.run(12)
	var shares []float64
	for _, l := range m.loads {
		shares = append(shares, float64(l.lost+l.commands)/float64(max(1, l.calls+l.commands)))
	}
	return shares
}

func (x mix) wantNoLosses(t *testing.T) {
	t.Helper()
	on := x.lostShares(false)
	if slices.Max(on) == 0 {
		return
	}
	for i, without := range x.lostShares(true) {
		if on[i] > without+0.01 {
			t.Errorf("%v: tenant %d loses %.1f %% of its commands, and %.1f %% without admission control", x, i, 100*on[i], 100*without)
			return
		}
	}
}

// I2. To try other mixes: go test ./txn/fair/policy -run TestOrdinaryTrafficLosesNoCalls -mixes=1000 -from=1000
func TestOrdinaryTrafficLosesNoCalls(t *testing.T) {
	capacity := servedRate()
	for seed := range uint64(*mixCount) {
		newMix(*firstMix+seed, capacity).wantNoLosses(t)
	}
}

// Near the capacity, and after a long stall, a pile takes seconds to drain. No trial of protection may add to it meanwhile.
func TestPileDrainsBeforeProtectionReturns(t *testing.T) {
	capacity := servedRate()
	for _, row := range []struct {
		seed                   uint64
		share, stall, deadline float64
	}{{11, 0.94, 0.2, 1}, {4, 0.92, 0.2, 5}, {9, 0.75, 0.6, 1}, {14, 0.75, 0.5, 1}, {9, 0.8, 1, 5}} {
		x, total := newMix(row.seed, capacity), 0.0
		for _, l := range x.loads {
			total += l.rate
		}
		for i := range x.loads {
			x.loads[i].rate *= row.share * capacity / total
			x.loads[i].deadline = row.deadline
		}
		x.stall, x.slowdown = row.stall, 0
		x.wantNoLosses(t)
	}
}

// A window that suits a fast disk lets too few commands share each sync of a slow one.
func TestSlowDiskLosesNoCalls(t *testing.T) {
	capacity := servedRate()
	for _, seed := range []uint64{16, 63, 85} {
		x := newMix(seed, capacity)
		x.slowdown, x.syncTime = 3.5, 0.08
		x.wantNoLosses(t)
	}
}

// When batches become costly, even the wide window serves less than arrives. And with several leaders, each would take the pile
// of another's trial for normal. The largest tenants would then wait for most of their time.
func TestSlowerMachineLeavesNoPileToTheLargestTenants(t *testing.T) {
	capacity := servedRate()
	for _, leaders := range []int{1, 3} {
		m := newBusyMachine(1)
		m.connection = 1000
		for i := range leaders {
			m.add(load{rate: 0.39 * capacity / float64(leaders), leader: i, deadline: 1})
		}
		for i := range 40 {
			m.add(load{rate: 0.26 * capacity / 40, leader: i % 3, deadline: 1})
		}
		m.run(2)
		m.batchWork = 60
		if m.run(6); m.loads[0].p99() > 0.35 {
			t.Errorf("%d leaders: the largest tenant's p99 is %.0f ms", leaders, 1000*m.loads[0].p99())
		}
	}
}

// A tenant whose calls arrive at a fixed rate must not get used to waiting either.
func TestLargeTenantsBelowTheCapacityKeepTheirLatency(t *testing.T) {
	capacity, p50 := servedRate(), map[bool]float64{}
	for _, off := range []bool{false, true} {
		m := newBusyMachine(1)
		m.off = off
		for i := range 3 {
			m.add(load{rate: capacity / 4, leader: i, deadline: 1})
		}
		m.add(load{rate: 100})
		m.run(10, 10)
		large := m.loads[0]
		slices.Sort(large.took)
		p50[off] = large.took[len(large.took)/2]
	}
	if p50[false] > 1.2*p50[true] {
		t.Errorf("the median is %.1f ms, and %.1f ms without admission control", 1000*p50[false], 1000*p50[true])
	}
}
