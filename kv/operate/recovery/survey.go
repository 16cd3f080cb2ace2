package recovery

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// held is a replica on a survivor.
type held struct {
	store               *store
	state               *internalpb.RangeState
	lastIndex, lastTerm uint64 // of its log
	whole               bool   // it has applied all entries that the range has committed (I3)
}

func (h *held) id() proto.RangeID { return proto.RangeID(h.state.Desc.RangeId) }

// piece is a span together with the source of its data.
type piece struct {
	Span
	store         *store
	state         *internalpb.RangeState // of the replica that has the data; nil if there is none
	newest        proto.Timestamp        // of its versions and its safe point
	highestTenant proto.TenantID         // with data in the span, apart from the internal tenant
}

func newest(pieces []*piece) (ts proto.Timestamp) {
	for _, p := range pieces {
		ts = max(ts, p.newest)
	}
	return ts
}

// survey replays the stores' logs, divides all keys among their replicas, and sets s.inspected.
func (s *site) survey(ctx context.Context, stores []*store) ([]*piece, error) {
	replicas, err := replayAll(ctx, stores, s.stale == nil)
	if err != nil {
		return nil, err
	}
	pieces := choose(replicas, stores[0])
	if pieces[0].Range != proto.SystemRange {
		return nil, ErrNoSystemRange
	}
	if s.inspected, err = newInspection(stores); err != nil {
		return nil, err
	}
	for i, p := range pieces {
		s.cfg.report("reading ranges", int64(i), int64(len(pieces)))
		if err := p.measure(ctx, s.inspected); err != nil {
			return nil, fmt.Errorf("read range %d on node %d: %w", p.Range, p.Node, err)
		}
	}
	return pieces, nil
}

func listReplicas(stores []*store) (all []*held, err error) {
	for _, st := range stores {
		ids, err := replica.Ranges(st.e)
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			h := &held{store: st}
			if h.state, err = replica.ReadState(st.e, id); err == nil {
				h.lastIndex, h.lastTerm, err = replica.LogEnd(st.e, id)
			}
			if err != nil {
				return nil, fmt.Errorf("range %d on node %d: %w", id, st.id.NodeID, err)
			}
			all = append(all, h)
		}
	}
	return all, nil
}

// last orders true after false.
func last(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// replayAll applies the committed entries of all replicas, and then the whole log of each range's best one. That may
// apply splits, whose ranges take the next round. current is false if a store may have lost acknowledged entries.
func replayAll(ctx context.Context, stores []*store, current bool) ([]*held, error) {
	best, whole := map[proto.RangeID]*store{}, map[proto.RangeID]bool{}
	forced := map[*store]map[proto.RangeID]bool{}
	var survivors []storage.Reader
	for _, st := range stores {
		survivors = append(survivors, st.e)
	}
	for round := 0; ; round++ {
		tombstones := map[proto.StoreID]map[proto.RangeID]*internalpb.Tombstone{}
		for _, st := range stores {
			err := ctx.Err()
			if err == nil && (round == 0 || forced[st] != nil) {
				err = raftstore.Replay(ctx, st.e, st.dir, st.id.StoreID, survivors, forced[st])
			}
			if err == nil {
				tombstones[st.id.StoreID], err = replica.Tombstones(st.e)
			}
			if err != nil {
				return nil, fmt.Errorf("node %d: %w", st.id.NodeID, err)
			}
		}
		all, err := listReplicas(stores)
		if err != nil {
			return nil, err
		}
		slices.SortStableFunc(all, func(a, b *held) int { // the best replica of each range comes first
			return cmp.Or(last(a.state.Quarantined, b.state.Quarantined),
				cmp.Compare(b.lastTerm, a.lastTerm), cmp.Compare(b.lastIndex, a.lastIndex))
		})
		clear(forced)
		for _, h := range all {
			if best[h.id()] == nil {
				quorum, err := survivorsAreQuorum(h, tombstones)
				if err != nil {
					return nil, err
				}
				// A range from a split that was not known to be committed is no more certain than the range that has split.
				certain := round == 0 || whole[proto.RangeID(h.state.Origin.GetLeftRangeId())]
				best[h.id()], whole[h.id()] = h.store, current && quorum && certain
				if forced[h.store] == nil {
					forced[h.store] = map[proto.RangeID]bool{}
				}
				forced[h.store][h.id()] = true
			}
			if h.state.Quarantined { // its log may be the longest, and is not used
				whole[h.id()] = false
			}
		}
		if len(forced) == 0 {
			for _, h := range all {
				h.whole = whole[h.id()] && best[h.id()] == h.store && h.state.AppliedIndex == h.lastIndex
				if f := h.state.Freeze; f != nil { // after a merge, the left-hand range has taken the writes to these keys
					h.whole = h.whole && whole[proto.RangeID(f.LeftRangeId)]
				}
			}
			return all, nil
		}
	}
}

// survivorsAreQuorum checks I3 for a range's best replica. tombstones has an entry for each survivor. A survivor counts
// even if it is still waiting for its replica, because it has then acknowledged nothing.
func survivorsAreQuorum(
	h *held, tombstones map[proto.StoreID]map[proto.RangeID]*internalpb.Tombstone,
) (bool, error) {
	pending, err := replica.PendingChanges(h.store.e, h.state)
	return !slices.ContainsFunc(append(pending, h.state.Desc), func(d *internalpb.Descriptor) bool {
		return !replica.HasQuorum(d, func(p *internalpb.Replica) bool {
			removed, survives := tombstones[proto.StoreID(p.StoreId)]
			return survives && p.ReplicaId >= removed[h.id()].GetNextReplicaId()
		})
	}), err
}

// choose divides all keys among the replicas, and returns the pieces in key order. The version of the range that holds a
// key only grows, so a key goes to the replica with the greatest version, and among those to the one that has applied
// most. Keys that no replica holds go to spare. A piece that does not begin where its range did gets a new id.
func choose(replicas []*held, spare *store) (pieces []*piece) {
	replicas = slices.Clone(replicas)
	slices.SortStableFunc(replicas, func(a, b *held) int {
		return cmp.Or(last(a.state.Quarantined, b.state.Quarantined),
			cmp.Compare(b.state.Desc.Epoch.GetVersion(), a.state.Desc.Epoch.GetVersion()),
			bytes.Compare(b.state.Desc.Start, a.state.Desc.Start),
			last(b.whole, a.whole), cmp.Compare(b.state.AppliedIndex, a.state.AppliedIndex))
	})
	bounds, nextID := [][]byte{nil}, proto.FirstUserRange+1
	for _, h := range replicas {
		start, end := replica.HeldSpan(h.state)
		bounds, nextID = append(bounds, start, end), max(nextID, h.id()+1)
	}
	slices.SortFunc(bounds, bytes.Compare)
	bounds = slices.CompactFunc(bounds, bytes.Equal)
	owners := make([]*held, len(bounds)) // of the keys from each bound to the next
	for _, h := range replicas {
		start, end := replica.HeldSpan(h.state)
		i, _ := slices.BinarySearchFunc(bounds, start, bytes.Compare)
		for ; i < len(bounds) && keys.Within(bounds[i], start, end); i++ {
			owners[i] = cmp.Or(owners[i], h)
		}
	}
	for i, h := range owners {
		if i > 0 && h == owners[i-1] {
			continue
		}
		if i > 0 {
			pieces[len(pieces)-1].End = bounds[i]
		}
		p := &piece{Span: Span{Start: bounds[i], Fate: Gone}, store: spare}
		if h != nil {
			p.store, p.state, p.Fate = h.store, h.state, Behind
			if h.state.Quarantined {
				p.Fate = Quarantined
			} else if h.whole {
				p.Fate = Whole
			}
		}
		if h != nil && bytes.Equal(p.Start, h.state.Desc.Start) {
			p.Range = h.id()
		} else {
			p.Range, nextID = nextID, nextID+1
		}
		p.Node, pieces = p.store.id.NodeID, append(pieces, p)
	}
	return pieces
}

// measure reads the piece's data, and passes it to in.
func (p *piece) measure(ctx context.Context, in *inspection) error {
	in.streams.BeginRange(p.Start)
	if p.state == nil {
		return ctx.Err()
	}
	err := p.store.each(p.Start, p.End, func(k, v []byte) error {
		key, ts, err := keys.ParseData(k)
		if err != nil {
			return err
		}
		p.Bytes, p.newest = p.Bytes+int64(len(k)+len(v)), max(p.newest, keys.TimeOf(ts))
		t := keys.TenantOf(key)
		if t != keys.InternalTenant {
			p.highestTenant = t
		}
		in.add(t, k, v)
		return nil
	})
	if err := errors.Join(err, ctx.Err()); err != nil {
		return err
	}
	p.NewestMs, p.newest = p.newest.Physical(), max(p.newest, proto.Timestamp(p.state.Past.GetSafePoint()))
	if d := p.state.Desc; bytes.Equal(d.Start, p.Start) && bytes.Equal(d.End, p.End) {
		p.Bytes = p.state.Bytes
	}
	return nil
}

// each calls f with the engine keys and values of a span of replicated keys, in order. In Examine, it merges what the
// replay has written with the original, so it also returns items that the replay has deleted.
func (s *store) each(start, end []byte, f func(k, v []byte) error) (err error) {
	lower, upper := keys.DataSpan(start, end)
	var open []storage.Iter // those that have an item; the replay's comes first
	for _, r := range []storage.Reader{s.e, s.original} {
		if r == nil {
			continue
		}
		it, iterErr := r.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
		if iterErr != nil {
			return iterErr
		}
		defer func() { err = errors.Join(err, it.Close()) }()
		if it.SeekGE(lower) {
			open = append(open, it)
		}
	}
	for len(open) > 0 {
		next, order := 0, -1
		if len(open) == 2 {
			written, _ := open[0].Item()
			original, _ := open[1].Item()
			if order = keys.Compare(written, original); order >= 0 {
				next = 1
			}
		}
		if order != 0 { // otherwise the replay has overwritten the original's item
			if err := f(open[next].Item()); err != nil {
				return err
			}
		}
		if !open[next].Next() {
			open = slices.Delete(open, next, next+1)
		}
	}
	return nil
}
