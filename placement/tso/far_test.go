package tso

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
)

// remote is an oracle behind a network.
type remote struct {
	trip func(call int) time.Duration

	mu                    sync.Mutex
	issued                proto.Timestamp
	calls, inFlight, most int
}

func (r *remote) fetch(ctx context.Context, n uint32) (proto.Timestamp, error) {
	r.mu.Lock()
	first, trip := r.issued+1, r.trip(r.calls)
	r.issued, r.calls, r.inFlight, r.most = r.issued+proto.Timestamp(n), r.calls+1, r.inFlight+1, max(r.most, r.inFlight+1)
	r.mu.Unlock()
	select {
	case <-time.After(trip):
	case <-ctx.Done():
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.inFlight--
	return first, ctx.Err()
}

func (r *remote) newest() proto.Timestamp {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.issued
}

func TestOnlyAFarOracleGetsFurtherCalls(t *testing.T) {
	const ms, requests = time.Millisecond, 4000
	// first returns the trips of an oracle whose first calls take another time than the others.
	first := func(n int, before, after time.Duration) func(int) time.Duration {
		return func(call int) time.Duration { return map[bool]time.Duration{true: before, false: after}[call < n] }
	}
	for name, c := range map[string]struct {
		trip       func(int) time.Duration
		shortOfCPU bool
		callsMax   int
		meanMax    time.Duration // 0: any
	}{
		"zones":        {trip: first(0, 0, 2*ms), callsMax: 2},
		"mostly slow":  {trip: func(call int) time.Duration { return min(time.Duration(call%50), 1) * 30 * ms }, callsMax: 2},
		"short of CPU": {trip: first(0, 0, 40*ms), shortOfCPU: true, callsMax: 2},
		"regions":      {trip: first(0, 0, 40*ms), callsMax: 2 + farCallsMax, meanMax: 43 * ms},
		"turns slow":   {trip: first(50, 40*ms, time.Second), callsMax: 2 + farCallsMax},
		"is gone":      {trip: first(50, 40*ms, time.Hour), callsMax: 2 + farCallsMax},
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg, r := DefaultBatcherConfig(), &remote{trip: c.trip}
			cfg.ShortOfCPU = func() bool { return c.shortOfCPU }
			b, err := NewBatcher(cfg)
			if err != nil {
				t.Fatal(err)
			}
			stop := runIn(t.Context(), func(ctx context.Context) error { return b.Run(ctx, r.fetch) })
			var wg sync.WaitGroup
			var waited atomic.Int64
			for range requests {
				wg.Go(func() {
					before, began := r.newest(), time.Now()
					if ts, err := b.Timestamps(t.Context(), 1); err == nil && ts <= before {
						t.Errorf("%s: %d was issued before the request came", name, ts)
					}
					waited.Add(int64(time.Since(began)))
				})
				pass(ms)
			}
			wg.Wait()
			stop()
			mean := time.Duration(waited.Load() / requests)
			if r.most > c.callsMax || r.inFlight != 0 || c.meanMax != 0 && mean > c.meanMax {
				t.Errorf("%s: up to %d calls in flight, %d after the end; a request takes %v", name, r.most, r.inFlight, mean)
			}
			if b.NoteLocal(); b.Far() {
				t.Errorf("%s: the node's own oracle is far", name)
			}
		})
	}
}
