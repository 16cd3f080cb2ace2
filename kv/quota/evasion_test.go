package quota_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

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
