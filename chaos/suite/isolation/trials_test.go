//go:build linux

package isolation_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
)

const (
	latencyHead = "load | ranges split | quiet p50 alone, ms | p50 beside it | p99 alone | p99 beside it | growth of the p99 | slowest, ms | " +
		"the load's calls/s alone | share that it keeps | its calls that fail"
	rateHead = "load | baseline | calls/s | baseline calls/s | ratio"
)

// beside measures quiet tenants and a load, each alone and both together.
func beside(quiet, loud group) func(*cluster) trial {
	return func(c *cluster) trial { return c.latencyTrial(quiet, loud, *runs, window()) }
}

// besideLong is like beside, but both run together in one long window.
func besideLong(quiet, loud group) func(*cluster) trial {
	return func(c *cluster) trial { return c.latencyTrial(quiet, loud, 1, 10**duration) }
}

func (c *cluster) latencyTrial(quietGroup, loudGroup group, rounds int, joint time.Duration) trial {
	// The keys of the quiet tenants lie amid those of the loud ones.
	before := c.newTenants(loudGroup, loudGroup.tenants/2)
	quiet := c.startGroup(quietGroup)
	loud := c.startCallers(loudGroup, append(before, c.newTenants(loudGroup, loudGroup.tenants-len(before))...))
	var quietAlone, quietOnset, quietBeside, loudAlone, loudBeside measure.Tally
	single := *duration / time.Duration(rounds)

	// A load leaves garbage to collect, which would raise the baseline. So the quiet tenants run alone first.
	steps := slices.Repeat([]func(){func() { quietAlone.Add(c.baseline(quiet, single)) }}, rounds)
	steps = append(steps, slices.Repeat([]func(){func() {
		loudAlone.Add(loud.run(single))
		c.awaitIdle()
		quiet.begin(0)
		loud.begin(settle)
		time.Sleep(settle)
		quietOnset.Add(quiet.begin(0))
		time.Sleep(joint)
		q, l := quiet.end(), loud.end()
		quietBeside.Add(q)
		loudBeside.Add(l)
		c.t.Logf("%s: quiet p50 %.1f, p90 %.1f, p99 %.1f ms; loud %.1f calls/s, p99 %.0f ms",
			c.binary, q.Millis(0.5), q.Millis(0.9), q.Millis(0.99), l.Rate(), l.Millis(0.99))
		c.awaitIdle()
	}}, rounds)...)
	return trial{steps, func() string {
		for _, q := range []measure.Tally{quietAlone, quietOnset, quietBeside} {
			if q.Served < q.Calls {
				c.t.Errorf("%s: %d of %d quiet calls failed: %v", c.binary, q.Calls-q.Served, q.Calls, q.Err)
			}
		}
		c.requireProgress(quietAlone, quietBeside, loudAlone, loudBeside)
		p99Alone, p99 := quietAlone.Millis(0.99), quietBeside.Millis(0.99)
		return fmt.Sprintf("%s | %.1f | %.1f | %.1f | %.1f | %.1f | %.0f | %.0f | %.2f | %s",
			map[bool]string{true: "yes", false: "no"}[c.splits], quietAlone.Millis(0.5), quietBeside.Millis(0.5),
			p99Alone, p99, p99/p99Alone, max(quietOnset.Millis(1), quietBeside.Millis(1)), loudAlone.Rate(), loudBeside.Rate()/loudAlone.Rate(),
			failedShare(loudBeside))
	}}
}

// baseline measures a window of callers alone. A stall of the machine would raise their p99, and so hide what a load does to it.
// Such a window is repeated, unless a call has failed in it.
func (c *cluster) baseline(alone *callers, d time.Duration) (t measure.Tally) {
	const attempts, stalledFactor = 4, 8
	for range attempts {
		if t = alone.run(d); t.Served < t.Calls || t.Millis(0.99) <= stalledFactor*t.Millis(0.5) {
			return t
		}
		c.t.Logf("%s: the baseline has stalled: p50 %.1f, p99 %.1f ms", c.binary, t.Millis(0.5), t.Millis(0.99))
	}
	c.t.Errorf("%s: the baseline has stalled %d times: measure on an idle machine", c.binary, attempts)
	return t
}

// againstNoControl compares the rates of a load with admission control on and off.
func againstNoControl(g group) func(*cluster) trial {
	return func(c *cluster) trial {
		return c.switchedTrial(c.startGroup(g), func(on bool) { c.set("admission-control", map[bool]string{true: "on", false: "off"}[on]) })
	}
}

// switchedTrial compares the rates of a load with something turned on and off.
func (c *cluster) switchedTrial(load *callers, turn func(on bool)) trial {
	order := []bool{true, false}
	return c.rateTrial(func() (_, _ measure.Tally) {
		with := map[bool]measure.Tally{}
		for _, on := range order {
			turn(on)
			with[on] = load.run(window())
			c.awaitIdle()
		}
		slices.Reverse(order)
		return with[true], with[false]
	})
}

// together compares the rates of two loads that run at the same time.
func together(a, b group) func(*cluster) trial {
	return func(c *cluster) trial {
		first, second := c.startGroup(a), c.startGroup(b)
		return c.rateTrial(func() (_, _ measure.Tally) {
			defer c.awaitIdle()
			second.begin(settle)
			return first.run(window()), second.end()
		})
	}
}

func (c *cluster) rateTrial(round func() (load, baseline measure.Tally)) trial {
	var load, baseline measure.Tally
	return trial{slices.Repeat([]func(){func() {
		a, b := round()
		load.Add(a)
		baseline.Add(b)
	}}, *runs), func() string {
		c.requireProgress(load, baseline)
		return fmt.Sprintf("%.0f | %.0f | %.2f", load.Rate(), baseline.Rate(), load.Rate()/baseline.Rate())
	}}
}

// requireProgress fails the test if a load was not served at all, because any tenant is fast beside such a load.
func (c *cluster) requireProgress(loads ...measure.Tally) {
	for _, l := range loads {
		if l.Completed == 0 {
			c.t.Errorf("%s: none of a load's %d calls succeeded within its windows: %v", c.binary, l.Calls, l.Err)
		} else if l.Served < l.Calls {
			c.t.Logf("%s: %d of a load's %d calls failed: %v", c.binary, l.Calls-l.Served, l.Calls, l.Err)
		}
	}
}
