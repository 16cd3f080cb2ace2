package verify

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
)

const (
	upkeepEvery = 10 * time.Second
	evictEvery  = time.Second // while the store has a quarantined replica
	pollPause   = 5 * time.Millisecond
	// votersMin is how many voters a range needs before one is evicted.
	votersMin = 3
)

// Quarantine implements internalpb.VerifierServer. The range may have split or merged since it was compared, and nobody
// knows which of its keys are wrong. So the replicas of other ranges in the span are quarantined too.
func (v *Verifier) Quarantine(ctx context.Context, req *internalpb.QuarantineRequest) (*internalpb.Empty, error) {
	defer wait.Signal(v.wakeEvictions)
	for {
		suspects, err := findSuspects(v.cfg.Engine, req)
		if err != nil {
			return nil, plain(err)
		}
		if len(suspects) == 0 {
			return &internalpb.Empty{}, rpcerr.Encode(v.cfg.Engine.Commit(&storage.Batch{}, true))
		}
		for _, s := range suspects {
			if err := v.cfg.Store.Quarantine(ctx, proto.RangeID(s.RangeId), proto.ReplicaID(s.ReplicaId)); err != nil {
				return nil, plain(err)
			}
		}
		if err := v.clock.Sleep(ctx, pollPause); err != nil {
			return nil, plain(err)
		}
	}
}

// findSuspects returns the replicas in the request's span whose quarantine is not in the engine yet. It reads one view
// of the engine, because the right-hand side of a split has no status for a while after its creation.
func findSuspects(e engine.Engine, req *internalpb.QuarantineRequest) (suspects []*internalpb.ReplicaRef, err error) {
	view := e.NewView()
	defer func() { err = errors.Join(err, view.Close()) }()
	ids, err := replica.Ranges(view)
	if err != nil {
		return nil, err
	}
	before := func(key, end []byte) bool { return len(end) == 0 || bytes.Compare(key, end) < 0 }
	for _, id := range ids {
		s, err := replica.ReadState(view, id)
		if err != nil {
			return nil, err
		}
		replaced := uint64(id) == req.Replica.GetRangeId() && s.ReplicaId != req.Replica.GetReplicaId()
		if !s.Quarantined && !replaced && before(s.Desc.Start, req.End) && before(req.Start, s.Desc.End) {
			suspects = append(suspects, &internalpb.ReplicaRef{RangeId: uint64(id), ReplicaId: s.ReplicaId})
		}
	}
	return suspects, nil
}

// runUpkeep asks for the eviction of this store's quarantined replicas, frees old pins and counts the alarms.
func (v *Verifier) runUpkeep(ctx context.Context) {
	for pause := evictEvery; v.pause(ctx, pause, v.wakeEvictions); {
		v.pins.expire()
		var marked []*replica.Status
		v.cfg.Store.Statuses(func(st *replica.Status) bool {
			if st.Quarantined {
				marked = append(marked, st)
			}
			return true
		})
		v.metrics.quarantined.Set(float64(len(marked)))
		pause = upkeepEvery
		for _, st := range marked {
			pause = evictEvery
			v.askForEviction(ctx, st)
		}
		v.countAlarms(ctx)
	}
}

func (v *Verifier) askForEviction(ctx context.Context, st *replica.Status) {
	leader, _ := v.cfg.Store.Leader(st.Range)
	if leader == 0 || leader == v.cfg.Self {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err := ask(ctx, v, leader, internalpb.VerifierClient.Evict, v.Evict,
		&internalpb.ReplicaRef{RangeId: uint64(st.Range), ReplicaId: uint64(st.Replica)})
	if err != nil {
		v.cfg.Logger.Info("a quarantined replica was not removed yet", "range", uint64(st.Range), "error", err)
	}
}

// Evict implements internalpb.VerifierServer. It demotes the replica and removes it. The placement driver may promote
// the replica again between these steps; then they are repeated.
func (v *Verifier) Evict(ctx context.Context, req *internalpb.ReplicaRef) (*internalpb.Empty, error) {
	for {
		done, err := v.evictStep(ctx, req)
		if done {
			return &internalpb.Empty{}, nil
		}
		var stale *rpcerr.StaleEpochError
		var busy *rpcerr.ThrottledError
		if errors.As(err, &stale) || errors.As(err, &busy) {
			err = v.clock.Sleep(ctx, pollPause)
		}
		if err != nil {
			return nil, plain(err)
		}
	}
}

// evictStep makes the next change of membership. done is true if the replica is no member.
func (v *Verifier) evictStep(ctx context.Context, req *internalpb.ReplicaRef) (done bool, err error) {
	id := proto.RangeID(req.RangeId)
	led, err := v.cfg.Store.Begin(id)
	if err != nil {
		return false, err
	}
	d := led.Descriptor
	i := slices.IndexFunc(d.Replicas, func(p *internalpb.Replica) bool { return p.ReplicaId == req.ReplicaId })
	step := &internalpb.ChangeReplicasStep{}
	switch {
	case i < 0:
		return true, nil
	case replica.InJoint(d):
		step.LeaveJoint = true
	case d.Replicas[i].Role == internalpb.ReplicaRole_LEARNER:
		step.RemoveLearnerReplica = req.ReplicaId
	default:
		if err := v.awaitOtherVoters(ctx, d, req.ReplicaId); err != nil {
			return false, err
		}
		step.EnterJoint = &internalpb.JointStep{RemoveReplicas: []uint64{req.ReplicaId}}
	}
	if _, err = v.cfg.Store.ChangeReplicas(ctx, id, d.Epoch, step); err == nil && step.RemoveLearnerReplica != 0 {
		v.cfg.Events.Emit(event.Event{Kind: event.Alarm, Range: id},
			"the quarantined replica on store %d was removed, so that a new one takes its place", d.Replicas[i].StoreId)
	}
	return false, err
}

// awaitOtherVoters proves that the range has a quorum without a voter (I3).
func (v *Verifier) awaitOtherVoters(ctx context.Context, d *internalpb.Descriptor, leaving uint64) error {
	id, voters := proto.RangeID(d.RangeId), replica.Voters(d)
	if voters < votersMin {
		return fmt.Errorf("range %d has only %d voters", id, voters)
	}
	if err := v.cfg.Store.Checkpoint(ctx, id, rand.Uint64()|1); err != nil {
		return err
	}
	led, err := v.cfg.Store.Begin(id)
	for err == nil {
		var progress []*internalpb.ReplicaProgress
		progress, err = v.cfg.Store.FollowerProgress(ctx, id)
		current := 0
		for _, p := range progress {
			if p.ReplicaId != leaving && p.Match >= led.Applied && slices.ContainsFunc(d.Replicas,
				func(r *internalpb.Replica) bool {
					return r.ReplicaId == p.ReplicaId && r.Role == internalpb.ReplicaRole_VOTER
				}) {
				current++
			}
		}
		if 2*current > voters-1 {
			return nil
		}
		err = errors.Join(err, v.clock.Sleep(ctx, 4*pollPause))
	}
	return fmt.Errorf("wait for the other voters of range %d: %w", id, err)
}
