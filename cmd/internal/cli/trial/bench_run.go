package trial

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const (
	benchFailuresMax = 100       // a measurement without any success ends after this many errors for each caller
	benchLoaders     = 32        // number of batches that benchLoad commits concurrently
	benchLoadKeys    = 200       // maximum number of keys in a batch of benchLoad
	benchRateMax     = 1_000_000 // maximum of --rate, in operations per second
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

// benchOp is the operation that a measurement repeats.
type benchOp func(context.Context) error

// benchValue returns n random bytes, which nodes cannot compress.
func benchValue(n int) []byte {
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], rand.Uint64())
	b := make([]byte, n)
	_, _ = rand.NewChaCha8(seed).Read(b) // never fails
	return b
}

// BenchResult is one measurement. Latencies are in microseconds.
type BenchResult struct {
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

// benchCaller has the successes of a waiting caller, and its time in all operations.
type benchCaller struct {
	busy   time.Duration
	served int
}

// measureCallers repeats op with the given number of callers, for the duration d.
func measureCallers(ctx context.Context, op benchOp, callers int, d time.Duration) (BenchResult, error) {
	all, warmUpEnd := make([]benchCaller, callers), time.Now().Add(d/10)
	var operations atomic.Int64 // without those that began during the warm-up, because a part of their time is not measured
	r, err := measureLoad(ctx, measure.Load{Callers: callers}, d, func(ctx context.Context, c measure.Call) error {
		err := op(ctx)
		if all[c.Caller].busy += time.Since(c.Due); err == nil {
			if all[c.Caller].served++; !c.Due.Before(warmUpEnd) {
				operations.Add(1)
			}
		}
		return err
	})
	r.Operations, r.Seconds = operations.Load(), time.Since(warmUpEnd).Seconds() // until the last answer
	r.Rate = float64(r.Operations) / r.Seconds
	r.Callers, r.Slowest, r.Goodput = callers, slowestCallerRatio(all), r.Rate
	return r, err
}

// slowestCallerRatio computes each caller's time per successful operation, and returns the maximum divided by the
// median. It includes the warm-up, because a starved caller may start its only operation during the warm-up.
func slowestCallerRatio(all []benchCaller) float64 {
	rates := make([]float64, len(all))
	for i, c := range all {
		rates[i] = float64(max(1, c.served)) / float64(max(1, c.busy))
	}
	return measure.Quantile(rates, 0.5) / slices.Min(rates)
}

// measureRate starts op at the given rate per second, for the duration d. An operation that is due while inFlightMax are in
// flight is not started. It counts as shed, like one that the client does not send because its queue is full.
func measureRate(ctx context.Context, op benchOp, rate float64, d time.Duration, inFlightMax int) (BenchResult, error) {
	var notStarted atomic.Int64
	inFlight := make(chan struct{}, inFlightMax)
	behind := rpcerr.Overloaded("not started, because too many operations are waiting for the cluster", 0)
	r, err := measureLoad(ctx, measure.Load{Rate: rate}, d, func(ctx context.Context, _ measure.Call) error {
		select {
		case inFlight <- struct{}{}:
			defer func() { <-inFlight }()
			return op(ctx)
		default:
			notStarted.Add(1)
			return behind
		}
	})
	r.NotStarted = notStarted.Load()
	return r, err
}

// measureLoad applies a load for the duration d, whose first tenth is a warm-up.
func measureLoad(ctx context.Context, load measure.Load, d time.Duration, op measure.Op) (r BenchResult, _ error) {
	running, giveUp := context.WithCancel(ctx)
	defer giveUp()
	var mu sync.Mutex     // guards the next two, and r
	var all measure.Tally // including the warm-up
	var first error
	load.WarmUp = d / 10
	t := load.Run(running, d-load.WarmUp, func(ctx context.Context, c measure.Call) error {
		err := op(ctx, c)
		_, throttled := errors.AsType[*rpcerr.ThrottledError](err)
		_, full := errors.AsType[*rpcerr.TailFullError](err)
		mu.Lock()
		defer mu.Unlock()
		if first = cmp.Or(first, err); throttled || full {
			r.Refused++
		}
		if all.Record(0, err); all.Served == 0 && all.Calls == benchFailuresMax*load.Callers {
			giveUp()
		}
		return err
	})
	switch {
	case ctx.Err() != nil:
		return r, errors.New("interrupted")
	case first != nil && (t.Served == 0 || running.Err() != nil):
		return r, fmt.Errorf("no operation succeeded: %w", first)
	case first != nil:
		r.FirstError = first.Error()
	}
	r.Seconds, r.Operations, r.Rate, r.Goodput = t.Elapsed.Seconds(), int64(t.Served), float64(t.Served)/t.Elapsed.Seconds(), t.Rate()
	r.Begun, r.Served, r.Shed, r.Unknown = int64(all.Calls), int64(all.Served), int64(all.Shed), int64(all.Unknown)
	r.Errors = r.Begun - r.Served - r.Refused
	micros := func(q float64) int64 { return t.Latency(q).Microseconds() }
	r.P50, r.P99, r.P999, r.Max = micros(0.5), micros(0.99), micros(0.999), micros(1)
	return r, nil
}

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
	var t client.Transaction
	for i := from; i < to; i++ {
		t.Mutations = append(t.Mutations, client.Mutation{Key: benchKey(i), Value: benchValue(valueSize)})
	}
	_, err := cl.Commit(ctx, t)
	return err
}
