package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/proto/wait"
)

const (
	connections = 4   // clients of one system; the callers share them
	openCallers = 256 // operations in flight in an open loop
	openRate    = 1000
	warmUp      = 500 * time.Millisecond
	// hangsAfter is how long operations may take after the end of their window.
	hangsAfter = 30 * time.Second
)

// cell is one point of the comparison: a workload with a number of concurrent callers.
type cell struct {
	workload
	callers int // 0: an open loop, in which openRate operations are due each second
}

func (c cell) String() string {
	if c.callers == 0 {
		return fmt.Sprintf("%s, %d/s", c.name, openRate)
	}
	return fmt.Sprintf("%s, %d", c.name, c.callers)
}

// The phases of a window.
const (
	warming = iota
	measuring
	ending
)

// window is one measurement of one system.
type window struct {
	cell
	began time.Time
	phase atomic.Int32
	// begun counts the operations that an open loop has scheduled.
	begun atomic.Int64
}

// measure repeats the cell's operation on s for warmUp, and then for d. The figures cover only the time d. An operation
// that is still in flight at the end counts towards the latencies or failures, but not towards the rate.
func (c cell) measure(ctx context.Context, s *cluster, m meter, d time.Duration) (figures, error) {
	ctx, cancel := context.WithTimeout(ctx, warmUp+d+hangsAfter)
	defer cancel()
	pacing, stop := context.WithCancel(ctx)
	defer stop()
	w := &window{cell: c, began: time.Now()}
	callers := make([]*caller, c.callers)
	if c.callers == 0 {
		callers = make([]*caller, openCallers)
	}
	var running sync.WaitGroup
	for i := range callers {
		callers[i] = s.newCaller()
		running.Go(func() { w.repeat(ctx, pacing, callers[i]) })
	}
	_ = wait.Real{}.Sleep(ctx, warmUp) // an end of ctx is noticed below
	before, from := m.read(), time.Now()
	w.phase.Store(measuring)
	_ = wait.Real{}.Sleep(ctx, d)
	w.phase.Store(ending)
	took, used := time.Since(from), m.read().since(before)
	stop()
	running.Wait()
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("%s of %s: %w", c, s.name, err)
	}
	return summary(callers, took, used)
}

// repeat runs c's operations until the window ends. The operations use ctx, and the waits between them use the pacing
// context.
func (w *window) repeat(ctx, pacing context.Context, c *caller) {
	for w.phase.Load() != ending {
		begin := time.Now()
		if w.callers == 0 {
			// The latency of an operation that begins too late counts from the time at which it was due.
			begin = w.began.Add(time.Duration(w.begun.Add(1)) * time.Second / openRate)
			err := wait.Real{}.Sleep(pacing, time.Until(begin))
			if err != nil || w.phase.Load() == ending {
				return
			}
		}
		err := w.do(ctx, c)
		switch phase := w.phase.Load(); {
		case phase == warming:
		case err != nil:
			c.failed++
			c.lastErr = err
		default:
			c.latencies = append(c.latencies, time.Since(begin).Seconds()*1000)
			if phase == measuring {
				c.completed++
			}
		}
	}
}

// summary computes the figures of a window. It fails if no operation succeeded.
func summary(callers []*caller, took time.Duration, used usage) (figures, error) {
	var all []float64
	var completed, failed int
	var last error
	for _, c := range callers {
		all = append(all, c.latencies...)
		completed += c.completed
		failed += c.failed
		if c.lastErr != nil {
			last = c.lastErr
		}
	}
	if completed == 0 {
		return nil, errors.Join(errors.New("no operation succeeded within the window"), last)
	}
	slices.Sort(all)
	quantile := func(q float64) float64 { return all[int(q*float64(len(all)-1))] }
	each := 1 / float64(completed)
	return figures{
		rate: float64(completed) / took.Seconds(), failures: float64(failed),
		p50: quantile(.5), p90: quantile(.9), p99: quantile(.99), p999: quantile(.999),
		serverCPU: float64(used.servers.Microseconds()) * each,
		clientCPU: float64(used.client.Microseconds()) * each,
		deviceIO:  float64(used.written) * each, memory: float64(used.memory) / 1e6,
		others: (used.machine - used.all - used.client).Seconds() / took.Seconds(),
	}, nil
}
