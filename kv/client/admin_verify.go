package client

import (
	"context"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// VerifyRange compares the replicas of the range that holds a key, which includes its tenant's prefix, as
// RangeInfo.Start does. A replica that differs from a majority is quarantined and replaced. To compare all ranges, begin
// with an empty key, and continue with the result's End until that is empty. Repeating the call is harmless.
func (a *Admin) VerifyRange(ctx context.Context, key []byte) (*vipkvpb.Verification, error) {
	return a.VerifyRangeWith(ctx, &vipkvpb.VerifyRangeRequest{Key: key})
}

// VerifyRangeWith is VerifyRange for a request.
func (a *Admin) VerifyRangeWith(ctx context.Context, req *vipkvpb.VerifyRangeRequest) (*vipkvpb.Verification, error) {
	return callAdmin(ctx, a, vipkvpb.AdminClient.VerifyRange, req, call{name: "verify range", extraTime: time.Minute})
}

// ConfirmRecovery resumes the tenants that a recovery, or a restore with credentials, has suspended. Revoke lost revocations
// again first. Repeating the call is harmless.
func (a *Admin) ConfirmRecovery(ctx context.Context) (*vipkvpb.ConfirmRecoveryResponse, error) {
	return callAdmin(ctx, a, vipkvpb.AdminClient.ConfirmRecovery, &vipkvpb.ConfirmRecoveryRequest{},
		call{name: "confirm the recovery", writes: true, extraTime: time.Minute})
}
