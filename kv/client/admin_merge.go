package client

import (
	"context"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// MergeRange asks for the merge of a range with its right-hand neighbour, and returns at once. In the first call, pass
// 0 as right. Then repeat the call with the RightRangeId of the response, until Merged is true. The cluster forgets the
// request ten seconds after the last call.
//
// The call fails with the status code NotFound if there is no such range, and with FailedPrecondition if the two ranges
// must stay apart.
func (a *Admin) MergeRange(ctx context.Context, id, right uint64) (*vipkvpb.MergeRangeResponse, error) {
	req := &vipkvpb.MergeRangeRequest{RangeId: id, RightRangeId: right}
	return callAdmin(ctx, a, vipkvpb.AdminClient.MergeRange, req, call{name: "merge ranges"})
}
