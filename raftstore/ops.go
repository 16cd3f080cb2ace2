package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// retryAfter is the time after which a caller may retry when a queue was full: about the duration of a few syncs.
const retryAfter = 20 * time.Millisecond

// newLeaderRetryAfter is about the time in which a new leader commits its first entry. Calls meet that state after each split.
const newLeaderRetryAfter = 5 * time.Millisecond

// changeTimeout bounds the wait for a change of a descriptor.
const changeTimeout = 10 * time.Second

// Begin returns the replica's status, whose descriptor and term the caller needs to evaluate a command on the range. It
// fails unless this store leads the range and has applied an entry of the current term. Before such an entry is
// applied, the engine may lack writes that earlier leaders have committed.
func (s *Calls) Begin(id proto.RangeID) (*replica.Status, error) {
	st, ok := s.Status(id)
	switch {
	case !ok || st.Descriptor == nil:
		return nil, notLeader(id, 0)
	case !st.Leads:
		return nil, notLeader(id, storeOf(st.Descriptor, st.Leader))
	case st.Frozen: // the caller looks the keys up again, until the range has merged or thawed
		return nil, &rpcerr.StaleEpochError{StaleEpoch: &vipkvpb.StaleEpoch{}}
	case st.AppliedTerm != st.Term:
		return nil, rpcerr.Throttled(fmt.Sprintf("range %d has a new leader", id), newLeaderRetryAfter)
	}
	return st, nil
}

// StateIn returns the range's state in a view. That state matches the data in the view, whereas the result of Begin may
// be older or newer. StateIn fails with *rpcerr.NotLeaderError if the view has no replica of the range, one
// that lacks a part of the range's keys (replica.HeldSpan), or one that is frozen for a merge.
func (s *Calls) StateIn(view storage.Reader, id proto.RangeID) (*internalpb.RangeState, error) {
	state, err := replica.ReadState(view, id)
	if errors.Is(err, storage.ErrNotFound) || len(state.GetHeldEnd()) > 0 || state.GetQuarantined() ||
		state.GetFreeze() != nil {
		return nil, notLeader(id, 0)
	}
	return state, err
}

func notLeader(id proto.RangeID, store proto.StoreID) error {
	return &rpcerr.NotLeaderError{NotLeader: &vipkvpb.NotLeader{RangeId: uint64(id), LeaderStore: uint64(store)}}
}

// storeOf returns the store of a replica, or 0 if d does not list the replica.
func storeOf(d *internalpb.Descriptor, id proto.ReplicaID) proto.StoreID {
	for _, p := range d.GetReplicas() {
		if p.ReplicaId == uint64(id) {
			return proto.StoreID(p.StoreId)
		}
	}
	return 0
}

// leaderStore returns the store of the given replica of a range, or 0 if that store is not known.
func (s *Calls) leaderStore(id proto.RangeID, leader proto.ReplicaID) proto.StoreID {
	if st, ok := s.Status(id); ok {
		return storeOf(st.Descriptor, leader)
	}
	return 0
}

// Confirm makes a read linearizable. It returns nil once two things are known: this store led the range in the given
// term at some moment after the call began, and it has applied all writes that were answered before the call. With a
// lease on the range, Confirm returns at once; otherwise it asks a quorum.
func (s *Calls) Confirm(ctx context.Context, id proto.RangeID, term uint64) error {
	if leased, ok := s.Lease(id); ok && leased == term {
		return nil
	}
	o, err := s.reads.call(ctx, s, id, func(c *replica.Core, read uint64) { c.Read(id, read) })
	switch {
	case errors.Is(err, ErrStopped):
		return notLeader(id, 0)
	case err != nil:
		return fmt.Errorf("read index of range %d: %w", id, err)
	case !o.OK || o.Term != term:
		return notLeader(id, s.leaderStore(id, o.Leader))
	}
	return nil
}

// Propose returns nil once the command is committed and this store has applied it. NotLeaderError, StaleEpochError and
// ThrottledError mean that the command has no effect. AmbiguousError means that it may have taken effect. The caller
// must not use cmd afterwards.
func (s *Calls) Propose(ctx context.Context, id proto.RangeID, cmd *internalpb.Command) error {
	if cmd.GetWrite().GetAsTable() && s.cfg.ProposeTable != nil {
		return s.cfg.ProposeTable(ctx, id, cmd)
	}
	return s.proposeEntry(ctx, id, cmd)
}

// proposeEntry is Propose for a command that enters the log as it is.
func (s *Calls) proposeEntry(ctx context.Context, id proto.RangeID, cmd *internalpb.Command) error {
	_, err := s.propose(ctx, id, func(c *replica.Core, proposal uint64) { c.Propose(id, proposal, cmd) })
	return err
}

// propose posts a proposal and waits until it is applied. If ctx ends or the store stops during the wait, it returns an
// AmbiguousError.
func (s *Calls) propose(ctx context.Context, id proto.RangeID,
	post func(*replica.Core, uint64)) (o replica.Outcome, err error) {
	o, err = s.proposals.call(ctx, s, id, post)
	return o, s.proposalError(id, o, err)
}

// proposalError returns the result of Propose for an outcome, or for the error of waiters.call.
func (s *Calls) proposalError(id proto.RangeID, o replica.Outcome, err error) error {
	_, full := errors.AsType[*rpcerr.ThrottledError](err)
	switch {
	case full:
		return err
	case errors.Is(err, errStoppedBefore):
		return notLeader(id, 0)
	case errors.Is(err, ErrStopped):
		return rpcerr.Ambiguous("the node stopped while the write was in the log")
	case err != nil:
		return rpcerr.Ambiguous("the call ended while the write was in the log")
	}
	switch o.Verdict {
	case replica.Applied:
		return nil
	case replica.NotLeader:
		return notLeader(id, s.leaderStore(id, o.Leader))
	case replica.StaleEpoch:
		return &rpcerr.StaleEpochError{StaleEpoch: &vipkvpb.StaleEpoch{}}
	case replica.QueueFull:
		s.cfg.OnQueueFull()
		return rpcerr.Throttled(o.Reason, retryAfter)
	case replica.Refused:
		return fmt.Errorf("range %d refused the command: %s", id, o.Reason)
	}
	return rpcerr.Ambiguous(o.Reason)
}

// ChangeReplicas carries out one step of a membership change and returns the new descriptor.
func (s *Calls) ChangeReplicas(ctx context.Context, id proto.RangeID, epoch *internalpb.Epoch,
	step *internalpb.ChangeReplicasStep) (*internalpb.Descriptor, error) {
	ctx, cancel := s.cfg.Wait.WithTimeout(ctx, changeTimeout)
	defer cancel()
	o, err := s.propose(ctx, id, func(c *replica.Core, proposal uint64) { c.ProposeChange(id, proposal, epoch, step) })
	if err != nil {
		return nil, err
	}
	return o.Descriptors[0], nil
}

// TransferLeader transfers the range's leadership to another replica and waits until this store no longer leads.
func (s *Calls) TransferLeader(ctx context.Context, id proto.RangeID, to proto.ReplicaID) error {
	if _, err := s.Begin(id); err != nil {
		return err
	}
	if !s.cfg.Offer(id, func(c *replica.Core) { c.TransferLeader(id, to) }) {
		return rpcerr.Throttled("the store is busy", retryAfter)
	}
	ctx, cancel := s.cfg.Wait.WithTimeout(ctx, s.cfg.TransferTimeout)
	defer cancel()
	for {
		if st, ok := s.Status(id); !ok || !st.Leads || st.Replica == to {
			return nil
		}
		if err := s.cfg.Wait.Sleep(ctx, s.cfg.TransferTimeout/transferPolls); err != nil {
			return fmt.Errorf("transfer range %d to replica %d: %w", id, to, err)
		}
	}
}

// transferPolls is the number of times that TransferLeader checks the status within its timeout.
const transferPolls = 80

// runOnCore runs f on the goroutine of the core that owns the range, and waits for f to return.
func (s *Calls) runOnCore(ctx context.Context, id proto.RangeID, f func(*replica.Core)) error {
	_, err := s.coreRuns.call(ctx, s, id, func(c *replica.Core, call uint64) {
		f(c)
		s.coreRuns.answer(call, struct{}{})
	})
	return err
}

// Report returns the part of a heartbeat to the placement driver that describes this store's replicas, in the order of
// range ids. Replicas that have had no leader for at least orphanTicks are listed as orphans: they may have been
// removed from their ranges without learning of it. With changesOnly, Report leaves out the replicas that have been
// asleep (idle) ever since its previous call. After an error, the next call must not set changesOnly, because changes
// may have been lost.
func (s *Calls) Report(
	ctx context.Context, orphanTicks int, changesOnly bool,
) (*internalpb.HeartbeatRequest, error) {
	r := &internalpb.HeartbeatRequest{
		ChangesOnly: changesOnly, Replicas: uint32(s.replicaCount.Load())}
	describe := func(c *replica.Core) {
		for id := range c.Changed(!changesOnly) {
			st, ok := s.Status(id)
			if p := c.Progress(id); ok && p != nil {
				r.Led = append(r.Led, &internalpb.RangeHeartbeat{
					Desc: st.Descriptor, Term: st.Term, Applied: st.Applied, Bytes: s.sizeOf(st), Progress: p,
					Merging: st.Merge != nil || st.Frozen})
			} else if changesOnly {
				r.NotLed = append(r.NotLed, uint64(id))
			}
			if ok && st.LeaderlessTicks >= orphanTicks {
				r.Orphans = append(r.Orphans, &internalpb.OrphanReplica{
					RangeId: uint64(id), ReplicaId: uint64(st.Replica), Start: st.Start, Version: st.Version})
			}
		}
	}
	for core := range s.cfg.Workers { // the range ids 0 to Workers-1 select each core once
		if err := s.runOnCore(ctx, proto.RangeID(core), describe); err != nil {
			return nil, fmt.Errorf("describe the ranges of store %d: %w", s.cfg.Store, err)
		}
	}
	slices.Sort(r.NotLed)
	slices.SortFunc(r.Led, func(a, b *internalpb.RangeHeartbeat) int {
		return cmp.Compare(a.Desc.RangeId, b.Desc.RangeId)
	})
	slices.SortFunc(r.Orphans, func(a, b *internalpb.OrphanReplica) int {
		return cmp.Compare(a.RangeId, b.RangeId)
	})
	return r, nil
}

// NotifyRemoved informs a replica on this store that it was removed from the range, so that it deletes its data. It is
// best effort: the notification is dropped if the core's queue is full.
func (s *Calls) NotifyRemoved(id proto.RangeID, rep proto.ReplicaID) {
	s.cfg.Offer(id, func(c *replica.Core) {
		c.Message(&internalpb.RaftMessage{RangeId: uint64(id), ToStore: uint64(s.cfg.Store), ToReplica: uint64(rep),
			Gone: &internalpb.Gone{NextReplicaId: uint64(rep) + 1}})
	})
}

// AnnounceCommit lets the range's followers apply what this leader has applied, without waiting for a tick. It
// is best effort.
func (s *Calls) AnnounceCommit(id proto.RangeID) {
	s.cfg.Offer(id, func(c *replica.Core) { c.AnnounceCommit(id) })
}

// Campaign makes this store's replica of the range start an election at once.
func (s *Calls) Campaign(id proto.RangeID) {
	s.cfg.Offer(id, func(c *replica.Core) { c.Campaign(id) })
}
