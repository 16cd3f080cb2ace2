package coordinator

import (
	"context"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// This file has what differs in the transaction of a SetMembers (C8).

// SetMembers changes the members of a stream together with the index of conversations, if the conditions hold. The request
// must be valid and have a request id.
func (c *Coordinator) SetMembers(
	ctx context.Context, tenant proto.TenantID, req *vipkvpb.SetMembersRequest, conditions ...*vipkvpb.MemberCondition,
) (*vipkvpb.SetMembersResponse, error) {
	done, err := c.commit(ctx, tenant, mvcc.CommitOfMembers(req), &vipkvpb.SetMembersIfRequest{Change: req, Conditions: conditions})
	if err != nil {
		return nil, err
	}
	resp := &vipkvpb.SetMembersResponse{Version: done.Version, Duplicate: done.Duplicate}
	if req.Record != nil {
		resp.Seq = done.Appended[0].FirstSeq
	}
	return resp, nil
}

// inOneRange reports whether all keys of the transaction are known to lie in one range.
func (t *transaction) inOneRange(ctx context.Context) bool {
	parts, err := DivideByRange(ctx, t.c.cfg.Ranges, t.locks, func(key []byte) []byte { return key })
	return err == nil && len(parts) == 1
}

// prewriteHeadLast sends the last batch of a parallel attempt. The range of the primary key gets its part when all others have
// answered. If that part has the greatest keys, it may wait for other transactions. The ranges of other conversations come
// directly before it.
func (t *transaction) prewriteHeadLast(ctx context.Context, batch []int) error {
	key := func(i int) []byte { return t.locks[i] }
	parts, err := DivideByRange(ctx, t.c.cfg.Ranges, batch, key)
	if err != nil {
		return err
	}
	n := slices.IndexFunc(parts, func(part []int) bool { return slices.Contains(part, t.primaryAt) })
	var withoutHeads, withHeads []int
	for i, part := range parts {
		if i != n && slices.ContainsFunc(part, t.isConversation) {
			withHeads = append(withHeads, part...)
		} else if i != n {
			withoutHeads = append(withoutHeads, part...)
		}
	}
	for _, others := range [][]int{withoutHeads, withHeads} {
		if len(others) == 0 {
			continue
		}
		slices.Sort(others) // the first mutation must be the first of its prewrite, also if ranges have merged since
		if err := PerRangeParallel(ctx, t.c, others, key, func(part []int) error { return t.prewritePart(ctx, part, false) }); err != nil {
			return err
		}
	}
	waits := !t.oneRound && n == len(parts)-1
	return PerRange(ctx, t.c.cfg.Ranges, parts[n], key, func(part []int) error { return t.prewritePart(ctx, part, waits) })
}

// awaitEdits returns a commit timestamp that is at least written, and lies after the leases for edits that the restricted
// members hold. It waits for that time if necessary.
func (t *transaction) awaitEdits(ctx context.Context, written proto.Timestamp) (commit proto.Timestamp, err error) {
	for commit = written; err == nil && commit <= t.answers.editsUntil; {
		left := time.Duration(t.answers.editsUntil.Physical()-commit.Physical()+1) * time.Millisecond
		if err = t.c.cfg.Wait.Sleep(ctx, left); err == nil {
			commit, err = t.c.cfg.Oracle.Timestamps(ctx, 1)
		}
	}
	if expires := t.answers.expires; err != nil || expires != 0 && expires <= commit.Physical() {
		return 0, t.c.conflict()
	}
	return commit, nil
}
