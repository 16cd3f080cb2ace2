package node

import (
	"errors"
	"testing"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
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
	for complete, second := range map[bool]*internalpb.RangeState{true: whole, false: left} {
		found, err := findRanges([]*openedCopy{copyWith(t, 1, left, right), copyWith(t, 2, second)})
		if err != nil {
			t.Fatal(err)
		}
		if err := found.checkComplete(); (err == nil) != complete {
			t.Errorf("store 2 has %v: %v", second.Desc, err)
		}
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
		found, err := findRanges(copies)
		if err != nil {
			t.Fatal(err)
		}
		if err := found.checkComplete(); (err == nil) != complete {
			t.Errorf("%s: %v", name, err)
		}
	}
	check("no copy has the new range", false, whole, yielded)
	check("the same in the other order", false, yielded, whole)
	check("store 3 will catch up", true, split, yielded)
	var b storage.Batch
	b.Set(keys.Local(3, keys.KindTombstone), nil)
	if err := yielded.store.Commit(&b, true); err != nil {
		t.Fatal(err)
	}
	check("the new range has moved away from store 3", false, split, yielded)
}

// copyWith returns a copy of a store that holds only the given states of ranges.
func copyWith(t *testing.T, store proto.StoreID, states ...*internalpb.RangeState) *openedCopy {
	e, err := engine.OpenMem(engine.NewMemDisk(), engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.Close() })
	for _, s := range states {
		var b storage.Batch
		v, err := gproto.Marshal(s)
		b.Set(keys.Local(proto.RangeID(s.Desc.RangeId), keys.KindApplied), v)
		if err := errors.Join(err, e.Commit(&b, true)); err != nil {
			t.Fatal(err)
		}
	}
	return &openedCopy{store: e, id: engine.Identity{StoreID: store}}
}
