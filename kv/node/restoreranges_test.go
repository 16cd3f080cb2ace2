package node

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// The copies of all nodes were refused if only one of the nodes had applied a split.
func TestRestoreRefusesCopiesAfterSplit(t *testing.T) {
	state := func(id, version uint64, start, end string) *internalpb.RangeState {
		d := &internalpb.Descriptor{RangeId: id, Start: []byte(start), End: []byte(end),
			Epoch:    &internalpb.Epoch{Version: version},
			Replicas: []*internalpb.Replica{{StoreId: 1}, {StoreId: 2}, {StoreId: 3}}}
		return &internalpb.RangeState{Desc: d, AppliedIndex: 10 + version}
	}
	left, right, whole := state(2, 2, "", "m"), state(3, 2, "m", ""), state(2, 1, "", "")
	for _, second := range []*internalpb.RangeState{whole, left} {
		if err := checkCopies(copyWith(t, 1, left, right), copyWith(t, 2, second)); err != nil {
			t.Errorf("store 2 has %v: %v", second.Desc, err)
		}
	}
	if checkCopies(copyWith(t, 1, left, right)) == nil {
		t.Error("one copy of three was accepted")
	}
}

// Restore accepted copies without a whole range, although one replica had yielded its keys to that range.
func TestRestoreMissesRangeOfYieldedKeys(t *testing.T) {
	state := func(id, version, applied uint64, start, end, heldEnd string) *internalpb.RangeState {
		return &internalpb.RangeState{AppliedIndex: applied, HeldEnd: []byte(heldEnd),
			Desc: &internalpb.Descriptor{RangeId: id, Start: []byte(start), End: []byte(end),
				Epoch:    &internalpb.Epoch{Version: version},
				Replicas: []*internalpb.Replica{{StoreId: 1}, {StoreId: 2}, {StoreId: 3}}}}
	}
	split := copyWith(t, 1, state(2, 2, 14, "", "m", ""), state(3, 2, 11, "m", "", ""))
	whole := copyWith(t, 2, state(2, 1, 13, "", "", ""))
	yielded := copyWith(t, 3, state(2, 1, 11, "", "", "m"))
	check := func(name string, complete bool, copies ...*openedCopy) {
		if err := checkCopies(copies...); (err == nil) != complete {
			t.Errorf("%s: %v", name, err)
		}
	}
	check("no copy has the new range", false, whole, yielded)
	check("the same in the other order", false, yielded, whole)
	check("store 3 will catch up", true, split, yielded)
	setRecord(t, yielded, keys.Local(3, keys.KindTombstone), &internalpb.Tombstone{NextReplicaId: 1})
	check("the new range has moved away from store 3", false, split, yielded)
	yielded = copyWith(t, 3, state(2, 1, 11, "", "", "m"))
	setRecord(t, yielded, keys.Local(4, keys.KindTombstone), &internalpb.Tombstone{})
	check("only a tombstone tells of a third range", false, split, yielded)
	third := state(4, 4, 11, "t", "w", "")
	check("only a descriptor tells of a fourth range", false,
		copyWith(t, 1, state(2, 2, 14, "", "m", ""), state(3, 2, 11, "m", "", ""), third),
		copyWith(t, 3, state(2, 1, 11, "", "", "m"), third))
}

// Restore accepted copies that held a quorum of a range, but lost it when the range applied a stored change.
func TestRestoreIgnoresStoredChange(t *testing.T) {
	state := &internalpb.RangeState{AppliedIndex: 20, Desc: &internalpb.Descriptor{
		RangeId: 2, Epoch: &internalpb.Epoch{}, Replicas: []*internalpb.Replica{
			{StoreId: 1, ReplicaId: 1}, {StoreId: 2, ReplicaId: 2}, {StoreId: 3, ReplicaId: 3},
			{StoreId: 4, ReplicaId: 4, Role: internalpb.ReplicaRole_LEARNER}}}}
	after, _, err := replica.Change(state.Desc, &internalpb.ChangeReplicasStep{
		EnterJoint: &internalpb.JointStep{
			PromoteReplicas: []uint64{4}, RemoveReplicas: []uint64{2}}})
	if err != nil {
		t.Fatal(err)
	}
	command, err := gproto.Marshal(&internalpb.Command{Kind: &internalpb.Command_ChangeReplicas{
		ChangeReplicas: &internalpb.ChangeReplicasCommand{After: after}}})
	field := func(number protowire.Number, value []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), value)
	}
	// A raft entry of the type ConfChangeV2, whose data has the command as its context.
	entry := append([]byte{1 << 3, 2}, field(4, field(3, command))...)
	leader := copyWith(t, 1, state)
	var b storage.Batch
	b.Set(keys.LogEntry(2, 21), entry)
	if err := errors.Join(err, leader.store.Commit(&b, true)); err != nil {
		t.Fatal(err)
	}
	changedOtherwise := gproto.CloneOf(state)
	changedOtherwise.AppliedIndex, changedOtherwise.Desc.Epoch.Conf = 22, after.Epoch.Conf
	removedFrom := func(store proto.StoreID, nextReplica uint64) *openedCopy {
		o := copyWith(t, store)
		setRecord(t, o, keys.Local(2, keys.KindTombstone),
			&internalpb.Tombstone{NextReplicaId: nextReplica})
		return o
	}
	for name, c := range map[string]struct {
		others   []*openedCopy
		complete bool
	}{
		"no quorum after the change": {[]*openedCopy{copyWith(t, 2, state)}, false},
		"a quorum before and after":  {[]*openedCopy{copyWith(t, 3, state)}, true},
		"the change is superseded":   {[]*openedCopy{copyWith(t, 2, changedOtherwise)}, true},
		"all stores are copied": {
			[]*openedCopy{copyWith(t, 2, state), copyWith(t, 3), copyWith(t, 4)}, true},
		"all are copied, but the range has moved on": {
			[]*openedCopy{copyWith(t, 2, state), removedFrom(3, 4), removedFrom(4, 5)}, false},
		"all are copied, and the tombstones are of earlier replicas": {
			[]*openedCopy{copyWith(t, 2, state), removedFrom(3, 3), removedFrom(4, 4)}, true},
	} {
		if err := checkCopies(append(c.others, leader)...); (err == nil) != c.complete {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The copies of all nodes were refused while a voter that the range needs was waiting for its range snapshot.
func TestRestoreRefusesAllCopies(t *testing.T) {
	state := &internalpb.RangeState{AppliedIndex: 20, Desc: &internalpb.Descriptor{
		RangeId: 2, Epoch: &internalpb.Epoch{}, Replicas: []*internalpb.Replica{
			{StoreId: 1, ReplicaId: 1, Role: internalpb.ReplicaRole_VOTER_OUTGOING},
			{StoreId: 2, ReplicaId: 2}, {StoreId: 3, ReplicaId: 3}}}}
	first, third := copyWith(t, 1, state), copyWith(t, 3, state)
	if err := checkCopies(first, copyWith(t, 2), third); err != nil {
		t.Error(err)
	}
	if checkCopies(first, third) == nil {
		t.Error("copies without store 2 were accepted")
	}
}

func checkCopies(copies ...*openedCopy) error {
	found, err := findRanges(copies)
	if err != nil {
		return err
	}
	return found.checkComplete()
}

func setRecord(t *testing.T, o *openedCopy, key []byte, m gproto.Message) {
	var b storage.Batch
	v, err := gproto.Marshal(m)
	b.Set(key, v)
	if err := errors.Join(err, o.store.Commit(&b, true)); err != nil {
		t.Fatal(err)
	}
}

// copyWith returns a copy of a store that holds only the given states of ranges.
func copyWith(t *testing.T, store proto.StoreID, states ...*internalpb.RangeState) *openedCopy {
	e, err := engine.OpenMem(engine.NewMemDisk(), engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.Close() })
	o := &openedCopy{store: e, id: engine.Identity{StoreID: store}}
	for _, s := range states {
		setRecord(t, o, keys.Local(proto.RangeID(s.Desc.RangeId), keys.KindApplied), s)
	}
	return o
}

// A range that has merged needs no copy, and its old bounds leave no gap.
func TestRestoreAfterMerge(t *testing.T) {
	state := func(id, version uint64, start, end string) *internalpb.RangeState {
		return &internalpb.RangeState{AppliedIndex: 10 + version,
			Desc: &internalpb.Descriptor{RangeId: id, Start: []byte(start), End: []byte(end),
				Epoch:    &internalpb.Epoch{Version: version},
				Replicas: []*internalpb.Replica{{StoreId: 1}, {StoreId: 2}, {StoreId: 3}}}}
	}
	whole := state(2, 4, "", "t")
	whole.MergedVersion = 4
	applied := copyWith(t, 1, whole, state(5, 2, "t", ""))
	setRecord(t, applied, keys.Local(3, keys.KindTombstone), &internalpb.Tombstone{NextReplicaId: replica.Merged})
	behind := copyWith(t, 2, state(2, 2, "", "m"), state(3, 3, "m", "t"), state(5, 2, "t", ""))
	setRecord(t, behind, keys.Local(6, keys.KindTombstone), &internalpb.Tombstone{Start: []byte("f"), Version: 1})
	if err := checkCopies(applied, behind); err != nil {
		t.Errorf("only one store has applied the merge: %v", err)
	}
	setRecord(t, behind, keys.Local(7, keys.KindTombstone), &internalpb.Tombstone{Start: []byte("f"), Version: 5})
	if checkCopies(applied, behind) == nil {
		t.Error("copies without a range that has split off after the merge were accepted")
	}
}
