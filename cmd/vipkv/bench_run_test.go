package main

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
)

// Large values repeated the same 4 KiB of random bytes, so nodes compressed them and wrote far less than was measured.
func TestLargeBenchValuesDoNotCompress(t *testing.T) {
	encoder, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, size := range []int{4 << 10, 16 << 10, 1 << 20} {
		if n := len(encoder.EncodeAll(newUntimedCaller().value(size), nil)); n < size {
			t.Errorf("a value of %d bytes was compressed to %d", size, n)
		}
	}
}

func TestTinyRateDoesNotFloodTheCluster(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var calls atomic.Int64
	op := func(context.Context, *benchCaller) error {
		if calls.Add(1) > 1 {
			cancel()
		}
		return nil
	}
	if _, err := measureRate(ctx, op, 1e-12, time.Second, benchInFlightMax); err != nil {
		t.Errorf("%v after %d operations", err, calls.Load())
	}
}
