package admin

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/gateway"
	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// The export of release 0.7.0 reads with the calls of any program, and drops the fields that it does not know. But only an export
// asks for the eras, and it does so before its first row and after its last. So that is where a node stops an incomplete one.

// A check lists at most so many pages of so many streams.
const exportCheckPages, exportCheckPageStreams = 1000, 1000

// checkOldExport fails if the caller's tenant may have data of the gate version.Threads.
func (a *Account) checkOldExport(ctx context.Context) error {
	if !a.Admin.ClusterVersion.Open(version.Threads) {
		return nil
	}
	t := gateway.Principal(ctx).Tenant()
	if _, busy := a.checking.LoadOrStore(t, true); busy { // the call costs one unit, however many streams it lists
		return status.Error(codes.Unavailable, "another export of the tenant is being checked")
	}
	defer a.checking.Delete(t)
	req := &vipkvpb.ListRequest{Limit: exportCheckPageStreams}
	for range exportCheckPages {
		p, err := mvcc.NewListPlan(t, req)
		if err == nil {
			err = a.Admin.Router.Run(ctx, p, route.AllowAll)
		}
		if err != nil {
			return err
		}
		page := p.Response()
		if slices.ContainsFunc(page.Streams, func(s *vipkvpb.NamedHead) bool { return s.Head.GetNeedsThreads() }) {
			return status.Error(codes.FailedPrecondition,
				"the tenant has labels, quiet records or private states, which this program would leave out: use a newer vipkv")
		} else if !page.More {
			return nil
		}
		req.After = page.Streams[len(page.Streams)-1].Stream
	}
	return status.Error(codes.FailedPrecondition,
		"the tenant has too many streams to check whether this program would leave out labels: use a newer vipkv")
}
