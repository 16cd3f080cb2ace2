package replica

import (
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// A split copies no data. So at first, the right-hand side's data is on a quorum of stores only as a part of the
// left-hand side's replicas. This file holds the rules that keep these copies until the right-hand side is established:
// until it has committed an entry, which proves that a quorum of its own replicas has the data (I19).

// hasUnapplied reports whether this replica's log holds the split with the given index and term, and the replica has
// not applied it yet. A range snapshot from after the split would make such a replica skip it.
func (r *replica) hasUnapplied(index, term uint64) bool {
	if index <= r.state.AppliedIndex {
		return false
	}
	stored, err := r.log.Term(index)
	return err == nil && stored == term
}

// awaitsRightSide reports whether the last change of the descriptor was a split whose right-hand side is not known to
// be established. The descriptor must not change again meanwhile. A removed replica would delete its copy of the
// right-hand side, and a second split would replace RangeState.LastSplit, which hasUnapplied needs.
func (r *replica) awaitsRightSide() bool {
	right := r.state.LastSplit.GetRightRangeId()
	return right != 0 && right != r.established && !r.c.isEstablished(proto.RangeID(right))
}

// isEstablished reports whether this store's engine proves that the range has committed an entry: the store's replica
// has applied one, or a membership change has removed that replica. The range may belong to another core.
func (c *Core) isEstablished(id proto.RangeID) bool {
	state, tombstone := &internalpb.RangeState{}, &internalpb.Tombstone{}
	_, stateErr := getProto(c.cfg.Reader, keys.Local(id, keys.KindApplied), state)
	removed, err := getProto(c.cfg.Reader, keys.Local(id, keys.KindTombstone), tombstone)
	if err := errors.Join(stateErr, err); err != nil {
		c.fail(fmt.Errorf("read the state of range %d: %w", id, err))
		return false
	}
	return state.AppliedIndex > InitialIndex || removed
}

// askWhetherEstablished asks the other replicas whether their stores know the right-hand side to be established. This
// store may never find out by itself: if it has missed the split, the right-hand side may have moved away from it.
func (r *replica) askWhetherEstablished() {
	for _, p := range r.state.Desc.Replicas {
		if p.ReplicaId != uint64(r.replicaID) {
			r.sendTo(p.ReplicaId, p.StoreId).AskEstablished = r.state.LastSplit.RightRangeId
		}
	}
}
