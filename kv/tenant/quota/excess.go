package quota

import (
	"time"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Load can move between nodes faster than shares can follow it. So each node offers a tenant its whole rate, until the
// Driver finds that all nodes together have spent more. Only then do the shares apply, and they also repay the excess (I6).

const (
	// reportSpanMax is the longest time whose units one report counts; see bucket.endRound.
	reportSpanMax = 2 * roundInterval
	// repayTime is the time constant with which an excess is repaid. That takes at most repayPartMax of the rate.
	repayTime    = 4 * time.Second
	repayPartMax = 0.5
	// A Driver finds no excess in the rounds that it misses. After missedMax, which outlasts an election, a node keeps to its shares.
	missedMax = 3 * time.Second
)

// missedAfter adds a round to the time that the Driver has lately missed, or takes it off if it was answered in time.
func missedAfter(missed, round time.Duration, answered bool) time.Duration {
	if answered && round <= reportSpanMax {
		return max(missed-round, 0)
	}
	return min(missed+round, missedMax)
}

// excess is a leaky bucket with what all nodes have spent for one tenant. The zero value is empty.
type excess struct {
	rate    float64 // the tenant's quota, at which level falls
	level   float64 // in units
	at      time.Time
	exceeds bool // from when level is too high until it is 0
}

// drain lets time pass.
func (e *excess) drain(now time.Time) {
	e.level, e.at = max(e.level-e.rate*now.Sub(e.at).Seconds(), 0), now
	e.exceeds = e.exceeds && e.level > 0
}

// add counts a node's report. learning is true while a new Driver must believe the nodes.
func (e *excess) add(now time.Time, d *internalpb.Demand, learning bool) {
	if rate := float64(d.Quota.GetUnitsPerSecond()); rate != e.rate {
		*e = excess{rate: rate}
	}
	if e.drain(now); learning && d.Exceeds && !e.exceeds {
		e.level, e.exceeds = max(e.level, e.rate*burst.Seconds()), true
	}
	// Reports come late and in lumps, so a tenant within its quota can reach more than a burst.
	e.level = max(e.level+d.Spent, 0)
	e.exceeds = e.exceeds || e.level > e.rate*(burst+reportSpanMax).Seconds()
}

// rateLeft returns the rate that the nodes may divide.
func (e *excess) rateLeft() float64 {
	if !e.exceeds {
		return e.rate
	}
	return e.rate - min(max(e.level-e.rate*burst.Seconds(), 0)/repayTime.Seconds(), repayPartMax*e.rate)
}
