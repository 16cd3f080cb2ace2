package quota_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// With a short timeout_ms, a batch is answered before its appends are applied.
func TestRateHoldsAgainstBatchesThatGiveUpEarly(t *testing.T) {
	batch := &vipkvpb.BatchAppendRequest{TimeoutMs: 1,
		Appends: []*vipkvpb.AppendRequest{{Records: slices.Repeat([]*vipkvpb.Record{{}}, 10)}}}
	unknown := &vipkvpb.BatchAppendResponse{Outcomes: []*vipkvpb.AppendOutcome{
		{Error: &vipkvpb.ErrorDetail{Kind: &vipkvpb.ErrorDetail_Ambiguous{Ambiguous: &vipkvpb.Ambiguous{}}}}}}
	synctest.Test(t, func(t *testing.T) {
		c, records := start(t, &vipkvpb.Quota{UnitsPerSecond: 100}), 0
		for range 6000 {
			if c.call(0, 1, batch, unknown, codes.OK) == nil {
				records += 10
			}
			time.Sleep(10 * time.Millisecond)
		}
		near(t, "appends with an unknown outcome", float64(records)/60, 100)
	})
}

// Each deletion stores a marker, also for a key that does not exist.
func TestFullTenantCannotGrowByDeleting(t *testing.T) {
	const stored, keyBytes = 1 << 20, 4064
	del := &vipkvpb.CommitRequest{Mutations: []*vipkvpb.Mutation{{Key: make([]byte, keyBytes), Delete: true}}}
	synctest.Test(t, func(t *testing.T) {
		c, applied := start(t, &vipkvpb.Quota{StorageBytes: stored}), uint64(0)
		store := func(n uint64) {
			applied++
			c.driver.Report(1, &internalpb.UseReport{Ranges: []*internalpb.RangeBytes{
				{RangeId: 1, EpochVersion: 1, Applied: applied, Whole: true, Tenants: map[uint32]uint64{1: n}}}})
			time.Sleep(5 * time.Second)
		}
		// deleteAll deletes keys until a call is refused, and returns their bytes and the time to wait.
		deleteAll := func() (n int, pause time.Duration) {
			t.Helper()
			for ; n < 100*stored; n += keyBytes {
				if refusal, ok := errors.AsType[*rpcerr.ThrottledError](c.call(0, 1, del, nil, codes.OK)); ok {
					return n, rpcerr.PauseOf(refusal)
				}
			}
			t.Fatal("no deletion was refused")
			return 0, 0
		}
		store(stored)
		if err := c.put(0, 1); status.Code(err) != codes.FailedPrecondition {
			t.Fatalf("a put of a full tenant: %v", err)
		}
		if n, _ := deleteAll(); n < stored*99/100 || n > stored+keyBytes {
			t.Errorf("a full tenant deleted %d bytes of keys, want about %d", n, stored)
		}
		for _, request := range []any{&vipkvpb.GetRequest{}, &vipkvpb.DeleteRangeRequest{}} {
			if err := c.call(0, 1, request, nil, codes.OK); err != nil {
				t.Errorf("%T: %v", request, err)
			}
		}
		_, pause := deleteAll()
		time.Sleep(pause)
		if n, _ := deleteAll(); n != keyBytes {
			t.Errorf("after the pause of %v, it deleted %d bytes of keys, want one key", pause, n)
		}
		store(2 * stored)
		if n, _ := deleteAll(); n > 2*keyBytes {
			t.Errorf("its own markers have renewed its allowance: %d bytes", n)
		}
		store(0)
		store(stored)
		if n, _ := deleteAll(); n < stored*99/100 {
			t.Errorf("when it was full again, it deleted only %d bytes of keys", n)
		}
	})
}

// A DeleteStream stores a receipt if it finds no stream.
func TestFullTenantCannotGrowByDeletingStreams(t *testing.T) {
	const stored, nameBytes = 1 << 16, 1024
	del := &vipkvpb.DeleteStreamRequest{Stream: make([]byte, nameBytes)}
	synctest.Test(t, func(t *testing.T) {
		c := start(t, &vipkvpb.Quota{StorageBytes: stored})
		c.driver.Report(1, &internalpb.UseReport{Ranges: []*internalpb.RangeBytes{
			{RangeId: 1, EpochVersion: 1, Applied: 1, Whole: true, Tenants: map[uint32]uint64{1: stored}}}})
		time.Sleep(5 * time.Second)
		n := 0
		for n < 100*stored && c.call(0, 1, del, nil, codes.OK) == nil {
			n += nameBytes
		}
		if n < stored*9/10 || n > stored+nameBytes {
			t.Errorf("a full tenant deleted streams with %d bytes of names, want about %d", n, stored)
		}
	})
}
