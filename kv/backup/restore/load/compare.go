package load

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// equalWaitMax is how long a range may take to replace a replica that differs, or to get a majority that answers.
	equalWaitMax = 2 * time.Minute
	comparePause = time.Second
)

// compare returns nil once the replicas of all ranges with the span's rows were found equal. It passes the span's turn on when the
// comparison begins, so sending cannot get far ahead.
func (f *fill) compare(ctx context.Context, turn *claim) error {
	slot, err := f.share.Pool.comparisons.acquire(ctx, f.share.Rank, 1)
	if err != nil {
		return err
	}
	defer slot.release()
	turn.release()
	for key := f.span.lowest; len(key) > 0 && bytes.Compare(key, f.span.highest) <= 0; {
		if key, err = f.awaitEqual(ctx, key); err != nil {
			return fmt.Errorf("compare the replicas of loaded rows: %w", err)
		}
	}
	return nil
}

// awaitEqual compares the replicas of a key's range until they are equal, and returns the range's end.
func (f *fill) awaitEqual(ctx context.Context, key []byte) (end []byte, err error) {
	req := &vipkvpb.VerifyRangeRequest{Key: key, ForLoad: true}
	for began := time.Now(); ; {
		v, err := Patiently(ctx, f.began, func() (*vipkvpb.Verification, error) { return f.admin.VerifyRangeWith(ctx, req) })
		if err != nil || areEqual(v) {
			return v.GetEnd(), err
		}
		if v.Result == vipkvpb.VerificationResult_VERIFICATION_RESULT_UNDECIDED || time.Since(began) > equalWaitMax {
			return nil, fmt.Errorf("the result for range %d is %q, so the tenant does not serve; `vipkv range verify %[1]d` shows the replicas",
				v.RangeId, proto.Word(v.Result))
		}
		if err := (wait.Real{}).Sleep(ctx, comparePause); err != nil {
			return nil, err
		}
	}
}

// areEqual reports whether no replica differs. A dead node must not stop a load, so a majority of the voters suffices. The cluster
// repeats an incomplete comparison by itself.
func areEqual(v *vipkvpb.Verification) bool {
	if v.Result != vipkvpb.VerificationResult_VERIFICATION_RESULT_INCOMPLETE {
		return v.Result == vipkvpb.VerificationResult_VERIFICATION_RESULT_EQUAL
	}
	compared, missing := 0, 0
	for _, r := range v.Replicas {
		if r.Voter && len(r.Digest) > 0 {
			compared++
		} else if r.Voter {
			missing++
		}
	}
	return compared > missing
}
