package census

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant/hold"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/safepoint"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// This file counts the old versions that only holds keep. They are the garbage that a range would have if the holds did
// not exist, so the count is a garbage collection that removes nothing.

// level is the count for one kind of holds.
type level struct {
	// from has each tenant's oldest hold of this kind, or 0 if that keeps nothing.
	from safepoint.Points
	// until has the safe points of the latest count at which a hold was in force. When the hold has gone, its bytes are
	// counted until the range has been collected up to there. Otherwise the tenant would pay for them in between.
	until safepoint.Points
	found *mvcc.Garbage // the result of the count
	floor uint64        // see mvcc.Count.Floor
}

// held is the count of one range. It is replaced, never changed.
type held struct {
	consumers, backups level
	bytes              map[proto.TenantID]*internalpb.HeldBytes // without zeros
	// What the count was made from.
	points            *hold.SafePoints
	applied, removals uint64
}

// horizons has the safe points of a range's tenants with one kind of holds, and without it.
type horizons struct{ with, without safepoint.Points }

func horizonsIn(s *hold.SafePoints, d *internalpb.Descriptor) (consumers, backups horizons) {
	plain, own, all := s.Plain.In(d.Start, d.End), s.Own.In(d.Start, d.End), s.All.In(d.Start, d.End)
	return horizons{own, plain}, horizons{all, own}
}

// from returns the value for level.from.
func (h horizons) from() safepoint.Points {
	return safepoint.Zip(h.with, h.without, func(with, without proto.Timestamp) proto.Timestamp {
		if with < without {
			return with
		}
		return 0
	})
}

// where returns the timestamps of p for the tenants that have one in mask, and 0 for the others.
func where(p, mask safepoint.Points) safepoint.Points {
	return safepoint.Zip(p, mask, func(at, masked proto.Timestamp) proto.Timestamp {
		if masked == 0 {
			return 0
		}
		return at
	})
}

func later(a, b proto.Timestamp) proto.Timestamp { return max(a, b) }

// needsCount reports whether any hold keeps versions in a range. s may be nil.
func needsCount(s *hold.SafePoints, d *internalpb.Descriptor) bool {
	if s == nil {
		return false
	}
	consumers, backups := horizonsIn(s, d)
	return max(consumers.from().Max(), backups.from().Max()) != 0
}

// outdated reports whether the count may differ at the safe points s, for another reason than a change of a floor.
func (h *held) outdated(s *hold.SafePoints, d *internalpb.Descriptor, applied uint64) bool {
	consumers, backups := horizonsIn(s, d)
	return h.applied != applied || h.consumers.outdated(consumers) || h.backups.outdated(backups)
}

func (l level) outdated(h horizons) bool {
	return !slices.Equal(l.from, h.from()) || l.found.Due != 0 && h.without.Max() >= l.found.Due
}

// A range sits out one round for each restRows rows that its last count has read, and at most restRoundsMax. That is at most
// 4/15 of the history, so it adds little to the old versions for which a tenant pays anyway.
const (
	restRows      = 2000
	restRoundsMax = 4
)

// restRounds returns how many rounds may pass without a count. It is 0 if a hold has moved or ended.
func (h *held) restRounds(s *hold.SafePoints, d *internalpb.Descriptor) int {
	consumers, backups := horizonsIn(s, d)
	if !slices.Equal(h.consumers.from, consumers.from()) || !slices.Equal(h.backups.from, backups.from()) {
		return 0
	}
	rows := 0
	for _, g := range []*mvcc.Garbage{h.consumers.found, h.backups.found} {
		if g.Continued { // a count that has started afresh does not tell the cost of the next
			rows += g.Rows
		}
	}
	return min(rows/restRows, restRoundsMax)
}

// next returns the level for a new count, with the result and the floor as they were.
func (l level) next(h horizons, state *internalpb.RangeState) level {
	var collected safepoint.Points
	for _, p := range safepoint.Parts(state.Past, state.Desc) {
		collected = collected.Append(p.First, p.Collected)
	}
	waiting := safepoint.Zip(l.until, collected, func(until, collected proto.Timestamp) proto.Timestamp {
		if until <= collected {
			return 0
		}
		return until
	})
	from := h.from()
	return level{from: from, until: safepoint.Zip(waiting, where(h.without, from), later), floor: l.floor, found: l.found}
}

// countHeld counts a range in a view. before is the previous count, or nil. It returns nil if there is nothing to count.
func (c *Census) countHeld(
	ctx context.Context, view storage.Reader, state *internalpb.RangeState, s *hold.SafePoints, before *held, p *pacer,
) (*held, error) {
	if before == nil {
		if !needsCount(s, state.Desc) {
			return nil, nil
		}
		before = &held{}
	}
	consumers, backups := horizonsIn(s, state.Desc)
	h := &held{consumers: before.consumers.next(consumers, state), backups: before.backups.next(backups, state),
		bytes: map[proto.TenantID]*internalpb.HeldBytes{}, points: s, applied: state.AppliedIndex,
		removals: state.Past.GetRemovals()}
	consumersAt, backupsAt := where(consumers.without, h.consumers.until), where(backups.without, h.backups.until)
	moved := c.readFloor(ctx, state.Desc, consumersAt, &h.consumers.floor)
	moved = c.readFloor(ctx, state.Desc, backupsAt, &h.backups.floor) || moved
	p.began = time.Now() // waiting for another range is no work
	if before.points != nil && !moved && !before.outdated(s, state.Desc, state.AppliedIndex) {
		h.bytes = before.bytes
		return h, nil
	}
	visited := func(n int) error { return p.visited(ctx, n) }
	ofBackups, err := mvcc.Count{At: backupsAt, After: h.backups.from, Floor: h.backups.floor, Before: h.backups.found,
		Visited: visited}.Run(view, state)
	if err != nil {
		return nil, err
	}
	ofBoth, err := mvcc.Count{At: consumersAt, Floor: h.consumers.floor, Before: h.consumers.found, Visited: visited}.Run(view, state)
	if err != nil {
		return nil, err
	}
	h.backups.found, h.consumers.found = ofBackups, ofBoth
	h.enter(ofBackups, ofBoth)
	if len(h.bytes) == 0 && !needsCount(s, state.Desc) {
		return nil, nil
	}
	return h, nil
}

// enter fills h.bytes from the garbage without the holds of backups, and without those of consumers too.
func (h *held) enter(ofBackups, ofBoth *mvcc.Garbage) {
	for t, g := range ofBackups.ByTenant {
		h.bytes[t] = &internalpb.HeldBytes{Backups: uint64(g.All)}
		if from := h.backups.from.Of(t); from != 0 {
			h.bytes[t].BackupsFrom, h.bytes[t].BackupsChurn = uint64(from), uint64(g.Newer)
		}
	}
	for t, g := range ofBoth.ByTenant {
		if n := g.All - ofBackups.ByTenant[t].All; n > 0 {
			if h.bytes[t] == nil {
				h.bytes[t] = &internalpb.HeldBytes{}
			}
			h.bytes[t].Consumers, h.bytes[t].ConsumersFrom = uint64(n), uint64(h.consumers.from.Of(t))
		}
	}
}

// readFloor updates the floor of the stream that continues after a range, and reports whether it has moved. If the
// stream's last range does not answer, the floor stays, and a later count asks again.
func (c *Census) readFloor(ctx context.Context, d *internalpb.Descriptor, at safepoint.Points, floor *uint64) (moved bool) {
	tenant, name, ok := mvcc.OpenStream(d)
	if !ok || at.Of(tenant) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, floorTimeout)
	defer cancel()
	var resp *mvcc.Response
	cmd, err := mvcc.Parse(mvcc.FloorRequest(tenant, name, at.Of(tenant)))
	if err == nil {
		resp, err = c.cfg.Send(ctx, cmd)
	}
	if err != nil {
		if !errors.Is(err, context.Canceled) {
			c.cfg.Logger.Debug("cannot read the floor of a stream", "range", d.RangeId, "error", err)
		}
		return false
	}
	before := *floor
	*floor = mvcc.FloorIn(resp)
	return *floor != before
}

// of returns the count of a tenant, or nil. h may be nil.
func (h *held) of(t proto.TenantID) *internalpb.HeldBytes {
	if h == nil {
		return nil
	}
	return h.bytes[t]
}

// compare returns the tenants whose counts differ. shrunk is true if any has fewer bytes after. Both may be nil.
func compare(before, after *held) (differ []proto.TenantID, shrunk bool) {
	for _, h := range []*held{before, after} {
		if h != nil {
			differ = slices.AppendSeq(differ, maps.Keys(h.bytes))
		}
	}
	differ = slices.DeleteFunc(differ, func(t proto.TenantID) bool { return gproto.Equal(before.of(t), after.of(t)) })
	total := func(b *internalpb.HeldBytes) uint64 { return b.GetBackups() + b.GetConsumers() }
	return differ, slices.ContainsFunc(differ, func(t proto.TenantID) bool { return total(after.of(t)) < total(before.of(t)) })
}
