package sim

import (
	"encoding/binary"
	"maps"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/safepoint"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// commit writes a batch of a replica core. If the batch removes old versions, commit checks that the data readable at
// the new safe point does not change. That implies that reads at later timestamps do not change either.
func (s *store) commit(b *storage.Batch, sync bool) error {
	if !s.up || s.failing { // an earlier write has failed
		return engine.ErrFailed
	}
	states := collectedRanges(b)
	before := make([]map[string]proto.Timestamp, len(states))
	for i, state := range states {
		before[i] = s.visibleVersions(state)
	}
	if err := s.engine.Commit(b, sync); err != nil {
		return err
	}
	s.c.feeds.applied(b)
	s.c.crasher.applied(s, b)
	for i, state := range states {
		s.c.count("collections of garbage")
		after := s.visibleVersions(state)
		all := maps.Clone(before[i])
		maps.Copy(all, after)
		for _, key := range slices.Sorted(maps.Keys(all)) {
			prev, next, safe := before[i][key], after[key], safepoint.Of(state.Past, keys.TenantOf([]byte(key)))
			if prev != next && !writesChange(b, key, prev, next, safe) {
				s.c.k.failCheck(Past,
					"store %d: range %d: garbage collection changed %q from version %d to %d",
					s.id, state.Desc.RangeId, key, prev, next)
			}
		}
	}
	return nil
}

// writesChange tells whether b itself changes the version of key at the safe point, from prev to next (0: the key is
// absent). Either b writes the version next, or b deletes the key with a tombstone or an expired value in (prev, safe].
// Such a change is legal: a slow write can be applied after the safe point has passed its timestamp, and reads at the
// safe point wait for that write.
func writesChange(b *storage.Batch, key string, prev, next, safe proto.Timestamp) bool {
	for op := range b.Ops {
		k, ts, err := keys.ParseData(op.Key)
		if err != nil || op.Kind != storage.OpSet || string(k) != key {
			continue
		}
		deletes := prev < ts && ts <= safe && !isLive(op.Value, safe.Physical())
		if next == 0 && deletes || next != 0 && ts == next {
			return true
		}
	}
	return false
}

// collectedRanges returns the new states of the ranges from which b removes versions of plain keys.
func collectedRanges(b *storage.Batch) (states []*internalpb.RangeState) {
	var removed [][]byte
	newest := map[proto.RangeID][]byte{} // the last encoded state of each range
	for op := range b.Ops {
		if op.Kind != storage.OpSet {
			key, ts, err := keys.ParseData(op.Key)
			if err == nil && ts != 0 && ts <= keys.NewestVersion && isPlainKey(key) {
				removed = append(removed, key)
			}
		}
	}
	if len(removed) == 0 {
		return nil
	}
	for op := range b.Ops {
		id, kind, err := keys.ParseLocal(op.Key)
		if err == nil && kind == keys.KindApplied && op.Kind == storage.OpSet {
			newest[id] = op.Value
		}
	}
	for _, id := range slices.Sorted(maps.Keys(newest)) {
		state := &internalpb.RangeState{}
		mustSucceed(gproto.Unmarshal(newest[id], state))
		holds := func(key []byte) bool { return keys.Within(key, state.Desc.Start, state.Desc.End) }
		if len(state.HeldEnd) == 0 && slices.ContainsFunc(removed, holds) {
			states = append(states, state)
		}
	}
	return states
}

// isPlainKey tells whether a replicated key is a plain key, and not part of a stream.
func isPlainKey(key []byte) bool {
	_, space, _, err := keys.ParseReplicated(key)
	return err == nil && space == keys.SpacePlain
}

// visibleVersions returns the plain keys that exist at their tenants' safe points, with their versions. It omits the
// timestamp oracle's record, because even a new version of that record may have a timestamp below the safe point.
func (s *store) visibleVersions(state *internalpb.RangeState) map[string]proto.Timestamp {
	found := map[string]proto.Timestamp{}
	last := ""
	for row, value := range s.rows(keys.DataSpan(state.Desc.Start, state.Desc.End)) {
		key, ts := parseData(row)
		if safe := safepoint.Of(state.Past, keys.TenantOf(key)); ts != 0 && ts <= safe && isPlainKey(key) && string(key) != last {
			last = string(key) // the newest version up to the safe point comes first
			if isLive(value, safe.Physical()) {
				found[last] = ts
			}
		}
	}
	delete(found, oracleKey())
	return found
}

// isLive tells whether a stored version is readable at atMs. It reads the header that docs/internals/formats.md describes:
// byte 0 is 2 in a tombstone, and if the lowest bit of byte 1 is set, bytes 10 to 17 hold the expiry time in ms.
func isLive(version []byte, atMs int64) bool {
	expired := version[1]&1 != 0 && int64(binary.BigEndian.Uint64(version[10:])) <= atMs
	return version[0] != 2 && !expired
}
