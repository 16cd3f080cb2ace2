package raftstore

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/safepoint"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// mergePoll is the interval at which Merge checks whether its attempt is decided.
const mergePoll = 20 * time.Millisecond

// Merge merges a range that this store leads with its right-hand neighbour, and returns the merged range's descriptor.
// It fails with *rpcerr.ThrottledError if the attempt was aborted, or would be. An attempt that has begun continues under
// any leader, even if Merge returns an AmbiguousError. The caller must have checked the gate version.Merges.
func (s *Calls) Merge(ctx context.Context, id proto.RangeID, m replica.Merge) (*internalpb.Descriptor, error) {
	if s.SafePointsForbid(id, m) {
		return nil, rpcerr.Throttled(fmt.Sprintf("ranges %d and %d cannot merge yet: "+
			"one of them keeps history that the other has collected", id, m.Right.RangeId), time.Minute)
	}
	ctx, cancel := s.cfg.Wait.WithTimeout(ctx, changeTimeout)
	defer cancel()
	_, err := s.propose(ctx, id, func(c *replica.Core, proposal uint64) { c.ProposeMerge(id, proposal, m) })
	if err != nil {
		return nil, err
	}
	for {
		st, ok := s.Status(id)
		switch {
		case !ok || st.Descriptor == nil:
			return nil, rpcerr.Ambiguous("the range has left this store during the merge")
		case st.Descriptor.HasAbsorbed(m.Right.RangeId, m.Right.Start, m.Right.Epoch.Version):
			s.cfg.Logger.Info("ranges merged", slog.Uint64("range", uint64(id)), slog.Uint64("right", m.Right.RangeId))
			return st.Descriptor, nil
		case st.Merge.GetPhase() != internalpb.Merge_PREPARING:
			return nil, rpcerr.Throttled(fmt.Sprintf("the merge of ranges %d and %d was aborted: "+
				"a replica did not confirm in time, or a range has changed", id, m.Right.RangeId), time.Second)
		}
		if s.cfg.Wait.Sleep(ctx, mergePoll) != nil {
			return nil, rpcerr.Ambiguous("the call ended while the ranges were merging")
		}
	}
}

// SafePointsForbid predicts from this store's two replicas that COMMIT would abort. An attempt freezes the right-hand range
// before it finds that out, and the cause can last as long as a barrier. A wrong prediction is safe, since COMMIT checks again.
func (s *Calls) SafePointsForbid(id proto.RangeID, m replica.Merge) bool {
	left, hasLeft := s.Status(id)
	right, hasRight := s.Status(proto.RangeID(m.Right.GetRangeId()))
	if !hasLeft || !hasRight || left.Descriptor == nil || right.Descriptor == nil {
		return false
	}
	_, ok := safepoint.Merge(&internalpb.RangeState{Desc: left.Descriptor, Past: left.Past},
		&internalpb.Merge{Right: right.Descriptor, SafePointMax: uint64(m.SafePointMax), ByTenant: m.ByTenant}, right.Past)
	return !ok
}

// SetBorder records why a range that this store leads begins at its first key, and returns the new descriptor. The
// caller must have checked the gate version.Merges.
func (s *Calls) SetBorder(
	ctx context.Context, id proto.RangeID, epoch *internalpb.Epoch, b internalpb.Border,
) (*internalpb.Descriptor, error) {
	ctx, cancel := s.cfg.Wait.WithTimeout(ctx, changeTimeout)
	defer cancel()
	o, err := s.propose(ctx, id, func(c *replica.Core, proposal uint64) { c.ProposeBorder(id, proposal, epoch, b) })
	if err != nil {
		return nil, err
	}
	return o.Descriptors[0], nil
}

// NotifyMerged informs the replica of a range on this store that the range has merged into another. It is best effort,
// like NotifyRemoved.
func (s *Calls) NotifyMerged(id proto.RangeID) { s.NotifyRemoved(id, replica.Merged-1) }
