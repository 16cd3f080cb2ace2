package tso

import (
	"context"
	"errors"
	"testing"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

// In a shared call, a request for no timestamps would get the timestamp of the next request.
func TestBadCountNeverJoinsABatch(t *testing.T) {
	b, err := NewBatcher(DefaultBatcherConfig())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // a request that is queued returns at once, with the context's error
	for _, count := range []int{-1, 0, CountMax + 1} {
		var invalid *rpcerr.InvalidArgumentError
		if _, err := b.Timestamps(ctx, count); !errors.As(err, &invalid) {
			t.Errorf("count %d: %v", count, err)
		}
	}
}
