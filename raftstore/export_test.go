package raftstore

import (
	"context"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// Campaigner exports campaigner.
func (s *Calls) Campaigner(
	ctx context.Context, d *internalpb.Descriptor, right proto.RangeID,
) proto.ReplicaID {
	return s.campaigner(ctx, d, right)
}

// HeldBytes returns the bytes that Config.UnsyncedBytesMax limits.
func (s *Store) HeldBytes() int64 { return s.budget.usedBytes() }

// Block keeps the worker of a range busy until release is closed.
func (s *Store) Block(id proto.RangeID, release <-chan struct{}) {
	s.workerOf(id).post(func(*replica.Core) { <-release })
}

// Withdrawals returns how often this store has withdrawn its support.
func (s *Store) Withdrawals() uint64 { return s.liveness.withdrawals.Load() }

// Install exports install.
func (s *Store) Install(ctx context.Context, in *replica.Install) error {
	return s.install(ctx, in)
}
