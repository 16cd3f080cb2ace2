package main

import (
	"context"
	"errors"
	"sync"
	"time"

	waiting "github.com/vipkv/vipkv/proto/wait"
)

const (
	benchRateMax = 1_000_000 // maximum of --rate, in operations per second
	// benchInFlightMax bounds the operations in progress with --rate. An operation that is due while this many are in
	// progress fails with errBenchBehind.
	benchInFlightMax = 10_000
)

var errBenchBehind = errors.New("the cluster is too slow for this rate: 10,000 operations are waiting")

// measureRate starts op at the given rate per second, for the duration d. The first tenth of d is a warm-up. Latency is
// measured from the time at which an operation was due, so it includes any delay in starting the operation.
func measureRate(ctx context.Context, op benchOp, rate float64, d time.Duration) (benchResult, error) {
	var mu sync.Mutex       // guards sum
	sum := newBenchCaller() // runs no operations; collects the results of all callers
	// idle has one element for each further operation that may start. A nil element becomes a caller on first use.
	idle := make(chan *benchCaller, benchInFlightMax)
	for range benchInFlightMax {
		idle <- nil
	}
	start := time.Now()
	var running sync.WaitGroup
	for i := 0; float64(i)/rate < d.Seconds(); i++ {
		offset := time.Duration(float64(i) / rate * float64(time.Second))
		due := start.Add(offset)
		if sleepUntil(ctx, due) != nil {
			break
		}
		running.Go(func() {
			err := errBenchBehind
			select {
			case caller := <-idle:
				if caller == nil {
					caller = newUntimedCaller()
				}
				err = op(ctx, caller)
				idle <- caller
			default:
			}
			mu.Lock()
			defer mu.Unlock()
			sum.begun++
			if err != nil {
				sum.recordFailure(err)
			} else if offset >= d/10 {
				_ = sum.latency.RecordValue(max(1, time.Since(due).Microseconds()))
			}
		})
	}
	running.Wait()
	if ctx.Err() != nil {
		return benchResult{}, errors.New("interrupted")
	}
	return summarize([]*benchCaller{sum}, (d - d/10).Seconds())
}

func sleepUntil(ctx context.Context, t time.Time) error {
	if d := time.Until(t); d > 0 {
		return waiting.Real{}.Sleep(ctx, d)
	}
	return ctx.Err()
}
