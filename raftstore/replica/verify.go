package replica

import (
	"errors"

	"go.etcd.io/raft/v3"

	"github.com/vipkv/vipkv/proto"
)

// This file has the core's part in the comparison of replicas (package kv/node/verify): checkpoints, at which all replicas
// show the same state, and the quarantine of a replica that differs.

// Checkpoint reports that the engine holds a range's state as of a checkpoint entry. No later entry of the range is
// applied before the driver has carried out the steps in the same Effects.
type Checkpoint struct {
	Range proto.RangeID
	ID    uint64 // Command.checkpoint
}

// errQuarantined refuses to make a range snapshot of a quarantined replica.
var errQuarantined = errors.New("the replica is quarantined")

// leaveCheckpoint resumes the applies when the batch that ends at a checkpoint is in the engine.
func (r *replica) leaveCheckpoint(id uint64) {
	r.c.eff.Checkpoints = append(r.c.eff.Checkpoints, Checkpoint{Range: r.id, ID: id})
	r.atCheckpoint = false
	r.runApplies()
}

// Quarantine stops a replica from serving, because its data differs from that of a majority. It answers no reads,
// evaluates no writes, sends no range snapshots, and hands its leadership over. It still votes and stores entries,
// because its log is not in doubt and the range may need it for a quorum. The mark is a part of the replica's state, so
// it passes to the right-hand side of a split, and ends only with the replica or when a range snapshot replaces its
// data. Quarantine does nothing if the core has no such replica, or is replacing or deleting its data.
func (c *Core) Quarantine(id proto.RangeID, replicaID proto.ReplicaID) {
	c.guard(func() {
		r := c.replicas[id]
		if r == nil || r.replicaID != replicaID || !r.initialised() || r.installing || r.tombstone != 0 {
			return
		}
		r.state.Quarantined, r.statusDirty = true, true
		r.failReads()
		r.flushApply(applyAck{r: r})
		c.markDirty(r)
	})
}

// leaveIfQuarantined makes a quarantined leader hand its leadership over. Such a replica may win an election, because
// it may have the longest log.
func (r *replica) leaveIfQuarantined() {
	if r.state.Quarantined && r.node.BasicStatus().LeadTransferee == raft.None {
		r.tryNextSuccessor(0)
	}
}
