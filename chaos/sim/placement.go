package sim

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// wantVoters is the number of voters that a range should have.
const wantVoters = 3

// deadAfter is the time after which the placement driver replaces the replicas of a store that sends no heartbeats.
const deadAfter = 6 * sec

// operator simulates an administrator. It splits and moves ranges when the nemesis asks, through the same calls as the
// placement driver.
type operator struct {
	c      *cluster
	r      *rand.Rand
	latest map[proto.RangeID]*internalpb.Descriptor // newest descriptor applied on any store
	merged map[proto.RangeID]bool                   // the ranges that have merged into others, and are not in latest
}

func newOperator(c *cluster) *operator {
	// The name "hand" seeds the random source. Changing it would change the run of every seed and saved plan.
	return &operator{c: c, r: c.k.rng("hand", 0), latest: map[proto.RangeID]*internalpb.Descriptor{},
		merged: map[proto.RangeID]bool{}}
}

// newer tells whether epoch a is later than epoch b of the same range.
func newer(a, b *internalpb.Epoch) bool { return a.Version+a.Conf > b.Version+b.Conf }

// observe is called with every descriptor that a store applies. It records the newest, and checks changes of replicas.
func (o *operator) observe(d *internalpb.Descriptor) {
	id := proto.RangeID(d.RangeId)
	prev := o.latest[id]
	o.c.clusterChecker.checkEpoch(prev, d)
	if o.merged[id] || prev != nil && !newer(d.Epoch, prev.Epoch) {
		return
	}
	o.latest[id] = d
	o.forgetMerged(d)
	if prev == nil || prev.Epoch.Conf == d.Epoch.Conf {
		return
	}
	o.c.count("changes of membership")
	o.c.clusterChecker.checkVoters(prev, d)
	has := map[internalpb.ReplicaRole]bool{}
	for _, r := range d.Replicas {
		has[r.Role] = true
	}
	if has[incoming] && has[outgoing] {
		o.c.count("moves")
	}
	o.c.k.logf("range %d c%d: %v", d.RangeId, d.Epoch.Conf, d.Replicas)
}

// reconfigure asks the leader's node to carry out one step of a membership change. It returns the new descriptor, or
// nil if the step failed.
func (o *operator) reconfigure(
	l leaderStatus, d *internalpb.Descriptor, step *internalpb.ChangeReplicasStep,
) *internalpb.Descriptor {
	ctx, cancel := l.store.front.proc.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	resp, err := l.store.front.member.Ranges().AdminRange(ctx, &internalpb.AdminRangeRequest{
		RangeId: uint64(l.Range), Epoch: d.Epoch, Step: &internalpb.AdminRangeRequest_Change{Change: step}})
	o.c.k.logf("range %d: %v: %v", l.Range, step, err)
	return resp.GetDesc()
}

// split starts to split l's range, or a random range if l leads the system range. It returns true if a split starts.
func (o *operator) split(l leaderStatus) bool {
	if l.Range == proto.SystemRange { // the system range is never split
		l = oneOf(o.r, o.c.leaders()...)
	}
	if l.Range == proto.SystemRange || len(o.latest) >= 1+o.c.o.RangesMax || !l.store.front.joined {
		return false
	}
	key := o.pickSplitKey(l, nil)
	if key != nil {
		o.splitAt(l, key)
	}
	return key != nil
}

// streamSplitRangesMax is the number of ranges above which splitWorkloadKeys no longer splits between streams.
const streamSplitRangesMax = 6

// splitWorkloadKeys splits a range at one of workload.SplitKeys or, if all of these keys are range boundaries already,
// between two streams.
func (o *operator) splitWorkloadKeys() {
	leaders := slices.DeleteFunc(o.c.leaders(),
		func(l leaderStatus) bool { return !l.store.front.joined })
	for _, border := range workload.SplitKeys("") {
		key := keys.Plain(simTenant+1, border)
		for _, l := range leaders {
			if d := l.Descriptor; keys.Within(key, d.Start, d.End) && !bytes.Equal(key, d.Start) {
				o.splitAt(l, key)
				return
			}
		}
	}
	if len(o.latest) > streamSplitRangesMax {
		return
	}
	for _, l := range leaders {
		if key := o.pickSplitKey(l, []byte{byte(keys.SpaceStreams)}); key != nil && o.r.IntN(2) == 0 {
			o.splitAt(l, key)
			return
		}
	}
}

func (o *operator) splitAt(l leaderStatus, key []byte) {
	f := l.store.front
	f.proc.Go(func() {
		ctx, cancel := f.proc.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		resp, err := f.member.Ranges().AdminRange(ctx, &internalpb.AdminRangeRequest{
			RangeId: uint64(l.Range), Epoch: l.Descriptor.Epoch,
			Step: &internalpb.AdminRangeRequest_Split{Split: &internalpb.SplitStep{Key: key}}})
		o.c.k.logf("split range %d at %q: %v %v", l.Range, key, resp.GetDesc().GetEpoch(), err)
	})
}

// splitCandidatesMax is the number of keys among which pickSplitKey chooses, at most.
const splitCandidatesMax = 3000

// pickSplitKey draws a split key, or returns nil if there is no candidate. The candidates are the range's keys whose
// routing form (keys.Routing) begins with prefix. The first such key is left out, so that the left half is not empty.
// Only the first splitCandidatesMax candidates are considered.
func (o *operator) pickSplitKey(l leaderStatus, prefix []byte) (key []byte) {
	n, first := 0, []byte(nil)
	for row := range l.store.rows(keys.DataSpan(l.Descriptor.Start, l.Descriptor.End)) {
		switch replicated, _ := parseData(row); {
		case n == splitCandidatesMax:
			return key
		case !bytes.HasPrefix(keys.Routing(replicated), prefix):
		case first == nil:
			first = bytes.Clone(replicated)
		case !bytes.Equal(first, replicated): // reservoir sampling
			if n++; o.r.IntN(n) == 0 {
				key = bytes.Clone(replicated)
			}
		}
	}
	return key
}

// move moves a replica, perhaps the leader, from the source store to another store. It takes the same steps as the
// placement driver. If a step fails, move gives up, and the driver repairs the range.
func (o *operator) move(l leaderStatus, source proto.StoreID) {
	free := slices.DeleteFunc(o.c.remaining(), func(s *store) bool {
		return !s.up || !s.front.joined || replicaOn(l.Descriptor, s.id) != nil
	})
	if len(free) == 0 || !l.store.front.joined {
		return
	}
	to := oneOf(o.r, free...).id
	// A corrupted store will be lost, and only a range with three voters can bear that (see whyCannotLose).
	if o.c.store(to).corrupted && countVoters(l.Descriptor.Replicas, incoming) < 3 {
		return
	}
	f := l.store.front
	f.proc.Go(func() {
		d := o.reconfigure(l, l.Descriptor, &internalpb.ChangeReplicasStep{AddLearnerStore: uint64(to)})
		learner, victim := replicaOn(d, to), replicaOn(d, source)
		if learner == nil || victim == nil {
			return
		}
		for range 40 { // the learner has 4 s to catch up
			_ = f.proc.Sleep(context.Background(), 100*time.Millisecond)
			if o.caughtUp(l, learner.ReplicaId) {
				d = o.reconfigure(l, d, &internalpb.ChangeReplicasStep{EnterJoint: &internalpb.JointStep{
					PromoteReplicas: []uint64{learner.ReplicaId}, RemoveReplicas: []uint64{victim.ReplicaId}}})
				break
			}
		}
		if d != nil && replica.InJoint(d) && o.r.IntN(2) == 0 { // otherwise the driver finishes the move
			o.reconfigure(l, d, &internalpb.ChangeReplicasStep{LeaveJoint: true})
		}
	})
}

func replicaOn(d *internalpb.Descriptor, id proto.StoreID) *internalpb.Replica {
	for _, r := range d.GetReplicas() {
		if r.StoreId == uint64(id) {
			return r
		}
	}
	return nil
}

// caughtUp tells whether the replica with this id is active, and at most 20 entries behind the commit index of the
// leader l.
func (o *operator) caughtUp(l leaderStatus, id uint64) bool {
	st := l.store.status[l.Range]
	if st == nil {
		return false
	}
	return slices.ContainsFunc(l.store.coreOf(l.Range).Progress(l.Range), func(p *internalpb.ReplicaProgress) bool {
		return p.ReplicaId == id && p.RecentlyActive && !p.InSnapshot &&
			p.Match > 0 && p.Match+20 >= st.Commit
	})
}
