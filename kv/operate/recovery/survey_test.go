package recovery

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/raftstoretest"
	"github.com/vipkv/vipkv/raftstore/replica"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// key returns a key of tenant 1. "<" is the end of the system range, and "" is no bound.
func key(name string) []byte {
	switch name {
	case "":
		return nil
	case "<":
		return keys.TenantPrefix(1)
	}
	return keys.Plain(1, []byte(name))
}

// desc returns a range with voters on the stores 1 to 3.
func desc(id, version uint64, start, end string) *internalpb.Descriptor {
	d := &internalpb.Descriptor{RangeId: id, Start: key(start), End: key(end),
		Epoch: &internalpb.Epoch{Version: version, Conf: 1}, NextReplicaId: 4}
	for i := uint64(1); i <= 3; i++ {
		d.Replicas = append(d.Replicas, &internalpb.Replica{StoreId: i, ReplicaId: i})
	}
	return d
}

// crafted is a replica with entries that it does not know to be committed.
type crafted struct {
	state *internalpb.RangeState
	term  uint64 // of the entries
	tail  []*internalpb.Command
}

func of(d *internalpb.Descriptor, term uint64, tail ...*internalpb.Command) crafted {
	return crafted{&internalpb.RangeState{Desc: d}, term, tail}
}

func put(version uint64, name string) *internalpb.Command {
	var b storage.Batch
	b.Set(keys.Version(key(name), 7), nil)
	return &internalpb.Command{EpochVersion: version,
		Kind: &internalpb.Command_Write{Write: &internalpb.WriteCommand{Tenant: 1, Batch: b.Bytes()}}}
}

func storeWith(t *testing.T, id uint64, replicas ...crafted) *store {
	e, err := engine.OpenMem(engine.NewMemDisk(), engine.Options{})
	must(t, err)
	t.Cleanup(func() { must(t, e.Close()) })
	for _, r := range replicas {
		state := gproto.CloneOf(r.state)
		state.ReplicaId = id
		var b storage.Batch
		must(t, raftstoretest.WriteReplica(&b, state, r.term, r.tail...))
		must(t, e.Commit(&b, false))
	}
	return &store{id: engine.Identity{StoreID: proto.StoreID(id), NodeID: proto.NodeID(id)}, e: e}
}

// expect compares the pieces after the system range, each as "range:start@node fate keys", with want.
func expect(t *testing.T, want string, stores ...*store) {
	t.Helper()
	pieces, err := (&site{}).survey(t.Context(), stores)
	must(t, err)
	var got []string
	for _, p := range pieces[1:] {
		text := fmt.Sprintf("%d:%s@%d %s", p.Range, p.Start[min(len(p.Start), keys.TenantLength+1):], p.Node, p.Fate)
		for c := 'a'; c <= 'z'; c++ {
			k := key(string(c))
			if _, err := p.store.e.Get(keys.Version(k, 7)); err == nil && keys.Within(k, p.Start, p.End) {
				text += " " + string(c)
			}
		}
		got = append(got, text)
	}
	if strings.Join(got, ", ") != want {
		t.Errorf("got  %s\nwant %s", strings.Join(got, ", "), want)
	}
}

func system() crafted { return of(desc(1, 1, "", "<"), 6) }

func TestTheEndOfTheLogIsKept(t *testing.T) {
	split := &internalpb.Command{EpochVersion: 1, Kind: &internalpb.Command_Split{
		Split: &internalpb.SplitCommand{Left: desc(2, 2, "<", "m"), Right: desc(3, 2, "m", "")}}}
	long := of(desc(2, 1, "<", ""), 6, put(1, "a"), put(1, "x"), split, put(2, "b"))
	expect(t, "2:@1 behind a b, 3:m@1 behind x", storeWith(t, 1, system(), long))
	// With a second store they are a quorum.
	expect(t, "2:@1 whole a b, 3:m@1 whole x", storeWith(t, 2, of(desc(2, 1, "<", ""), 6)), storeWith(t, 1, system(), long))
	// A later term beats a longer log.
	expect(t, "2:@2 whole c", storeWith(t, 1, system(), long), storeWith(t, 2, of(desc(2, 1, "<", ""), 7, put(1, "c"))))
}

func TestAReplicaDoesNotApplyItsRemoval(t *testing.T) {
	d := desc(2, 1, "<", "")
	d.Replicas[0].Role = internalpb.ReplicaRole_LEARNER
	after, _, err := replica.Change(d, &internalpb.ChangeReplicasStep{RemoveLearnerReplica: 1})
	must(t, err)
	removal := &internalpb.Command{Kind: &internalpb.Command_ChangeReplicas{
		ChangeReplicas: &internalpb.ChangeReplicasCommand{After: after, ExpectConf: 1}}}
	expect(t, "2:@1 behind a", storeWith(t, 1, system(), of(d, 6, put(1, "a"), removal)))
}

func TestEachKeyGoesToTheNewestReplica(t *testing.T) {
	// Store 1 has missed the splits at g, m and t. Nobody has the keys from x on.
	expect(t, "2:@1 behind a, 4:g@2 behind h, 5:m@1 behind p, 3:t@2 behind, 6:x@1 gone",
		storeWith(t, 1, system(), of(desc(2, 2, "<", "x"), 6, put(2, "a"), put(2, "i"), put(2, "p"))),
		storeWith(t, 2, of(desc(4, 5, "g", "m"), 6, put(5, "h")), of(desc(3, 3, "t", "x"), 6)).withoutQuorum(t, 2, 3, 4))
}

// withoutQuorum gives the store tombstones for the ranges that it lacks, and moves the others' further voters away.
func (s *store) withoutQuorum(t *testing.T, ids ...proto.RangeID) *store {
	var b storage.Batch
	for _, id := range ids {
		if state, err := replica.ReadState(s.e, id); err == nil {
			state.Desc.Replicas[0].StoreId = 9
			encoded, _ := gproto.Marshal(state)
			b.Set(keys.Local(id, keys.KindApplied), encoded)
		} else {
			encoded, _ := gproto.Marshal(&internalpb.Tombstone{NextReplicaId: 9})
			b.Set(keys.Local(id, keys.KindTombstone), encoded)
		}
	}
	must(t, s.e.Commit(&b, false))
	return s
}

func TestAQuarantinedReplicaIsTheLastChoice(t *testing.T) {
	bad := of(desc(2, 1, "<", ""), 6, put(1, "a"), put(1, "b"))
	bad.state.Quarantined = true
	expect(t, "2:@2 behind a", storeWith(t, 1, system(), bad), storeWith(t, 2, of(desc(2, 1, "<", ""), 6, put(1, "a"))))
	expect(t, "2:@1 quarantined a b", storeWith(t, 1, system(), bad))
}

func TestWithoutTheSystemRangeNothingIsRecovered(t *testing.T) {
	_, err := (&site{}).survey(t.Context(), []*store{storeWith(t, 1, of(desc(2, 1, "<", ""), 6))})
	if !errors.Is(err, ErrNoSystemRange) {
		t.Fatal(err)
	}
}

func TestAMergeAtTheEndOfTheLog(t *testing.T) {
	attempt := &internalpb.Merge{Attempt: 9, Phase: internalpb.Merge_PREPARING, Right: desc(3, 2, "m", "")}
	step := func(s internalpb.MergeCommand_Step) *internalpb.Command {
		return &internalpb.Command{Kind: &internalpb.Command_Merge{
			Merge: &internalpb.MergeCommand{Step: s, Merge: attempt, LeftRangeId: 2}}}
	}
	left := of(desc(2, 2, "<", "m"), 6, put(2, "a"), step(internalpb.MergeCommand_COMMIT), put(4, "x"))
	left.state.Merge = attempt
	frozen := of(desc(3, 3, "m", ""), 6)
	frozen.state.Freeze = &internalpb.Freeze{LeftRangeId: 2, Attempt: 9}
	expect(t, "2:@1 behind a x", storeWith(t, 1, system(), left, frozen))
	// The right-hand range has thawed, so the merge is from a deposed leader.
	frozen.tail = []*internalpb.Command{step(internalpb.MergeCommand_THAW), put(4, "y")}
	expect(t, "2:@1 behind a, 3:m@1 behind y", storeWith(t, 1, system(), left, frozen))
}

// merging returns ranges 2 and 3 during an attempt to merge, and a function that makes its entries.
func merging() (left, right crafted, step func(internalpb.MergeCommand_Step) *internalpb.Command) {
	attempt := &internalpb.Merge{Attempt: 9, Phase: internalpb.Merge_PREPARING, Right: desc(3, 2, "m", "")}
	left, right = of(desc(2, 2, "<", "m"), 6), of(desc(3, 3, "m", ""), 6)
	left.state.Merge, right.state.Freeze = attempt, &internalpb.Freeze{LeftRangeId: 2, Attempt: 9}
	return left, right, func(s internalpb.MergeCommand_Step) *internalpb.Command {
		return &internalpb.Command{Kind: &internalpb.Command_Merge{
			Merge: &internalpb.MergeCommand{Step: s, Merge: attempt, LeftRangeId: 2}}}
	}
}

// A leader repeats COMMIT until it has applied the attempt's decision. The writes after such an entry count.
func TestWritesAfterACommitWithoutEffectAreKept(t *testing.T) {
	left, right, step := merging()
	commit := step(internalpb.MergeCommand_COMMIT)
	merged := of(desc(2, 4, "<", ""), 6, commit, put(4, "x"))
	merged.state.Merge = &internalpb.Merge{Attempt: 9, Phase: internalpb.Merge_MERGED, Right: left.state.Merge.Right}
	expect(t, "2:@1 behind x", storeWith(t, 1, system(), merged))

	left.tail = []*internalpb.Command{step(internalpb.MergeCommand_ABORT), commit, put(2, "a")}
	right.tail = []*internalpb.Command{step(internalpb.MergeCommand_THAW), put(4, "y")}
	expect(t, "2:@1 behind a, 3:m@1 behind y", storeWith(t, 1, system(), left, right))
}

// Once a range has merged, the writes to its keys are in the log of the left-hand range.
func TestAFrozenRangeIsWholeOnlyIfItsNeighbourIs(t *testing.T) {
	left, right, step := merging()
	expect(t, "2:@1 whole, 3:m@1 whole", storeWith(t, 1, system(), left, right), storeWith(t, 2, left, right))
	bad, _, _ := merging()
	bad.state.Quarantined, bad.tail = true, []*internalpb.Command{step(internalpb.MergeCommand_COMMIT), put(4, "x")}
	expect(t, "2:@1 behind, 3:m@1 behind", storeWith(t, 1, system(), left, right), storeWith(t, 2, bad, right))
}

// Only another survivor knows that the attempt was aborted. The merge must not replace its newer data.
func TestAThawOnAnotherSurvivorPreventsTheMerge(t *testing.T) {
	left, frozen, step := merging()
	left.state.Desc.Epoch.Version = 8
	left.tail = []*internalpb.Command{put(8, "a"), step(internalpb.MergeCommand_COMMIT)}
	thawing := crafted{frozen.state, 7, []*internalpb.Command{step(internalpb.MergeCommand_THAW), put(4, "y")}}
	for _, right := range []crafted{thawing, of(desc(3, 4, "m", ""), 7, put(4, "y"))} {
		expect(t, "2:@1 behind a, 3:m@2 whole y",
			storeWith(t, 1, system(), left, frozen), storeWith(t, 2, right).withoutQuorum(t, 2))
	}
}
