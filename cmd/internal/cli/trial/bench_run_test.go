package trial

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/zstd"

	waiting "github.com/vipkv/vipkv/proto/wait"
)

// Large values repeated the same 4 KiB of random bytes, so nodes compressed them and wrote far less than was measured.
func TestLargeBenchValuesDoNotCompress(t *testing.T) {
	encoder, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, size := range []int{4 << 10, 16 << 10, 1 << 20} {
		if n := len(encoder.EncodeAll(benchValue(size), nil)); n < size {
			t.Errorf("a value of %d bytes was compressed to %d", size, n)
		}
	}
}

// Four callers of an operation that takes two seconds cannot exceed two a second.
func TestBenchRateLeavesOutWorkOfTheWarmUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		op := func(ctx context.Context) error { return waiting.Real{}.Sleep(ctx, 2*time.Second) }
		if r, err := measureCallers(t.Context(), op, 4, 10*time.Second); err != nil || r.Rate > 2 || r.Operations != 16 || r.Served != 20 {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

// Failed operations are no progress of their caller.
func TestSlowestCaller(t *testing.T) {
	callers := []benchCaller{{600, 60}, {600, 5}, {600, 20}}
	if got := slowestCallerRatio(callers); got != 4 {
		t.Errorf("got %v", got)
	}
}
