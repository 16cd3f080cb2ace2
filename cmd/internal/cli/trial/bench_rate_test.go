package trial

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
	waiting "github.com/vipkv/vipkv/proto/wait"
)

func TestBenchRateCountsServedShedAndUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shed, unknown := rpcerr.Overloaded("busy", time.Second), rpcerr.Ambiguous("no answer")
		outcomes := []error{nil, shed, unknown, fmt.Errorf("%w: %w", unknown, shed), errors.New("broken")}
		var calls atomic.Int64
		op := func(context.Context) error { return outcomes[calls.Add(1)%5] }
		r, err := measureRate(t.Context(), op, 50, time.Second, benchInFlightMax)
		if err != nil || r.Begun != 50 || r.Served != 10 || r.Shed != 10 || r.Unknown != 20 || r.Refused != 20 || r.Errors != 20 {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

// The cluster serves 2,000 operations a second and is offered twice that. The excess waits for 10 s, so 20,000 operations
// are in flight at the end. A lower bound changes only where the excess is shed.
func TestBenchRateOffersTwiceTheCapacity(t *testing.T) {
	const capacity, duration = 2000, 10 * time.Second
	for _, bound := range []int{benchInFlightMax, 1000} {
		synctest.Test(t, func(t *testing.T) {
			turns := time.NewTicker(time.Second / capacity)
			defer turns.Stop()
			var inFlight atomic.Int64
			op := func(context.Context) error {
				defer inFlight.Add(-1)
				if n := inFlight.Add(1); n > int64(bound) {
					t.Errorf("%d operations are in flight", n)
				}
				select {
				case <-turns.C:
					return nil
				case <-time.After(10 * time.Second):
					return rpcerr.Overloaded("busy", time.Second)
				}
			}
			r, err := measureRate(t.Context(), op, 2*capacity, duration, bound)
			if err != nil || math.Abs(r.Goodput-capacity) > 1 || r.Served+r.Shed != 40_000 || r.Errors != 0 ||
				(r.NotStarted > 0) != (bound < benchInFlightMax) {
				t.Errorf("with at most %d in flight: %+v, %v", bound, r, err)
			}
		})
	}
}

func TestBenchGoodputLeavesOutTheBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		op := func(ctx context.Context) error { return waiting.Real{}.Sleep(ctx, 2*time.Second) }
		if r, err := measureRate(t.Context(), op, 100, time.Second, benchInFlightMax); err != nil || r.Goodput != 0 || r.Served != 100 {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

func TestBenchBoundsTheValuesInFlight(t *testing.T) {
	for size, want := range map[int]int{0: benchInFlightMax, 256: benchInFlightMax, 1 << 20: 1024} {
		if got := benchInFlight(size); got != want {
			t.Errorf("values of %d bytes: %d in flight, want %d", size, got, want)
		}
	}
}
