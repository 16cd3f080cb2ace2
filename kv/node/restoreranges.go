package node

import (
	"bytes"
	"fmt"
	"maps"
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
	end        []byte                 // the end of newest.Desc, or an earlier known split
	// pending holds the results of the changes of membership that a replica has stored but not applied.
	pending []*internalpb.Descriptor
	// tombstones has an entry for each copied store: its tombstone for this range, or nil.
	tombstones map[proto.StoreID]*internalpb.Tombstone
}

// findRanges reads the states of all replicas in the copies. It fails if a copy names a range that none holds.
func findRanges(stores []*openedCopy) (ranges, error) {
	out := ranges{}
	var splitKeys []splitKey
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
			found := out[id]
			if found == nil {
				found = &foundRange{tombstones: map[proto.StoreID]*internalpb.Tombstone{}}
				out[id] = found
			}
			for _, key := range [][]byte{state.Desc.Start, state.Desc.End, state.HeldEnd} {
				splitKeys = append(splitKeys, splitKey{key, state.Desc.Epoch.GetVersion()})
			}
			pending, err := replica.PendingChanges(o.store, state)
			if err != nil {
				return nil, fmt.Errorf("%s: range %d: %w", o.DataDir, id, err)
			}
			found.pending = append(found.pending, pending...)
			if found.newest == nil || state.AppliedIndex > found.newest.AppliedIndex {
				found.newest, found.newestCopy = state, o
			}
		}
	}
	out.dropMerged()
	out.setEnds(splitKeys)
	for _, o := range stores {
		removed, err := replica.Tombstones(o.store)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", o.DataDir, err)
		}
		for id, tombstone := range removed {
			if out[id] == nil && !out.mayHaveMerged(id, tombstone) {
				return nil, fmt.Errorf("no copy holds range %d: more copies are needed", id)
			}
		}
		for id, found := range out {
			found.tombstones[o.id.StoreID] = removed[id]
		}
	}
	return out, nil
}

// dropMerged removes the ranges that have merged into others. The restored cluster removes their replicas.
func (r ranges) dropMerged() {
	byStart := slices.SortedFunc(maps.Values(r), func(a, b *foundRange) int {
		return bytes.Compare(a.newest.Desc.Start, b.newest.Desc.Start)
	})
	for _, found := range byStart {
		d := found.newest.Desc
		first, _ := slices.BinarySearchFunc(byStart, d.Start, func(f *foundRange, key []byte) int {
			return bytes.Compare(f.newest.Desc.Start, key)
		})
		for _, other := range byStart[first:] {
			o := other.newest.Desc
			if found.newest.MergedVersion == 0 || !keys.Within(o.Start, d.Start, d.End) {
				break
			}
			if d.HasAbsorbed(o.RangeId, o.Start, o.Epoch.GetVersion()) {
				delete(r, proto.RangeID(o.RangeId))
			}
		}
	}
}

// mayHaveMerged reports whether a merge explains why a range with this tombstone is in no copy. A tombstone from before
// the cluster knew merges does not say where the range was, so any merge may explain it.
func (r ranges) mayHaveMerged(id proto.RangeID, t *internalpb.Tombstone) bool {
	if t.NextReplicaId == replica.Merged {
		return true
	}
	for _, found := range r {
		s := found.newest
		if s.MergedVersion != 0 && (t.Version == 0 || s.Desc.HasAbsorbed(uint64(id), t.Start, t.Version)) {
			return true
		}
	}
	return false
}

// splitKey is a key at which a range began, according to a replica with this version.
type splitKey struct {
	key     []byte
	version uint64
}

// setEnds ends each range at the first of splitKeys after its start. A range begins at each of these keys, even if the
// newest replica of the range before it has not applied that split. A key from before the range's last merge does not
// count.
func (r ranges) setEnds(splitKeys []splitKey) {
	byKey := func(a, b splitKey) int { return bytes.Compare(a.key, b.key) }
	slices.SortFunc(splitKeys, byKey)
	for _, found := range r {
		after := append(bytes.Clone(found.newest.Desc.Start), 0)
		first, _ := slices.BinarySearchFunc(splitKeys, splitKey{key: after}, byKey)
		for _, k := range splitKeys[first:] {
			if k.version >= found.newest.MergedVersion {
				found.end = k.key
				break
			}
		}
	}
}

// copiedMembers returns the stores of d that have a copy and have not removed their replica. A store counts even if it
// is still waiting for its replica, because it can vote and will catch up. A quorum of these stores overlaps the quorum
// of each commit, so one of the copies has each committed entry.
func (f *foundRange) copiedMembers(d *internalpb.Descriptor) map[proto.StoreID]bool {
	out := map[proto.StoreID]bool{}
	for _, p := range d.Replicas {
		tombstone, copied := f.tombstones[proto.StoreID(p.StoreId)]
		if copied && p.ReplicaId >= tombstone.GetNextReplicaId() {
			out[proto.StoreID(p.StoreId)] = true
		}
	}
	return out
}

// checkQuorum checks that the copies hold a quorum of the range, also after any change of membership that the restored
// cluster may still apply.
func (f *foundRange) checkQuorum() error {
	now := f.newest.Desc
	if copied := f.copiedMembers(now); !hasQuorum(now, copied) {
		return fmt.Errorf("range %d has no quorum in these copies: its replicas were on stores %s, and "+
			"the usable copies are of stores %s",
			now.RangeId, storesOf(now), formatIDs(copied))
	}
	for _, d := range f.pending {
		superseded := d.Epoch.Conf <= now.Epoch.Conf || d.Epoch.Version < now.Epoch.Version
		if copied := f.copiedMembers(d); !superseded && !hasQuorum(d, copied) {
			return fmt.Errorf("range %d was moving among stores %s, and would have no quorum "+
				"in the usable copies, of stores %s", d.RangeId, storesOf(d), formatIDs(copied))
		}
	}
	return nil
}

// checkComplete checks that the ranges cover all keys and that each range has a quorum.
func (r ranges) checkComplete() error {
	all := make([]*internalpb.Descriptor, 0, len(r))
	for _, found := range r {
		all = append(all, &internalpb.Descriptor{Start: found.newest.Desc.Start, End: found.end})
		if err := found.checkQuorum(); err != nil {
			return err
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
