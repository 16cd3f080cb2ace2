package replica

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file works on the replicas of a stopped store, for the recovery from a lost majority (package kv/operate/recovery). A
// store that it has changed must never meet its old cluster again.

// HasQuorum reports whether the replicas that ok selects are a quorum of the range.
func HasQuorum(d *internalpb.Descriptor, ok func(*internalpb.Replica) bool) bool {
	return quorum(d, ok)
}

// LogEnd returns the index and the term of the last entry in a replica's log.
func LogEnd(r storage.Reader, id proto.RangeID) (index, term uint64, err error) {
	truncated := &internalpb.TruncatedState{}
	if _, err := getProto(r, keys.Local(id, keys.KindTruncated), truncated); err != nil {
		return 0, 0, err
	}
	return lastIndex(r, id, truncated)
}

// CopyWithoutData adds to b all that a replay of a replica needs: its state, and the entries that it has not applied.
func CopyWithoutData(b *storage.Batch, r storage.Reader, id proto.RangeID) error {
	s, err := ReadState(r, id)
	if err != nil {
		return err
	}
	hard := &internalpb.HardState{}
	_, err = getProto(r, keys.Local(id, keys.KindHardState), hard)
	if err := errors.Join(err, setProto(b, keys.Local(id, keys.KindApplied), s),
		setProto(b, keys.Local(id, keys.KindHardState), hard),
		setProto(b, keys.Local(id, keys.KindTruncated),
			&internalpb.TruncatedState{Index: s.AppliedIndex, Term: s.AppliedTerm})); err != nil {
		return err
	}
	for index := s.AppliedIndex + 1; ; index++ {
		entry, err := r.Get(keys.LogEntry(id, index))
		if errors.Is(err, storage.ErrNotFound) {
			return nil
		} else if err != nil {
			return err
		}
		b.Set(keys.LogEntry(id, index), entry)
	}
}

// Replay applies the committed entries of all replicas in an engine. For the ranges in whole, all entries count as
// committed, as they would under a new leader with this log. No replica applies its own removal, so each keeps its data.
// cfg.Reader reads the engine, and commit and ingest write to it. survivors read all stores that are left, including this one.
func Replay(
	cfg Config, survivors []storage.Reader, whole map[proto.RangeID]bool, commit func(*storage.Batch) error, ingest func(Ingest) error,
) error {
	ids, err := Ranges(cfg.Reader)
	if err != nil {
		return err
	}
	cfg.Spans = NewSpanTable()
	c := NewCore(cfg)
	for _, id := range ids {
		var b storage.Batch
		member, err := setCommit(&b, cfg.Reader, survivors, id, whole[id])
		if err == nil && member {
			if err = commit(&b); err == nil {
				err = c.Load(id)
			}
		}
		if err != nil {
			return fmt.Errorf("replay range %d: %w", id, err)
		}
	}
	for {
		e := c.Ready()
		if e.Fatal != nil {
			return e.Fatal
		}
		steps := e.Log
		if e.Apply.Token != 0 {
			steps = append(steps, LogStep{Token: e.Apply.Token, Batch: e.Apply.Batch})
		}
		if len(steps)+len(e.Handoffs)+len(e.Ingests) == 0 {
			return nil
		}
		for i := range steps {
			if err := commit(&steps[i].Batch); err != nil {
				return err
			}
			c.Done(steps[i].Token)
		}
		for _, in := range e.Ingests {
			if err := ingest(in); err != nil {
				return err
			}
			c.Ingested(in)
		}
		for _, h := range e.Handoffs {
			h.Campaign = false
			c.Handoff(h)
		}
	}
}

// setCommit writes the commit index up to which Replay applies a replica's log. member is false for a replica that has
// applied its removal.
func setCommit(
	b *storage.Batch, r storage.Reader, survivors []storage.Reader, id proto.RangeID, whole bool,
) (member bool, err error) {
	s, err := ReadState(r, id)
	if err != nil || replicaByID(s.Desc, s.ReplicaId) == nil {
		return false, err
	}
	hard := &internalpb.HardState{}
	if _, err := getProto(r, keys.Local(id, keys.KindHardState), hard); err != nil {
		return false, err
	}
	if hard.ReplicaId != s.ReplicaId {
		hard = &internalpb.HardState{ReplicaId: s.ReplicaId}
	}
	last, decided := s.AppliedIndex, s.AppliedIndex // no attempt to merge that has begun up to the index decided is open
	if s.Merge.GetPhase() == preparing {
		decided = s.Merge.Attempt - 1
	}
	err = visitUnapplied(r, s, func(index uint64, cmd *internalpb.Command) (bool, error) {
		after := cmd.GetChangeReplicas().GetAfter()
		if !whole && index > hard.Commit || after != nil && replicaByID(after, s.ReplicaId) == nil {
			return false, nil
		}
		switch m := cmd.GetMerge(); {
		case m.GetMerge().GetAttempt() <= decided: // no step of a merge, or one that decides nothing
		case m.Step == internalpb.MergeCommand_COMMIT && index > hard.Commit:
			if frozen, err := staysFrozen(r, survivors, id, m.Merge); err != nil || !frozen {
				return false, err
			}
			decided = m.Merge.Attempt
		case m.Step == internalpb.MergeCommand_COMMIT, m.Step == internalpb.MergeCommand_ABORT:
			decided = m.Merge.Attempt
		}
		last = index
		return true, nil
	})
	hard.Commit = last
	return true, errors.Join(err, setProto(b, keys.Local(id, keys.KindHardState), hard))
}

// staysFrozen reports whether the store r has the right-hand range of a merge frozen, and no survivor knows of its thaw.
// If not, the attempt was aborted, and an entry that commits it is from a deposed leader.
func staysFrozen(r storage.Reader, survivors []storage.Reader, left proto.RangeID, m *internalpb.Merge) (bool, error) {
	key := keys.Local(proto.RangeID(m.GetRight().GetRangeId()), keys.KindApplied)
	own := &internalpb.RangeState{}
	if _, err := getProto(r, key, own); err != nil || !isFrozenFor(own, uint64(left), m.GetAttempt()) {
		return false, err
	}
	for _, survivor := range survivors {
		right := &internalpb.RangeState{}
		found, err := getProto(survivor, key, right)
		thawed := right.Desc.GetEpoch().GetVersion() > own.Desc.Epoch.Version
		if err == nil && found && !thawed {
			err = visitUnapplied(survivor, right, func(_ uint64, cmd *internalpb.Command) (bool, error) {
				step := cmd.GetMerge()
				thawed = step.GetStep() == internalpb.MergeCommand_THAW && step.LeftRangeId == uint64(left) &&
					step.Merge.GetAttempt() == m.Attempt
				return !thawed, nil
			})
		}
		if err != nil || thawed {
			return false, err
		}
	}
	return true, nil
}

// visitUnapplied calls f for the entries that a replica has not applied, until f returns false or an error.
func visitUnapplied(
	r storage.Reader, s *internalpb.RangeState, f func(index uint64, cmd *internalpb.Command) (bool, error),
) error {
	for index := s.AppliedIndex + 1; ; index++ {
		e, cc, cmd := &raftpb.Entry{}, &raftpb.ConfChangeV2{}, &internalpb.Command{}
		found, err := getProto(r, keys.LogEntry(proto.RangeID(s.Desc.RangeId), index), e)
		if err != nil || !found {
			return err
		}
		data := e.GetData()
		if e.GetType() == raftpb.EntryConfChangeV2 {
			err = gproto.Unmarshal(data, cc)
			data = cc.GetContext()
		}
		if err := errors.Join(err, gproto.Unmarshal(data, cmd)); err != nil {
			return fmt.Errorf("entry %d: %w", index, err)
		}
		if more, err := f(index, cmd); err != nil || !more {
			return err
		}
	}
}

// Refound is Bootstrap for a range whose data is in the store already. past says which of its versions still exist. The
// store must have no local record of the range. Nothing else of the old range is kept, so a merge in progress ends, and
// a frozen range serves again.
func Refound(b *storage.Batch, d *internalpb.Descriptor, bytes int64, past *internalpb.Past) error {
	return writeInitial(b, &internalpb.RangeState{
		Desc: d, ReplicaId: d.Replicas[0].ReplicaId, Bytes: bytes, Past: past, ApplyVersion: ApplyVersion})
}
