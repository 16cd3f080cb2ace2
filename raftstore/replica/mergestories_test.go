package replica

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/cryptotest"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// merge right=3 [safe-max=N]: begins an attempt. Each later tick takes it one step further.
func (c story) merge() {
	s := c.store()
	c.w.next++
	s.core(c.rangeID()).ProposeMerge(c.rangeID(), c.w.next, Merge{Epoch: c.epoch(),
		Right: s.status[proto.RangeID(c.num("right", 3))].Descriptor, SafePointMax: proto.Timestamp(c.num("safe-max", 0))})
	c.settle()
}

// merges prints the ranges in each running store's engine, with their parts in a merge.
func (c story) merges() {
	for _, store := range c.w.ids() {
		s := c.w.stores[store]
		if !s.up {
			continue
		}
		text := ""
		for id := proto.RangeID(2); id < 20; id++ {
			state, err := ReadState(s.engine, id)
			if errors.Is(err, storage.ErrNotFound) {
				if s.core(id).readTombstone(id).NextReplicaId == Merged {
					text += fmt.Sprintf("; %d has merged", id)
				}
				continue
			}
			s.must(err)
			d := state.Desc
			text += "; " + describe(&internalpb.Descriptor{RangeId: d.RangeId, Start: d.Start, End: d.End, Epoch: d.Epoch})
			if state.Merge != nil {
				text += " " + state.Merge.Phase.String()
			}
			if state.Freeze != nil {
				text += " FROZEN"
			}
		}
		c.w.printf("store %d%s", store, text)
	}
}

// power-loss: all stores lose their unsynced writes, and restart.
func (c story) powerLoss() {
	c.w.wire = nil
	for _, id := range c.w.ids() {
		c.w.stores[id].crash(0)
	}
	for _, id := range c.w.ids() {
		c.boot(c.w.stores[id])
	}
}

// One store, or all, lose power after each round of messages and writes in a merge. No write is lost, and all keys are
// served again.
func TestPowerLossInEachRoundOfMerge(t *testing.T) {
	const voter, learner = internalpb.ReplicaRole_VOTER, internalpb.ReplicaRole_LEARNER
	for _, roles := range [][]internalpb.ReplicaRole{{voter, voter, voter}, {voter, learner}, {learner, voter}, {voter}} {
		t.Run(fmt.Sprint(roles), func(t *testing.T) { losePowerInEachRound(t, roles) })
	}
}

func losePowerInEachRound(t *testing.T, roles []internalpb.ReplicaRole) {
	const roundsPerTick = 14
	outcomes := map[int]int{} // by the number of ranges in the end
	for round := range 5 * roundsPerTick {
		for _, victims := range [][]proto.StoreID{[]proto.StoreID{1, 2, 3}[:len(roles)], {proto.StoreID(1 + round%len(roles))}} {
			tr := twoRanges(t, uint64(round), roles)
			tr.next++
			tr.stores[1].core(2).ProposeMerge(2, tr.next, Merge{Epoch: tr.ranges[2].Epoch, Right: tr.ranges[3]})
			for i := range round {
				if i%roundsPerTick == roundsPerTick-1 {
					tr.tickAll()
				}
				tr.rounds(1)
			}
			for _, id := range victims {
				tr.stores[id].crash(0)
			}
			tr.stabilize()
			if roles[victims[0]-1] == internalpb.ReplicaRole_LEARNER && victims[0] == 2 { // the voter must decide the attempt alone
				thawed := func([]*put) error {
					right := tr.stores[1].core(3).replicas[3]
					if isPinned(tr.stores[1].core(2).replicas[2].stored) || right != nil && isPinned(right.stored) {
						return errors.New("the attempt is undecided, or a range is frozen")
					}
					return nil
				}
				if err := tr.tickUntil(thawed); err != nil {
					t.Fatalf("the learner is down from round %d on: %v", round, err)
				}
			}
			tr.restartAll()
			if err := errors.Join(tr.tickUntil(tr.recovered), tr.checkData()); err != nil {
				t.Fatalf("stores %v lose power after round %d: %v\n%s", victims, round, err, &tr.out)
			}
			outcomes[len(tr.ranges)]++
		}
	}
	if outcomes[1] == 0 || outcomes[2] == 0 {
		t.Errorf("%d attempts have merged and %d have not; want some of each", outcomes[1], outcomes[2])
	}
}

// twoRanges returns a store for each role, with the neighbours 2 and 3, which have data and are led by stores 1 and, if it votes, 2.
// If the first role is that of a learner, range 2 has the two roles swapped.
func twoRanges(t *testing.T, seed uint64, roles []internalpb.ReplicaRole) *trial {
	cryptotest.SetGlobalRandom(t, seed)
	tr := &trial{world: newWorld(), rand: rand.New(rand.NewPCG(seed, 0)), merges: true,
		ranges: map[proto.RangeID]*internalpb.Descriptor{}, putByID: map[uint64]*put{},
		mergedAway: map[proto.RangeID]bool{}}
	tr.onOutcome = tr.noteVerdict
	var replicas []*internalpb.Replica
	for i, role := range roles {
		id := uint64(i + 1)
		tr.addStore(proto.StoreID(id))
		replicas = append(replicas, &internalpb.Replica{StoreId: id, ReplicaId: id, Role: role})
	}
	bounds := []int{0, 500, positionsMax}
	for i, id := range []proto.RangeID{2, 3} {
		tr.ranges[id] = &internalpb.Descriptor{RangeId: uint64(id), Epoch: &internalpb.Epoch{Version: 1, Conf: 1},
			Start: positionKey(bounds[i]), End: positionKey(bounds[i+1]), Replicas: replicas, NextReplicaId: 4}
		if id == 2 && roles[0] == internalpb.ReplicaRole_LEARNER {
			tr.ranges[id].Replicas = []*internalpb.Replica{{StoreId: 1, ReplicaId: 1}, {StoreId: 2, ReplicaId: 2, Role: roles[0]}}
		}
		tr.err = errors.Join(tr.err, tr.bootstrap(tr.ranges[id]))
	}
	tr.restartAll()
	if err := tr.tickUntil(tr.recovered); err != nil {
		t.Fatal(err)
	}
	tr.leader(2).core(2).TransferLeader(2, 1)
	if len(roles) > 2 {
		tr.leader(3).core(3).TransferLeader(3, 2)
	}
	if err := tr.tickUntil(tr.recovered); err != nil {
		t.Fatal(err)
	}
	return tr
}
