package client

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Admin provides the administrative operations. They need the cluster's admin credential.
type Admin struct{ c *Client }

// Admin returns the administrative operations. They use c's credential.
func (c *Client) Admin() *Admin {
	apart := *c
	apart.administers = true
	return &Admin{&apart}
}

// callAdmin carries out op by sending req to a method of the service Admin.
func callAdmin[Request, Answer any](
	ctx context.Context, a *Admin,
	method func(vipkvpb.AdminClient, context.Context, Request, ...grpc.CallOption) (Answer, error),
	req Request, op call,
) (res Answer, err error) {
	op.invoke = func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
		res, err = method(vipkvpb.NewAdminClient(conn), ctx, req, opts...)
		return err
	}
	err = a.c.do(ctx, op)
	return res, err
}

// CreateTenant makes a tenant and returns its first credential, which cannot be retrieved later. The name has 1 to 63
// of the characters a-z 0-9 . _ - and begins with a letter or digit. The call fails with the status code AlreadyExists
// if the name is taken, and with *rpcerr.AmbiguousError if the tenant may have been made. If GetTenant finds the tenant
// after an AmbiguousError, get a credential for it with CreateCredential.
func (a *Admin) CreateTenant(ctx context.Context, name string) (tenant *vipkvpb.Tenant, credential string, err error) {
	req := &vipkvpb.CreateTenantRequest{Name: name}
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.CreateTenant, req,
		call{name: "create tenant", writes: true, atMostOnce: true})
	return res.GetTenant(), res.GetCredential(), err
}

// GetTenant returns a tenant by name, or fails with the status code NotFound.
func (a *Admin) GetTenant(ctx context.Context, name string) (*vipkvpb.Tenant, error) {
	req := &vipkvpb.GetTenantRequest{Name: name}
	return callAdmin(ctx, a, vipkvpb.AdminClient.GetTenant, req, call{name: "get tenant"})
}

// ListNodes returns all nodes.
func (a *Admin) ListNodes(ctx context.Context) ([]*vipkvpb.Node, error) {
	req := &vipkvpb.ListNodesRequest{}
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.ListNodes, req, call{name: "list nodes"})
	return res.GetNodes(), err
}

// ListRanges returns one page of the ranges whose start keys are greater than the key `after`. limit is the page size;
// 0 means 1,000. The result `next` is the value of `after` for the following page, and is empty on the last page.
// The list is built from the nodes' heartbeats, so a split or a new leader appears only after the next one.
func (a *Admin) ListRanges(ctx context.Context, after []byte, limit int) (
	ranges []*vipkvpb.RangeInfo, next []byte, err error,
) {
	req := &vipkvpb.ListRangesRequest{After: after, Limit: uint32(max(limit, 0))}
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.ListRanges, req, call{name: "list ranges"})
	return res.GetRanges(), res.GetNext(), err
}

// Status returns the state of the cluster as one node sees it.
func (a *Admin) Status(ctx context.Context) (*vipkvpb.StatusResponse, error) {
	req := &vipkvpb.StatusRequest{}
	return callAdmin(ctx, a, vipkvpb.AdminClient.Status, req, call{name: "status"})
}

// TransferLeader moves a range's leadership to the range's voting replica on the given store (a node's disk). The
// placement driver, which balances the cluster, may move the leadership again at any time.
func (a *Admin) TransferLeader(ctx context.Context, rangeID, store uint64) error {
	req := &vipkvpb.TransferLeaderRequest{RangeId: rangeID, StoreId: store}
	_, err := callAdmin(ctx, a, vipkvpb.AdminClient.TransferLeader, req,
		call{name: "transfer leader", writes: true})
	return err
}

// SplitRange splits the range that holds key, and returns the key that was used. The key has the same format as the
// range bounds from ListRanges. If a stream may not be split at key, the end of the stream or of the range is used,
// whichever comes first. SplitRange fails with the status code FailedPrecondition if key is shorter than the id of a
// tenant or lies in the system range, and with *rpcerr.TooLargeError if key is longer than any key of a tenant can
// be. Calling it again is harmless.
func (a *Admin) SplitRange(ctx context.Context, key []byte) ([]byte, error) {
	req := &vipkvpb.SplitRangeRequest{Key: key}
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.SplitRange, req,
		call{name: "split range", writes: true})
	return res.GetKey(), err
}

// CreateJoinToken makes a token with which nodes can join the cluster until it expires. A lifetime of 0 means one hour.
// If node is not 0, only the existing node with that id can use the token, to join again after losing its private key.
func (a *Admin) CreateJoinToken(
	ctx context.Context, node uint64, lifetime time.Duration,
) (*vipkvpb.CreateJoinTokenResponse, error) {
	req := &vipkvpb.CreateJoinTokenRequest{NodeId: node, ValidMs: ceilMs(lifetime)}
	return callAdmin(ctx, a, vipkvpb.AdminClient.CreateJoinToken, req,
		call{name: "create a join token"})
}

// CorrectClock sets the cluster's time forward to the median of the nodes' wall clocks. The cluster's time never goes
// back: if it is ahead of the median, the response says by how much. The call fails with the status code
// FailedPrecondition if less than a majority of the nodes has reported its clock recently. Calling it again is
// harmless while the clocks are right. The calendar, by which tokens and credentials expire, is set to the median in both
// cases, so clocks that are behind make expired ones valid again.
func (a *Admin) CorrectClock(ctx context.Context) (*vipkvpb.CorrectClockResponse, error) {
	req := &vipkvpb.CorrectClockRequest{}
	return callAdmin(ctx, a, vipkvpb.AdminClient.CorrectClock, req,
		call{name: "correct the clock", writes: true})
}

// AdvanceClock sets the cluster's time forward to a moment, and leaves its calendar. The cluster then accepts the backups and
// exports of one whose time was ahead. This cannot be undone: keys that expire before that moment are gone.
func (a *Admin) AdvanceClock(ctx context.Context, to time.Time) (*vipkvpb.CorrectClockResponse, error) {
	req := &vipkvpb.CorrectClockRequest{AdvanceToMs: max(1, to.UnixMilli())}
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.CorrectClock, req, call{name: "advance the clock", writes: true})
	if err != nil {
		return nil, err
	}
	if res.ToMs < req.AdvanceToMs {
		return nil, errors.New("advance the clock: the cluster's release cannot do that; upgrade it first")
	}
	// A node cannot begin a restore until a heartbeat has told it the new time, which normally takes half a second.
	return res, a.c.opts.World.Wait.Sleep(ctx, 2*time.Second)
}

// RemoveNode removes a dead node from the cluster for good: its id is never reused, and the other nodes refuse it. It
// returns the address at which the other nodes last reached the node. It fails with the status code FailedPrecondition
// if the node is still running, or has replicas that have not been replaced yet. Calling it again is harmless.
func (a *Admin) RemoveNode(ctx context.Context, node uint64) (peerAddress string, err error) {
	req := &vipkvpb.RemoveNodeRequest{NodeId: node}
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.RemoveNode, req,
		call{name: "remove node", writes: true})
	return res.GetPeerAddress(), err
}

// DrainNode moves all range leaders away from a node. The node gets no new leaders or replicas until UndrainNode is
// called. ListNodes shows the progress. downFor is how long the node may be down before its replicas are replaced. If
// downFor is 0, the same limit applies as for other nodes.
func (a *Admin) DrainNode(ctx context.Context, node uint64, downFor time.Duration) error {
	return a.drain(ctx, &vipkvpb.DrainNodeRequest{NodeId: node, DownForMs: ceilMs(downFor)})
}

// UndrainNode reverses DrainNode. Leaders and replicas return to the node gradually.
func (a *Admin) UndrainNode(ctx context.Context, node uint64) error {
	return a.drain(ctx, &vipkvpb.DrainNodeRequest{NodeId: node, Undo: true})
}

func (a *Admin) drain(ctx context.Context, req *vipkvpb.DrainNodeRequest) error {
	_, err := callAdmin(ctx, a, vipkvpb.AdminClient.DrainNode, req,
		call{name: "drain node", writes: true})
	return err
}

// Profile returns a profile of a node's process, for go tool pprof. To choose the node, open the Client with only that
// node's endpoint. The parameter kind is cpu, heap, allocs or goroutine. A cpu profile runs for the given number of
// seconds (1 to 30), so Options.Timeout must be longer.
func (a *Admin) Profile(ctx context.Context, kind string, seconds int) ([]byte, error) {
	req := &vipkvpb.ProfileRequest{Kind: kind, Seconds: uint32(seconds)}
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.Profile, req, call{name: "profile"})
	return res.GetProfile(), err
}
