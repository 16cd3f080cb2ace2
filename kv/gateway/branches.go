package gateway

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/kv/gateway/epochs"
	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/kv/gateway/watch"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/branch"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// This file keeps a call from taking a record for another one that had its number (package branch).

// allRead is the least number by which SDKs mark all records as read.
const allRead = 1<<53 - 1

// translated returns a service whose handlers see only stored epochs, and the dates of client ids in the cluster's time.
func translated(service grpc.ServiceDesc) *grpc.ServiceDesc {
	service.Methods = slices.Clone(service.Methods)
	for i, m := range service.Methods {
		service.Methods[i].Handler = func(server any, ctx context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			if d, ok := server.(dater); Principal(ctx).Branch() == (branch.Branch{}) && (!ok || !d.hasLead()) {
				return m.Handler(server, ctx, decode, nil)
			}
			return m.Handler(server, ctx, decode, translate)
		}
	}
	return &service
}

func translate(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	if s, ok := info.Server.(dater); ok && s.hasLead() {
		s.addLead(ctx, request)
	}
	b := Principal(ctx).Branch()
	if s, ok := info.Server.(doubter); ok && b != (branch.Branch{}) {
		epochs.Request(b, request, func(id *vipkvpb.RequestId) bool { return s.doubts(ctx, id) })
	}
	answer, err := handle(ctx, request)
	switch {
	case b.ID == 0:
		return answer, err
	case err != nil:
		return nil, epochs.Error(b, err)
	}
	return epochs.Answer(b, answer), nil
}

// doubter is a service whose requests name records.
type doubter interface {
	doubts(context.Context, *vipkvpb.RequestId) bool
}

func (g *Gateway) doubts(ctx context.Context, id *vipkvpb.RequestId) bool {
	p := Principal(ctx)
	return p.Branch().BeganMs != 0 && p.Branch().Doubts(id, p.Generation(), g.cfg.NowMs())
}

func (c *Conversations) doubts(ctx context.Context, id *vipkvpb.RequestId) bool {
	return c.Gateway.doubts(ctx, id)
}

// checkEpoch fails unless expected is empty, or the epoch in a stream's head.
func (g *Gateway) checkEpoch(stream, expected []byte, head *vipkvpb.HeadResponse) error {
	if len(expected) == 0 {
		return nil
	}
	if len(expected) != branch.EpochBytes {
		return rpcerr.Invalid("expect_epoch", "must be 16 bytes")
	}
	err := g.cfg.ClusterVersion.Require(version.Branches, "an epoch in this call") // older nodes would ignore it
	if err == nil && !bytes.Equal(expected, head.GetEpoch()) {
		err = conflict(stream, head, "expect_epoch is not the stream's epoch")
	}
	return err
}

func conflict(stream []byte, head *vipkvpb.HeadResponse, reason string) error {
	return &rpcerr.StreamConflictError{StreamConflict: &vipkvpb.StreamConflict{Stream: stream, LastSeq: head.GetLastSeq(),
		Epoch: head.GetEpoch(), Reason: reason}}
}

// recordRef is how a write names a record.
type recordRef struct {
	stream []byte
	seq    uint64 // 0: the stream itself
	epoch  []byte
	id     *vipkvpb.RequestId
	member string // if not empty, a stranger gets NotMember and learns nothing of the stream
}

// checkRef fails if a write may mean another record than the one that has its number. The check need not be atomic with the
// write: a call stays in its branch, and a stream that is made again meanwhile continues the numbers.
func (g *Gateway) checkRef(ctx context.Context, r recordRef) error {
	if len(r.epoch) > 0 {
		head, _, err := g.peek(ctx, r, 0)
		return cmp.Or(err, g.checkEpoch(r.stream, r.epoch, head))
	}
	if outdated, err := g.outdated(ctx, r.id); !outdated || r.seq == 0 {
		return err
	}
	head, found, err := g.peek(ctx, r, r.seq)
	appended := head.GetLastVersion() // a bound for a record that cannot be read
	if len(found) > 0 {
		appended = cmp.Or(found[0].AppendedVersion, found[0].Version)
	}
	if err == nil && (r.seq > head.LastSeq || appended >= Principal(ctx).Branch().At) {
		err = conflict(r.stream, nil, branch.Lost) // the caller may lack the right to read the head
	}
	return err
}

// outdated reports whether a call may be from an earlier branch. For an expired request id from before the branch, it returns the
// error by which a client corrects its clock instead.
func (g *Gateway) outdated(ctx context.Context, id *vipkvpb.RequestId) (bool, error) {
	if !g.doubts(ctx, id) {
		return false, nil
	}
	if b, now := Principal(ctx).Branch(), g.cfg.NowMs(); b.Follows(id) && now > b.BeganMs+reqid.WindowMillis {
		return false, reqid.ID(id.Id).Check(now)
	}
	return true, nil
}

// peek reads the head of r's stream, and record seq if the caller may see it.
func (g *Gateway) peek(ctx context.Context, r recordRef, seq uint64) (*vipkvpb.HeadResponse, []*vipkvpb.Record, error) {
	if r.member == "" {
		page, err := readPage(ctx, g, mvcc.NewReadPlan, &vipkvpb.ReadRequest{Stream: r.stream, BeforeSeq: seq + 1, Reverse: true, Limit: 1})
		return page.GetHead(), page.GetRecords(), err
	}
	page, err := readPage(ctx, g, mvcc.NewHistoryPlan,
		&vipkvpb.HistoryRequest{Stream: r.stream, User: r.member, BeforeSeq: seq + 1, Reverse: true, Limit: 1})
	return page.GetHead(), page.GetRecords(), err
}

// pagePlan is a plan that reads a page.
type pagePlan[Page any] interface {
	route.Plan
	Response() *Page
}

func readPage[Request, Page any, Plan pagePlan[Page]](
	ctx context.Context, g *Gateway, plan func(proto.TenantID, Request) (Plan, error), req Request,
) (*Page, error) {
	p, err := plan(Principal(ctx).Tenant(), req)
	if err == nil {
		err = g.run(ctx, p)
	}
	if err != nil {
		return nil, err
	}
	return p.Response(), nil
}

// checkCursorBranch refuses a consumer's Commit from an earlier branch, which could move its cursor past new records. An
// earlier attempt may have survived. Consumers of all releases load their cursor again after an unknown outcome.
func (g *Gateway) checkCursorBranch(ctx context.Context, req *vipkvpb.CommitRequest) error {
	if len(req.Cursor) == 0 && !req.SavesPosition {
		return nil
	}
	outdated, err := g.outdated(ctx, req.RequestId)
	if outdated {
		err = rpcerr.Ambiguous("the batch may have been read before a promotion, recovery or replacement; load the cursor again")
	}
	return err
}

// branchedAt returns ChangesResponse.branched_at for a token that the hub has accepted.
func branchedAt(b branch.Branch, token []byte) uint64 {
	began := max(proto.Timestamp(b.At), proto.MakeTimestamp(b.BeganMs, 0)) // the histories may have parted long before
	if b.At != 0 && watch.IssuedBefore(token, began) {
		return uint64(began)
	}
	return 0
}
