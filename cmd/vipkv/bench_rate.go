package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
	waiting "github.com/vipkv/vipkv/proto/wait"
)

const (
	benchRateMax = 1_000_000 // maximum of --rate, in operations per second
	// benchInFlightMax bounds the operations in flight with --rate. It is as many as the client lets wait for one node,
	// and far more than it sends at once. So the cluster has all the work that it can take before the bound is reached.
	benchInFlightMax = 100_000
	// benchInFlightBytesMax bounds the values of those operations.
	benchInFlightBytesMax = 1 << 30
)

// benchInFlight returns the bound on operations in flight for values of the given size.
func benchInFlight(valueSize int) int {
	return min(benchInFlightMax, benchInFlightBytesMax/max(1, valueSize))
}

// measureRate starts op at the given rate per second, for the duration d. The first tenth of d is a warm-up. Latency is
// measured from the time at which an operation was due, so it includes any delay in starting the operation.
//
// An operation that is due while inFlightMax are in flight is not started. It counts as shed, like one that the client
// does not send because its queue is full.
func measureRate(ctx context.Context, op benchOp, rate float64, d time.Duration, inFlightMax int) (benchResult, error) {
	var mu sync.Mutex       // guards sum and inTime
	sum := newBenchCaller() // runs no operations; collects the results of all callers
	var inTime, notStarted int64
	start := time.Now()
	record := func(due time.Duration, err error) {
		now := time.Since(start)
		mu.Lock()
		defer mu.Unlock()
		if sum.begun++; err != nil {
			sum.recordFailure(err)
			return
		}
		if due >= d/10 {
			_ = sum.latency.RecordValue(max(1, (now - due).Microseconds()))
		}
		if now >= d/10 && now < d {
			inTime++
		}
	}
	// idle has one element for each further operation that may start. A nil element becomes a caller on first use.
	idle := make(chan *benchCaller, inFlightMax)
	for range inFlightMax {
		idle <- nil
	}
	behind := rpcerr.Overloaded("not started, because too many operations are waiting for the cluster", 0)
	var running sync.WaitGroup
	for i := 0; float64(i)/rate < d.Seconds(); i++ {
		due := time.Duration(float64(i) / rate * float64(time.Second))
		if sleepUntil(ctx, start.Add(due)) != nil {
			break
		}
		select {
		case caller := <-idle:
			running.Go(func() {
				if caller == nil {
					caller = newUntimedCaller()
				}
				record(due, op(ctx, caller))
				idle <- caller
			})
		default:
			notStarted++
			record(due, behind)
		}
	}
	running.Wait()
	if ctx.Err() != nil {
		return benchResult{}, errors.New("interrupted")
	}
	seconds := (d - d/10).Seconds()
	r, err := summarize([]*benchCaller{sum}, seconds)
	r.Goodput, r.NotStarted = float64(inTime)/seconds, notStarted
	return r, err
}

func sleepUntil(ctx context.Context, t time.Time) error {
	if d := time.Until(t); d > 0 {
		return waiting.Real{}.Sleep(ctx, d)
	}
	return ctx.Err()
}
