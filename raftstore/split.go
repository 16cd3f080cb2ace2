package raftstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// ErrNoSplitKey means that a range cannot be split, because it holds only data that must stay together: for example a
// single key, or the newest records of one stream. Config.SplitPoint decides which keys must stay together.
var ErrNoSplitKey = errors.New("the range has no key at which it may be split")

// RunSplits splits the ranges that this store leads and that are too large, one after the other. It returns when ctx
// ends.
//
// A range's size is a counter in its replicated state, so it survives a change of leader, plus its journal. RunSplits wakes up
// whenever a status shows an oversized range. If a pass fails to split a range, or finds none that it can try, RunSplits sleeps
// for SplitInterval. Without that pause, every write to an unsplittable range would trigger another pass.
func (s *Calls) RunSplits(ctx context.Context) {
	unsplittable := map[proto.RangeID]uint64{} // range -> size at which it could not be split
	for s.cfg.Wait.Await(ctx, s.wakeSplits) == nil {
		ids := s.oversizedRanges(unsplittable)
		if !s.splitAll(ctx, ids, unsplittable) &&
			s.cfg.Wait.Sleep(ctx, s.cfg.SplitInterval) != nil {
			return
		}
		if len(ids) > 0 {
			// Run another pass. A range may still be too large, and if it is idle, it publishes no status that would
			// wake this loop.
			wait.Signal(s.wakeSplits)
		}
	}
}

// SetSplitBytes changes Config.SplitBytes of a running store.
func (s *Calls) SetSplitBytes(n uint64) {
	if s.splitBytes.Swap(n) != n {
		wait.Signal(s.wakeSplits)
	}
}

// isOversized reports whether this store leads the range, and the range is above the size at which ranges split.
func (s *Calls) isOversized(st *replica.Status) bool {
	limit := s.splitBytes.Load()
	return limit > 0 && st.Leads && s.sizeOf(st) > limit
}

// splitAll splits ranges in the middle. It returns true if ids is not empty and every split succeeded. For each range
// without a split key, it records the range's size in unsplittable.
func (s *Calls) splitAll(
	ctx context.Context, ids []proto.RangeID, unsplittable map[proto.RangeID]uint64,
) bool {
	all := len(ids) > 0
	for _, id := range ids {
		_, _, err := s.Split(ctx, id, nil)
		delete(unsplittable, id)
		if err == nil {
			continue
		}
		all = false
		if st, ok := s.Status(id); ok && errors.Is(err, ErrNoSplitKey) {
			unsplittable[id] = s.sizeOf(st)
		}
		if ctx.Err() == nil {
			s.cfg.Logger.Info("split failed", slog.Uint64("range", uint64(id)), slog.Any("error", err))
		}
	}
	return all
}

// oversizedRanges lists the ranges to split, sorted by id. A range that had no split key is listed again only when it
// has grown by a quarter, from its least size since then, because a trim may take most of that size away.
func (s *Calls) oversizedRanges(unsplittable map[proto.RangeID]uint64) (ids []proto.RangeID) {
	s.Statuses(func(st *replica.Status) bool {
		if size, ok := unsplittable[st.Range]; ok {
			unsplittable[st.Range] = min(size, s.sizeOf(st))
		}
		if s.isOversized(st) && st.AppliedTerm == st.Term && st.Range != proto.SystemRange &&
			s.sizeOf(st) > unsplittable[st.Range]+unsplittable[st.Range]/4 {
			ids = append(ids, st.Range)
		}
		return true
	})
	slices.Sort(ids)
	return ids
}

// Split splits a range that this store leads at key, or in the middle if key is nil.
func (s *Calls) Split(ctx context.Context, id proto.RangeID,
	key []byte) (left, right *internalpb.Descriptor, err error) {
	return s.SplitFor(ctx, id, key, internalpb.Border_BORDER_AUTOMATIC)
}

// SplitFor is Split with a reason. Any reason but BORDER_AUTOMATIC needs the gate version.Merges.
func (s *Calls) SplitFor(ctx context.Context, id proto.RangeID, key []byte,
	reason internalpb.Border) (left, right *internalpb.Descriptor, err error) {
	if id == proto.SystemRange {
		return nil, nil, errors.New("the system range is never split")
	}
	status, err := s.Begin(id)
	if err != nil {
		return nil, nil, err
	}
	d := status.Descriptor
	split, err := s.planSplit(ctx, d, key)
	if err != nil {
		return nil, nil, fmt.Errorf("split range %d: %w", id, err)
	}
	if split.Right, err = s.cfg.AllocateRange(ctx); err != nil {
		return nil, nil, fmt.Errorf("split range %d: %w", id, err)
	}
	split.Epoch, split.Border = d.Epoch, reason
	split.Campaigner = s.campaigner(ctx, d, split.Right)
	ctx, cancel := s.cfg.Wait.WithTimeout(ctx, changeTimeout)
	defer cancel()
	o, err := s.propose(ctx, id, func(c *replica.Core, proposal uint64) {
		c.ProposeSplit(id, proposal, *split)
	})
	if err != nil {
		return nil, nil, fmt.Errorf("split range %d: %w", id, err)
	}
	s.cfg.OnSplit()
	s.emitSplit(ctx, status, split.Right)
	s.cfg.Logger.Info("range split", slog.Uint64("range", uint64(id)),
		slog.Uint64("right", uint64(split.Right)))
	return o.Descriptors[0], o.Descriptors[1], nil
}

// campaigner chooses the replica that will campaign first in the new range that a split creates. It uses the new
// range's id to pick among the active voters, which spreads leaders evenly over many splits. A result of 0 means the
// replica that proposes the split.
func (s *Calls) campaigner(ctx context.Context, d *internalpb.Descriptor, right proto.RangeID) proto.ReplicaID {
	var progress []*internalpb.ReplicaProgress
	id := proto.RangeID(d.RangeId)
	if err := s.runOnCore(ctx, id, func(c *replica.Core) { progress = c.Progress(id) }); err != nil {
		return 0
	}
	var voters []uint64
	for _, p := range d.Replicas {
		active := slices.ContainsFunc(progress, func(q *internalpb.ReplicaProgress) bool {
			return q.ReplicaId == p.ReplicaId && q.RecentlyActive && !q.InSnapshot
		})
		if p.Role == internalpb.ReplicaRole_VOTER && active {
			voters = append(voters, p.ReplicaId)
		}
	}
	if len(voters) == 0 {
		return 0
	}
	return proto.ReplicaID(voters[uint64(right)%uint64(len(voters))])
}

// planSplit finds the split key and the size of the left-hand side. It reads the left-hand side from one view, so
// the size is exact for that view.
func (s *Calls) planSplit(
	ctx context.Context, d *internalpb.Descriptor, key []byte,
) (*replica.Split, error) {
	view := s.NewView()
	defer func() { _ = view.Close() }() // any read error has already been reported
	total := uint64(0)
	if st, ok := s.Status(proto.RangeID(d.RangeId)); ok {
		total = st.Bytes
	}
	journals := s.journalSizes().within(d.Start, d.End)
	f := &splitFinder{d: d, want: key, half: (total + journals.sum()) / 2, journals: journals, splitPoint: s.cfg.SplitPoint}
	if err := f.walk(ctx, view); err != nil {
		return nil, err
	}
	if f.key == nil {
		return nil, ErrNoSplitKey
	}
	return &replica.Split{Key: f.key, LeftBytes: f.leftBytes}, nil
}

// cancelCheckKeys is the number of keys that splitFinder.walk reads between two checks of its context.
const cancelCheckKeys = 4096

// splitFinder reads a range from its start to the split key and adds up the sizes.
type splitFinder struct {
	d *internalpb.Descriptor
	// want is the requested split key. If it is nil, the range is split at the first permitted key after half of its
	// bytes.
	want []byte
	half uint64 // half of the range's size in bytes, less the journals that walk has passed
	// journals are those that walk has not passed. A journal cannot be divided. If it makes up half of the range, the split
	// therefore follows its anchor, and later writes begin a journal in the new range.
	journals journalSizes
	// splitPoint is CallsConfig.SplitPoint.
	splitPoint func(storage.Reader, []byte) ([]byte, error)

	key       []byte // the split key; nil: not found yet
	leftBytes uint64 // the size of the keys and values read so far
	notBefore []byte // the last result of splitPoint: the range cannot be split before it
}

// walk sets f.key and f.leftBytes. If it finds no split key, it leaves f.key nil or returns ErrNoSplitKey.
func (f *splitFinder) walk(ctx context.Context, r storage.Reader) (err error) {
	lower, upper := keys.DataSpan(f.d.Start, f.d.End)
	it, err := r.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	if f.want != nil {
		if err := f.tryCandidate(r, f.want); err != nil {
			return err
		}
		if f.key == nil {
			return ErrNoSplitKey
		}
	}
	keysRead := 0
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		k, v := it.Item()
		key, _, err := keys.ParseData(k)
		if err != nil {
			return err
		}
		for ; len(f.journals) > 0 && bytes.Compare(f.journals[0].anchor, key) < 0; f.journals = f.journals[1:] {
			f.half -= min(f.half, f.journals[0].bytes)
		}
		if f.key == nil && f.leftBytes >= f.half && bytes.Compare(key, f.notBefore) >= 0 {
			if err := f.tryCandidate(r, key); err != nil {
				return err
			}
		}
		if f.key != nil && bytes.Compare(key, f.key) >= 0 {
			return nil
		}
		f.leftBytes += uint64(len(k) + len(v))
		if keysRead++; keysRead%cancelCheckKeys == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
	}
	if f.want == nil {
		f.key = nil // there is no data at or after the split key
	}
	return nil
}

// tryCandidate sets f.key to the first permitted split key at or after the candidate, if that key lies inside the
// range.
func (f *splitFinder) tryCandidate(r storage.Reader, candidate []byte) error {
	k, err := f.splitPoint(r, candidate)
	if err != nil || k == nil {
		return err
	}
	f.notBefore = k
	if bytes.Compare(k, f.d.Start) > 0 && (len(f.d.End) == 0 || bytes.Compare(k, f.d.End) < 0) {
		f.key = bytes.Clone(k)
	}
	return nil
}
