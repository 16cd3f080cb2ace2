package main

import (
	"context"
	crand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const (
	benchFailuresMax = 100 // a caller that has never succeeded stops after this many errors
	benchLoaders     = 32  // number of batches that benchLoad commits concurrently
	benchLoadKeys    = 200 // maximum number of keys in a batch of benchLoad
)

// benchOp is the operation that a measurement repeats.
type benchOp func(ctx context.Context, c *benchCaller) error

// benchCaller holds the state and results of one caller, that is, one goroutine that repeats the operation. Only that
// goroutine uses it. All results except latency include the warm-up.
type benchCaller struct {
	rand     *rand.Rand
	source   *rand.ChaCha8           // the source behind rand; also generates values
	latency  *hdrhistogram.Histogram // microseconds
	begun    int64                   // operations started
	refused  int64                   // operations that failed with ThrottledError or TailFullError
	errors   int64                   // operations that failed with any other error
	shed     int64                   // of refused: those that were throttled and had no effect
	unknown  int64                   // of refused and errors: those that may have taken effect
	busy     time.Duration           // total time spent in operations
	firstErr error                   // the first error or refusal
}

func newBenchCaller() *benchCaller {
	c := newUntimedCaller()
	c.latency = hdrhistogram.New(1, time.Hour.Microseconds(), 3)
	return c
}

// newUntimedCaller returns a caller without a latency histogram.
func newUntimedCaller() *benchCaller {
	var seed [32]byte
	crand.Read(seed[:])
	source := rand.NewChaCha8(seed)
	return &benchCaller{rand: rand.New(source), source: source}
}

// value returns n random bytes, which nodes cannot compress.
func (c *benchCaller) value(n int) []byte {
	b := make([]byte, n)
	_, _ = c.source.Read(b) // never fails
	return b
}

// benchResult is one measurement. Latencies are in microseconds.
type benchResult struct {
	Callers    int     `json:"callers"` // 0 if the measurement used --rate
	Seconds    float64 `json:"seconds"`
	Operations int64   `json:"operations"` // successful operations after the warm-up
	Rate       float64 `json:"rate"`       // Operations per second
	P50        int64   `json:"p50_us"`
	P99        int64   `json:"p99_us"`
	P999       int64   `json:"p999_us"`
	Max        int64   `json:"max_us"`
	Slowest    float64 `json:"slowest_caller,omitempty"` // see slowestCallerRatio
	Begun      int64   `json:"begun"`                    // all operations, including the warm-up
	Refused    int64   `json:"refused"`
	Errors     int64   `json:"errors"`
	FirstError string  `json:"first_error,omitempty"`

	// Served, Shed and Unknown are disjoint parts of Begun. The rest has failed for other reasons.
	Served     int64 `json:"served"`
	Shed       int64 `json:"shed"`        // throttled, and without effect
	Unknown    int64 `json:"unknown"`     // may have taken effect
	NotStarted int64 `json:"not_started"` // the part of Shed that measureRate did not start
	// Goodput is the rate of operations that succeeded between the warm-up and the end of the duration. Unlike Rate, it
	// leaves out the backlog that is served afterwards. With waiting callers there is no backlog, and it equals Rate.
	Goodput float64 `json:"goodput"`
}

// measure repeats op with the given number of callers, for the duration d. The first tenth of d is a warm-up.
func measure(ctx context.Context, op benchOp, callers int, d time.Duration) (benchResult, error) {
	all := make([]*benchCaller, callers)
	start := time.Now()
	warmUpEnd, deadline := start.Add(d/10), start.Add(d)
	var running sync.WaitGroup
	for i := range all {
		c := newBenchCaller()
		all[i] = c
		running.Go(func() { c.loop(ctx, op, warmUpEnd, deadline) })
	}
	running.Wait()
	seconds := time.Since(warmUpEnd).Seconds()
	if err := ctx.Err(); err != nil {
		return benchResult{}, errors.New("interrupted")
	}
	slowest := slowestCallerRatio(all) // must come first: summarize modifies all[0]
	r, err := summarize(all, seconds)
	r.Callers, r.Slowest, r.Goodput = callers, slowest, r.Rate
	return r, err
}

// slowestCallerRatio computes each caller's time per successful operation, and returns the maximum divided by the
// median. It includes the warm-up, because a starved caller may start its only operation during the warm-up.
func slowestCallerRatio(all []*benchCaller) float64 {
	timePerOp := make([]float64, len(all))
	for i, c := range all {
		timePerOp[i] = float64(max(1, c.busy)) / float64(max(1, c.succeeded()))
	}
	slices.Sort(timePerOp)
	return timePerOp[len(timePerOp)-1] / timePerOp[(len(timePerOp)-1)/2]
}

// summarize adds up the results of all callers, accumulating them in all[0]. The parameter seconds is the duration of
// the measurement without the warm-up.
func summarize(all []*benchCaller, seconds float64) (benchResult, error) {
	sum := all[0]
	for _, c := range all[1:] {
		sum.latency.Merge(c.latency)
		sum.begun += c.begun
		sum.refused += c.refused
		sum.errors += c.errors
		sum.shed += c.shed
		sum.unknown += c.unknown
		if sum.firstErr == nil {
			sum.firstErr = c.firstErr
		}
	}
	n := sum.latency.TotalCount()
	if n == 0 && sum.firstErr != nil {
		return benchResult{}, fmt.Errorf("no operation succeeded: %w", sum.firstErr)
	}
	r := benchResult{
		Seconds: seconds, Operations: n, Rate: float64(n) / seconds,
		Begun: sum.begun, Refused: sum.refused, Errors: sum.errors,
		Served: sum.succeeded(), Shed: sum.shed, Unknown: sum.unknown,
		P50: sum.latency.ValueAtQuantile(50), P99: sum.latency.ValueAtQuantile(99),
		P999: sum.latency.ValueAtQuantile(99.9), Max: sum.latency.Max(),
	}
	if sum.firstErr != nil {
		r.FirstError = sum.firstErr.Error()
	}
	return r, nil
}

func (c *benchCaller) recordFailure(err error) {
	var throttled *rpcerr.ThrottledError
	var full *rpcerr.TailFullError
	if errors.As(err, &throttled) || errors.As(err, &full) {
		c.refused++
	} else {
		c.errors++
	}
	if _, unknown := errors.AsType[*rpcerr.AmbiguousError](err); unknown {
		c.unknown++ // even if the last attempt was throttled
	} else if throttled != nil {
		c.shed++
	}
	if c.firstErr == nil {
		c.firstErr = err
	}
}

// loop repeats op until the deadline. It records the latency of each successful operation that begins after the
// warm-up.
func (c *benchCaller) loop(ctx context.Context, op benchOp, warmUpEnd, deadline time.Time) {
	for ctx.Err() == nil {
		begin := time.Now()
		if !begin.Before(deadline) {
			return
		}
		err := op(ctx, c)
		c.begun++
		end := time.Now()
		c.busy += end.Sub(begin)
		if err != nil {
			c.recordFailure(err)
			if c.succeeded() == 0 && c.begun >= benchFailuresMax {
				return
			}
		} else if !begin.Before(warmUpEnd) {
			// This fails only for a latency above one hour, and the client times out long before.
			_ = c.latency.RecordValue(max(1, end.Sub(begin).Microseconds()))
		}
	}
}

func (c *benchCaller) succeeded() int64 { return c.begun - c.refused - c.errors }

// benchLoad writes all keys that benchGet reads, in batches.
func benchLoad(ctx context.Context, cl *client.Client, o benchOptions) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(benchLoaders)
	// Keep a batch within about 2 MiB, allowing 64 bytes for each key and its overhead.
	batchKeys := min(benchLoadKeys, max(1, (2<<20)/(o.valueSize+64)))
	for from := 0; from < o.keys && ctx.Err() == nil; from += batchKeys {
		to := min(from+batchKeys, o.keys)
		g.Go(func() error { return benchLoadBatch(ctx, cl, from, to, o.valueSize) })
	}
	return g.Wait()
}

func benchLoadBatch(ctx context.Context, cl *client.Client, from, to, valueSize int) error {
	c := newBenchCaller()
	var t client.Transaction
	for i := from; i < to; i++ {
		t.Mutations = append(t.Mutations, client.Mutation{Key: benchKey(i), Value: c.value(valueSize)})
	}
	_, err := cl.Commit(ctx, t)
	return err
}
