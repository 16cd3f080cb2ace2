package main

import (
	"context"
	"errors"
	"sync"
	"time"

	waiting "github.com/vipkv/vipkv/proto/wait"
)

const (
	benchRateMax = 1_000_000
	// benchInFlightMax bounds the operations in progress with --rate. An operation that is due while this many are in
	// progress fails with errBenchBehind.
	benchInFlightMax = 10_000
)

var errBenchBehind = errors.New("the cluster is too slow for this rate: 10,000 operations are waiting")

// measureRate starts op at the given rate per second for d. A latency counts from the time at which the operation was
// due, so it includes any delay of its start.
func measureRate(ctx context.Context, op benchOp, rate float64, d time.Duration) (benchResult, error) {
	var mu sync.Mutex // guards sum
	sum := newBenchCaller()
	workers := make(chan *benchCaller, benchInFlightMax) // idle callers; nil: not created yet
	for range benchInFlightMax {
		workers <- nil
	}
	start := time.Now()
	var running sync.WaitGroup
	for i := 0; ctx.Err() == nil; i++ {
		offset := time.Duration(float64(i) / rate * float64(time.Second))
		due := start.Add(offset)
		if offset >= d || sleepUntil(ctx, due) != nil {
			break
		}
		running.Go(func() {
			err := errBenchBehind
			select {
			case w := <-workers:
				if w == nil {
					w = newUntimedCaller()
				}
				err = op(ctx, w)
				workers <- w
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
