package node

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// ranges holds all ranges that have a replica in any of the copies.
type ranges map[proto.RangeID]*foundRange

// foundRange describes the replicas of one range that were found in the copies.
type foundRange struct {
	newest     *internalpb.RangeState // state of the replica with the highest applied index
	newestCopy *openedCopy            // the copy with that replica
	holders    map[proto.StoreID]bool // all stores with a replica, or with one from before a split
}

func findRanges(stores []*openedCopy) (ranges, error) {
	out := ranges{}
	held := map[proto.StoreID][]*internalpb.Descriptor{}
	for _, o := range stores {
		ids, err := replica.Ranges(o.store)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", o.DataDir, err)
		}
		for _, id := range ids {
			state, err := replica.ReadState(o.store, id)
			if err != nil {
				return nil, fmt.Errorf("%s: range %d: %w", o.DataDir, id, err)
			}
			_, state.Desc.End = replica.HeldSpan(state) // only the data that the copy has
			found := out[id]
			if found == nil {
				found = &foundRange{holders: map[proto.StoreID]bool{}}
				out[id] = found
			}
			found.holders[o.id.StoreID] = true
			held[o.id.StoreID] = append(held[o.id.StoreID], state.Desc)
			if found.newest == nil || isNewer(state, found.newest) {
				found.newest, found.newestCopy = state, o
			}
		}
	}
	// A store that has not applied the split that created a range still has the older range, and will catch up.
	for _, found := range out {
		d := found.newest.Desc
		beforeSplit := func(old *internalpb.Descriptor) bool {
			return old.Epoch.Version < d.Epoch.Version && keys.Within(d.Start, old.Start, old.End)
		}
		for _, p := range d.Replicas {
			store := proto.StoreID(p.StoreId)
			if !found.holders[store] && slices.ContainsFunc(held[store], beforeSplit) {
				found.holders[store] = true
			}
		}
	}
	return out, nil
}

// isNewer reports whether one replica of a range knows more than another. At the same applied index, that is the one
// that has yielded more keys: it has learned of a split, so the copies must hold the new range too.
func isNewer(a, b *internalpb.RangeState) bool {
	if a.AppliedIndex != b.AppliedIndex {
		return a.AppliedIndex > b.AppliedIndex
	}
	return len(a.HeldEnd) > 0 && keys.Within(a.HeldEnd, b.Desc.Start, b.Desc.End)
}

// checkComplete checks that the ranges cover all keys and that each range has a quorum.
func (r ranges) checkComplete() error {
	all := make([]*internalpb.Descriptor, 0, len(r))
	for _, found := range r {
		all = append(all, found.newest.Desc)
		if !hasQuorum(found.newest.Desc, found.holders) {
			return fmt.Errorf("range %d has no quorum in these copies: its replicas were on stores %s, and "+
				"the copies that hold it are of stores %s",
				found.newest.Desc.RangeId, storesOf(found.newest.Desc), formatIDs(found.holders))
		}
	}
	slices.SortFunc(all, func(a, b *internalpb.Descriptor) int {
		return bytes.Compare(a.Start, b.Start)
	})
	var coveredUpTo []byte // all keys below it are covered
	for _, d := range all {
		if bytes.Compare(d.Start, coveredUpTo) > 0 {
			return fmt.Errorf("no copy holds the keys from %x to %x: copies of more nodes are needed",
				coveredUpTo, d.Start)
		}
		if len(d.End) == 0 {
			return nil
		}
		if bytes.Compare(d.End, coveredUpTo) > 0 {
			coveredUpTo = d.End
		}
	}
	return fmt.Errorf("no copy holds the keys from %x on: copies of more nodes are needed",
		coveredUpTo)
}

// hasQuorum reports whether the given stores hold a majority of the range's voters. In a joint configuration, they must
// hold a majority of both the old and the new voters.
func hasQuorum(d *internalpb.Descriptor, stores map[proto.StoreID]bool) bool {
	var voters, present [2]int // index 0: the old configuration; index 1: the new one
	for _, rep := range d.Replicas {
		for half, otherHalfOnly := range [2]internalpb.ReplicaRole{
			internalpb.ReplicaRole_VOTER_INCOMING, internalpb.ReplicaRole_VOTER_OUTGOING} {
			if rep.Role == internalpb.ReplicaRole_LEARNER || rep.Role == otherHalfOnly {
				continue
			}
			voters[half]++
			if stores[proto.StoreID(rep.StoreId)] {
				present[half]++
			}
		}
	}
	return 2*present[0] > voters[0] && 2*present[1] > voters[1]
}

func storesOf(d *internalpb.Descriptor) string {
	ids := map[proto.StoreID]bool{}
	for _, r := range d.Replicas {
		ids[proto.StoreID(r.StoreId)] = true
	}
	return formatIDs(ids)
}

func formatIDs(ids map[proto.StoreID]bool) string {
	var out []proto.StoreID
	for id := range ids {
		out = append(out, id)
	}
	slices.Sort(out)
	return fmt.Sprint(out)
}
