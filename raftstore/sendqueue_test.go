package raftstore

import (
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// Range snapshots that a full store refused again and again filled the queue, so that others were never offered.
func TestRefusedSnapshotsStarveOthers(t *testing.T) {
	const refused, forFullStore, forOtherStore = 200, 1000, 1001
	q := newSendQueue()
	put := func(id proto.RangeID, store proto.StoreID) {
		q.put(replica.SendSnapshot{Range: id, ToStore: store, ToReplica: 3})
	}
	for id := range proto.RangeID(refused) {
		put(id, 3)
		put(id, 3) // a later term asks again
	}
	put(forFullStore, 3)
	put(forOtherStore, 4)
	var order []proto.RangeID
	for range refused + 2 {
		snap, _ := q.take(t.Context())
		if order = append(order, snap.Range); snap.Range < refused {
			put(snap.Range, 3)
		}
	}
	if order[1] != forOtherStore || !slices.Contains(order, forFullStore) {
		t.Errorf("offered in this order: %v", order)
	}
	if len(q.waiting) != refused || len(q.byStore[3]) != refused || len(q.turns) != 1 {
		t.Errorf("%d snapshots wait, for stores %v", len(q.waiting), q.turns)
	}
}
