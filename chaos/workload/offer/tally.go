package offer

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
)

// Tally counts the calls of a phase, after its time to settle.
type Tally struct {
	// Offered is the rate of the calls that began in that time, and Served that of the calls that succeeded in it, whenever
	// they began. Both are per second.
	Offered, Served float64
	// Of the calls that began in that time: all, those that got Throttled, the writes with an unknown outcome, and those
	// with another error.
	Calls, Shed, Unknown, Failed int
	// FirstError is that of the first call that counts as Failed.
	FirstError string
	// P50 and P99 are the times of those that succeeded, from when they were due.
	P50, P99 time.Duration
}

// group is the loud tenants, or the quiet ones.
type group struct {
	call   func(ctx context.Context, due time.Time) error
	served atomic.Int64 // in all phases, because a call may succeed in a later one
}

// play applies the loads of a phase. It returns when the phase and its waiting callers have ended, with t.Served set. The rest
// of t is set when backlog is done.
func (g *group) play(ctx context.Context, p Phase, callers int, rate float64, backlog *sync.WaitGroup, t *Tally) {
	op := func(ctx context.Context, c measure.Call) error {
		err := g.call(ctx, c.Due)
		if err == nil {
			g.served.Add(1)
		}
		return err
	}
	d, waiting := p.Duration-p.Settle, make(chan measure.Tally, 1)
	backlog.Go(func() {
		all := measure.Load{Rate: rate, Random: true, WarmUp: p.Settle}.Run(ctx, d, op)
		all.Add(<-waiting)
		t.Calls, t.Shed, t.Unknown, t.Failed = all.Calls, all.Shed, all.Unknown, all.Failed
		t.Offered, t.P50, t.P99 = float64(all.Calls)/d.Seconds(), all.Latency(0.5), all.Latency(0.99)
		if all.Failed > 0 {
			t.FirstError = all.Err.Error()
		}
	})
	waiting <- measure.Load{Callers: callers, WarmUp: p.Settle}.During(ctx, op, func() {
		before, began := g.served.Load(), time.Now()
		time.Sleep(d)
		t.Served = float64(g.served.Load()-before) / time.Since(began).Seconds()
	})
}
