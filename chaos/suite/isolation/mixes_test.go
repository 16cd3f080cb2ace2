//go:build linux

package isolation_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/kv/client"
)

const mixHead = "ordinary traffic | capacity, calls/s | failed calls of the largest tenants | without admission control | " +
	"failed calls of the others | without | p99 of the largest, ms | without | p99 of the others, ms | without"

const (
	// A cluster has largestMax tenants that count as the largest of a mix, and othersMax others.
	largestMax, othersMax = 3, 197
	// In a mix with bursts, the largest tenants double their rate for burstTime, once in each burstInterval.
	burstTime, burstInterval = 200 * time.Millisecond, 4 * time.Second
)

// mix is ordinary traffic: puts that arrive at fixed rates, and are given up after a second.
type mix struct {
	rates    []float64 // of the tenants, the highest first, in calls a second
	largest  int       // so many of them count as the largest
	bursts   bool
	reserved float64 // the reservation of the last tenant, in calls a second
}

// zipf returns the rates of so many tenants, which fall with a power of their rank.
func zipf(tenants int, total, power float64) (rates []float64) {
	for rank := range tenants {
		rates = append(rates, math.Pow(float64(rank+1), -power))
	}
	all := sumOf(rates)
	for i := range rates {
		rates[i] *= total / all
	}
	return rates
}

func sumOf(rates []float64) (sum float64) {
	for _, r := range rates {
		sum += r
	}
	return sum
}

func mixRows() []row {
	one := func(shape func(capacity float64) mix) func(*cluster) trial {
		return func(c *cluster) trial {
			return c.mixTrial(1, window(), func(capacity float64) []mix { return slices.Repeat([]mix{shape(capacity)}, *runs) })
		}
	}
	return []row{
		{"ordinary-three", "three tenants with a fifth each, at 65 %", defaults, one(func(c float64) mix {
			return mix{rates: append(zipf(3, 0.39*c, 0), zipf(40, 0.26*c, 0)...), largest: 3}
		})},
		{"ordinary-half", "one tenant with a half, at 75 %", defaults, one(func(c float64) mix {
			return mix{rates: append(zipf(1, 0.375*c, 0), zipf(40, 0.375*c, 0)...), largest: 1}
		})},
		{"ordinary-reserved", "40 equal tenants at 80 %, beside a small reservation", defaults, one(func(c float64) mix {
			return mix{rates: append(zipf(40, 0.8*c, 0), 100), largest: 3, reserved: 200}
		})},
		{"ordinary-random", "20 random mixes at 50 to 75 %", defaults, func(c *cluster) trial { return c.mixTrial(2, window()/2, randomMixes) }},
	}
}

// randomMixes returns the same mixes in each run: 2 to 200 tenants, of which the small ones make from 5 calls a second to a third of all.
func randomMixes(capacity float64) (mixes []mix) {
	r := rand.New(rand.NewPCG(1, 1))
	between := func(low, high float64) float64 { return low * math.Pow(high/low, r.Float64()) }
	for range 20 {
		total := capacity * (0.5 + 0.25*r.Float64())
		small := between(5, total/3)
		large := zipf(int(between(1, 100)), total-small, 2*r.Float64())
		m := mix{rates: append(large, zipf(int(between(1+small/100, 100)), small, 0)...), largest: min(len(large), largestMax), bursts: r.IntN(2) == 0}
		if r.IntN(3) == 0 {
			m.reserved = math.Ceil(m.rates[len(m.rates)-1] * between(0.5, 2))
		}
		mixes = append(mixes, m)
	}
	return mixes
}

// mixTally is what the calls of mixes have met, either with admission control or without.
type mixTally struct{ largest, others measure.Tally }

// mixTrial plays mixes with admission control on and off, in so many alternating windows each. Near the capacity, one stall
// loses calls on either side, so the windows are added up. The capacity falls as the store fills and its compactions grow,
// so it is measured anew for each mix.
func (c *cluster) mixTrial(windows int, span time.Duration, shapes func(capacity float64) []mix) trial {
	g := group{work: mixedPuts}
	largestCredentials := c.newTenants(g, largestMax)
	largest, bursts := c.startCallers(g, largestCredentials), c.startCallers(g, largestCredentials)
	others := c.startCallers(g, c.newTenants(g, othersMax))
	turn := func(on bool) { c.set("admission-control", map[bool]string{true: "on", false: "off"}[on]) }

	var waiting measure.Tally
	capacity := func() float64 {
		turn(false)
		others.group.callers, others.group.rate, others.group.shares = 256, 0, zipf(50, 1, 0)
		t := others.run(span)
		c.requireProgress(t)
		c.awaitIdle()
		others.group.callers = 0
		waiting.Add(t)
		return t.Rate()
	}

	play := func(m mix) (t mixTally) {
		for p, rates := range map[*callers][]float64{largest: m.rates[:m.largest], bursts: m.rates[:m.largest], others: m.rates[m.largest:]} {
			p.group.rate, p.group.shares = sumOf(rates), rates
		}
		largest.begin(settle)
		others.begin(settle)
		end := time.Now().Add(settle + span)
		for time.Sleep(settle); m.bursts && time.Until(end) > time.Second; time.Sleep(min(burstInterval, time.Until(end))) {
			bursts.begin(0)
			time.Sleep(burstTime)
			t.largest.Add(bursts.end())
		}
		time.Sleep(time.Until(end))
		t.largest.Add(largest.end())
		t.others.Add(others.end())
		c.awaitIdle()
		return t
	}
	total, steps := map[bool]*mixTally{true: {}, false: {}}, []func(){}
	for i := range shapes(1000) { // their number does not depend on the capacity
		steps = append(steps, func() {
			m := shapes(capacity())[i]
			reserve := func(rate float64) {
				name := tenantName(largestMax + len(m.rates) - m.largest)
				_, err := c.admin.SetQuota(c.t.Context(), name, client.QuotaChange{ReservedUnitsPerSecond: new(uint64(rate))})
				must(c.t, err)
			}
			if m.reserved > 0 {
				reserve(m.reserved)
				defer reserve(0)
				time.Sleep(quotaDelay - settle)
			}
			order := []bool{i%2 == 0, i%2 != 0}
			for range windows {
				for _, on := range order {
					turn(on)
					t := play(m)
					total[on].largest.Add(t.largest)
					total[on].others.Add(t.others)
					c.t.Logf("%s: mix %d, %d tenants, %.0f calls/s, admission control %t: %s of the largest tenants' calls fail, and %s of the others'",
						c.binary, i, len(m.rates), sumOf(m.rates), on, failedShare(t.largest), failedShare(t.others))
				}
				slices.Reverse(order)
			}
		})
	}
	return trial{steps, func() string {
		on, off := total[true], total[false]
		c.requireProgress(on.largest, on.others, off.largest, off.others)
		return fmt.Sprintf("%.0f | %s | %s | %s | %s | %.0f | %.0f | %.0f | %.0f", waiting.Rate(),
			failedShare(on.largest), failedShare(off.largest), failedShare(on.others), failedShare(off.others),
			on.largest.Millis(0.99), off.largest.Millis(0.99), on.others.Millis(0.99), off.others.Millis(0.99))
	}}
}

func failedShare(t measure.Tally) string {
	return fmt.Sprintf("%.2f %%", 100*float64(t.Calls-t.Served)/float64(max(1, t.Calls)))
}
