package measure

import (
	"context"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto/wait"
)

// Load says when calls begin. The zero Load makes none.
type Load struct {
	// Callers each wait for their answer, and then for Pause.
	Callers int
	Pause   time.Duration
	// Rate, if not 0, is the number of calls that are due each second. Without Callers, they begin whether or not answers come.
	Rate float64
	// Random makes these calls due at random times, like those of independent users.
	Random bool
	// WarmUp precedes the measured time. Its calls do not count, unless they keep one of the Callers waiting beyond it.
	WarmUp time.Duration
}

// Call describes one call of an Op.
type Call struct {
	Caller int       // below Load.Callers, if there are any
	N      int       // the number of earlier calls
	Due    time.Time // the latency counts from here, even if the call begins later
}

// Op is the operation that a Load repeats.
type Op func(context.Context, Call) error

// Run applies the load for the warm-up and then for d, or until ctx ends. It waits for the calls in flight.
func (l Load) Run(ctx context.Context, d time.Duration, op Op) Tally {
	return l.apply(ctx, l.WarmUp+d, op, func() { sleep(ctx, d) })
}

// During is like Run, but calls work after the warm-up, and measures until it returns.
func (l Load) During(ctx context.Context, op Op, work func()) Tally {
	return l.apply(ctx, math.MaxInt64, op, work)
}

// run is a Load at work. Its times count from began.
type run struct {
	Load
	began time.Time

	mu    sync.Mutex
	end   time.Duration
	calls int
	gaps  float64 // until the last call that was due, in units of 1/Rate
	tally Tally
}

func (l Load) apply(ctx context.Context, end time.Duration, op Op, work func()) (t Tally) {
	r := &run{Load: l, began: time.Now(), end: end}
	pacing, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	for caller := range l.Callers {
		running.Go(func() {
			for c, ok := r.next(pacing); ok && pacing.Err() == nil; c, ok = r.next(pacing) {
				c.Caller = caller
				r.record(c, op(ctx, c))
				sleep(pacing, l.Pause)
			}
		})
	}
	if l.Callers == 0 && l.Rate > 0 {
		running.Go(func() {
			for c, ok := r.next(pacing); ok && ctx.Err() == nil; c, ok = r.next(pacing) {
				running.Go(func() { r.record(c, op(ctx, c)) })
			}
		})
	}
	defer func() { // work may end a test
		r.mu.Lock()
		r.end = min(r.end, time.Since(r.began))
		r.tally.Elapsed = max(0, r.end-l.WarmUp)
		r.mu.Unlock()
		stop()
		running.Wait()
		t = r.tally
	}()
	sleep(ctx, l.WarmUp-time.Since(r.began))
	work()
	return
}

// next waits until a call is due. It returns false if the load ends before.
func (r *run) next(pacing context.Context) (Call, bool) {
	r.mu.Lock()
	due := float64(time.Since(r.began)) // a tiny rate would overflow a Duration
	if r.Rate > 0 {
		if r.Random {
			r.gaps += rand.ExpFloat64()
		} else {
			r.gaps = float64(r.calls)
		}
		due = r.gaps * float64(time.Second) / r.Rate
	}
	c, ok := Call{N: r.calls, Due: r.began.Add(time.Duration(due))}, due < float64(r.end)
	r.calls++
	r.mu.Unlock()
	if ok {
		sleep(pacing, time.Until(c.Due))
	}
	return c, ok && time.Until(c.Due) <= 0
}

func (r *run) record(c Call, err error) {
	now, due := time.Since(r.began), c.Due.Sub(r.began)
	r.mu.Lock()
	defer r.mu.Unlock()
	counts := due >= r.WarmUp
	if err == nil && (counts || now > r.WarmUp) && now <= r.end {
		r.tally.Completed++
	}
	if counts || r.Callers > 0 && now > r.WarmUp {
		r.tally.Record(now-due, err)
	}
}

func sleep(ctx context.Context, d time.Duration) {
	if d > 0 {
		_ = wait.Real{}.Sleep(ctx, d) // the callers look at ctx
	}
}
