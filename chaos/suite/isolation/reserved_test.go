//go:build linux

package isolation_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/settings"
)

const reservedHead = "reservation | capacity, calls/s | its calls that succeed | p50 alone, ms | p50 in the overload | p99 alone | " +
	"p99 in the overload | growth of the p99 | the others' calls/s"

// quotaDelay is the time within which all nodes follow a new quota.
const quotaDelay = 5 * time.Second

// overload is a tenant that may reserve a quarter of the capacity, and 50 others that offer twice the capacity.
type overload struct {
	*cluster
	vip, others *callers
	vipName     string
	capacity    float64 // the rate of 256 callers that wait for their answers, as in the overload benchmark
}

func (c *cluster) newOverload() *overload {
	o := &overload{cluster: c, vip: c.startGroup(group{work: hurriedPuts, tenants: 1})}
	o.vipName = tenantName(c.tenants)
	o.others = c.startGroup(group{work: hurriedPuts, tenants: 50, callers: 256, nice: true})
	waiting := o.others.run(window())
	c.requireProgress(waiting)
	o.capacity = waiting.Rate()
	c.set("load-capacity", fmt.Sprintf("%.0f", o.capacity)) // the estimate would refuse a quarter of a fast machine
	time.Sleep(settings.Defaults().LoadInterval + settle)   // for the nodes to report it
	o.vip.group.rate, o.others.group.rate, o.others.group.callers = o.capacity/4, 2*o.capacity, 0
	return o
}

// reserve sets the tenant's reservation, which is in force by the time that the next load has settled. A small put is one unit.
func (o *overload) reserve(rate float64) {
	_, err := o.admin.SetQuota(o.t.Context(), o.vipName, client.QuotaChange{ReservedUnitsPerSecond: new(uint64(rate))})
	must(o.t, err)
	time.Sleep(quotaDelay - settle)
}

// usedReservation measures a tenant at its reserved rate, alone and in the overload.
func usedReservation(c *cluster) trial {
	o := c.newOverload()
	o.reserve(o.vip.group.rate)
	var alone, beside, others measure.Tally
	return trial{slices.Repeat([]func(){func() {
		alone.Add(c.baseline(o.vip, window()))
		o.others.begin(settle)
		beside.Add(o.vip.run(window()))
		others.Add(o.others.end())
		c.awaitIdle()
	}}, *runs), func() string {
		c.requireProgress(alone, beside, others)
		return fmt.Sprintf("%.0f | %.2f %% | %.1f | %.1f | %.1f | %.1f | %.1f | %.0f", o.capacity, 100*float64(beside.Served)/float64(beside.Calls),
			alone.Millis(0.5), beside.Millis(0.5), alone.Millis(0.99), beside.Millis(0.99), beside.Millis(0.99)/alone.Millis(0.99), others.Rate())
	}}
}

// unusedReservation compares what is served of the overload with and without the reservation of an idle tenant.
func unusedReservation(c *cluster) trial {
	o := c.newOverload()
	return c.switchedTrial(o.others, func(on bool) {
		if on {
			o.reserve(o.vip.group.rate)
		} else {
			o.reserve(0)
		}
	})
}
