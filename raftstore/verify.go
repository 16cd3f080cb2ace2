package raftstore

import (
	"context"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// OnCheckpoint registers f to be called when a replica on this store has applied a checkpoint. A view that f takes
// shows the range as of that entry. f runs on the range's worker, so it must be quick.
func (s *Calls) OnCheckpoint(f func(replica.Checkpoint)) { s.onCheckpoint.Store(&f) }

func (s *Calls) announceCheckpoints(reached []replica.Checkpoint) {
	for _, c := range reached {
		if f := s.onCheckpoint.Load(); f != nil {
			(*f)(c)
		}
	}
}

// Checkpoint logs a checkpoint in a range that this store leads, and returns when this store has applied it. id must
// not be 0. The caller checks the gate version.Checks.
func (s *Calls) Checkpoint(ctx context.Context, rangeID proto.RangeID, id uint64) error {
	led, err := s.Begin(rangeID)
	if err != nil {
		return err
	}
	return s.Propose(ctx, rangeID, &internalpb.Command{EpochVersion: led.Descriptor.Epoch.Version, EvalTerm: led.Term,
		Kind: &internalpb.Command_Checkpoint{Checkpoint: id}})
}

// Quarantine calls replica.Core.Quarantine. The mark reaches the engine with the next batch of applies.
func (s *Calls) Quarantine(ctx context.Context, id proto.RangeID, replicaID proto.ReplicaID) error {
	return s.runOnCore(ctx, id, func(c *replica.Core) { c.Quarantine(id, replicaID) })
}

// FollowerProgress returns how much of the log each replica of a range has, or nil if this store does not lead it.
func (s *Calls) FollowerProgress(ctx context.Context, id proto.RangeID) ([]*internalpb.ReplicaProgress, error) {
	var progress []*internalpb.ReplicaProgress
	if err := s.runOnCore(ctx, id, func(c *replica.Core) { progress = c.Progress(id) }); err != nil {
		return nil, err
	}
	return progress, nil
}
