package tso

import (
	"context"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/wait"
)

// mono returns the monotonic clock in microseconds.
func (o *Oracle) mono() int64 { return o.cfg.MonotonicMs() * usPerMs }

// nowLocked returns the cluster's time in milliseconds at the monotonic reading mono.
func (o *Oracle) nowLocked(mono int64) int64 { return o.mu.time.clock.At(mono) / usPerMs }

// AddReading stores a node's reading, even while the oracle is not serving. This helps after a full stop. The nodes
// then search for the placement driver by sending their heartbeats, which carry readings, to every node. So a new
// oracle already knows their clocks when it starts.
func (o *Oracle) AddReading(r Reading) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.time.readings.put(r, o.mono())
	if !o.mu.time.certain {
		wait.Signal(o.wake)
	}
}

// steer adjusts the time to the nodes' clocks.
func (o *Oracle) steer() {
	members := o.cfg.Members()
	o.logJump(o.steerWith(members))
}

// logJump logs a large step of the time.
func (o *Oracle) logJump(from, to int64) {
	if to-from > loggedJumpMs {
		o.cfg.Logger.Info("the cluster's time was set forward", "from_ms", from, "to_ms", to,
			"by", time.Duration(to-from)*time.Millisecond)
	}
}

// loggedJumpMs is the size above which a jump of the time is logged.
const loggedJumpMs = 1000

// steerWith is steer for the given members. It returns the cluster's time before and after the adjustment, in
// milliseconds.
func (o *Oracle) steerWith(members []proto.NodeID) (from, to int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, _, ok := o.mu.core.Serving(); !ok {
		return 0, 0
	}
	if len(members) > 0 {
		o.mu.time.members = members
	}
	mono := o.mono()
	from = o.nowLocked(mono)
	o.mu.time.steer(mono)
	return from, o.nowLocked(mono)
}

// Time returns the cluster's time in milliseconds since 1970. If the oracle started on a node that remembered no time,
// certain is false until enough nodes have reported their clocks. Until then the time may still jump, so nodes must not
// remember it. ok is false unless the oracle serves.
func (o *Oracle) Time() (ms int64, certain, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	_, _, ok = o.mu.core.Serving()
	return o.nowLocked(o.mono()), o.mu.time.certain, ok
}

// Offsets compares the nodes' wall clocks with the calendar, in milliseconds. offsets[n] is node n's clock minus
// the calendar. The clocks determine an interval in which the calendar should lie. lag is how far it
// is behind that interval, and negative if it is ahead. lag is 0 inside the interval, and also if no majority of the
// clocks has reported. certain means the same as in Time.
func (o *Oracle) Offsets() (offsets map[proto.NodeID]int64, lag int64, certain bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	offsets, lag = o.mu.time.offsets(o.mono())
	for node := range offsets {
		offsets[node] /= usPerMs
	}
	return offsets, lag / usPerMs, o.mu.time.certain
}

// AwaitMember returns once the saved bound names a node that has just joined. Until then, an oracle that starts after a full stop
// would leave out its clock, and might follow a single wrong one (I7). It fails with ErrNotServing or the context's error.
func (o *Oracle) AwaitMember(ctx context.Context, node proto.NodeID) error {
	for {
		members := o.cfg.Members()
		o.mu.Lock()
		_, _, serves := o.mu.core.Serving()
		saved, changed := slices.Contains(o.mu.savedMembers, node), o.mu.changed
		o.mu.Unlock()
		switch {
		case saved:
			return nil
		case !serves || len(members) == 0:
			return ErrNotServing
		case !slices.Contains(members, node): // a lost member counts again only after its next heartbeat
			return nil
		}
		wait.Signal(o.wake)
		if err := o.cfg.Wait.Await(ctx, changed); err != nil {
			return err
		}
	}
}

// upperBoundAheadMaxMs bounds how far TrueTimeUpperBound is ahead of the calendar, which limits the effect of a
// badly wrong clock. It is one year.
const upperBoundAheadMaxMs = 365 * 24 * 3600 * 1000

// TrueTimeUpperBound returns an upper limit for the true time, in milliseconds since 1970, that holds even if any
// minority of the clocks is wrong. It is at most upperBoundAheadMaxMs after the calendar. Use it as the start of
// a period that must not end too early, such as the lifetime of a certificate.
func (o *Oracle) TrueTimeUpperBound() int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	mono := o.mono()
	now := o.mu.time.calendar.At(mono) / usPerMs
	latest := int64(0)
	if e, ok := o.mu.time.readings.estimate(o.mu.time.members, mono); ok {
		latest = e.high
	} else { // without a majority any of the clocks may be the correct one
		for _, sample := range o.mu.time.readings.byNode {
			latest = max(latest, sample.wall+mono)
		}
	}
	return min(max(now, latest/usPerMs), now+upperBoundAheadMaxMs)
}

// Correction is the result of Correct, in milliseconds.
type Correction struct {
	FromMs, ToMs int64 // the cluster's time before and after
	AheadMs      int64 // how far the time is now ahead of the clocks' median, or 0
	CatchUpMs    int64 // how long the cluster's time must run slower to lose AheadMs
	LeadMs       int64 // ToMs minus the calendar
}

// Correct sets the time forward to the median of the nodes' clocks, and the calendar forward or back. It returns once
// both are saved, so that the correction survives a failover. The time never goes back. Correct fails with ErrNotServing,
// ErrFewClocks or the context's error. If it returns the context's error, the time has already been changed.
func (o *Oracle) Correct(ctx context.Context) (Correction, error) {
	return o.jump(ctx, (*timekeeper).jumpToMedian)
}

// Advance is like Correct, but sets the time forward to toMs, whatever the clocks say, and leaves the calendar.
func (o *Oracle) Advance(ctx context.Context, toMs int64) (Correction, error) {
	return o.jump(ctx, func(t *timekeeper, mono int64) (int64, bool) {
		t.clock.Forward(mono, min(toMs, timeMaxMs)*usPerMs)
		t.steer(mono)
		return t.lead(mono), true
	})
}

func (o *Oracle) jump(ctx context.Context, forward func(t *timekeeper, mono int64) (ahead int64, ok bool)) (Correction, error) {
	o.steer() // updates the members
	keepsCalendar := o.cfg.KeepsCalendar != nil && o.cfg.KeepsCalendar()
	o.mu.Lock()
	_, generation, ok := o.mu.core.Serving()
	if !ok {
		o.mu.Unlock()
		return Correction{}, ErrNotServing
	}
	mono := o.mono()
	c := Correction{FromMs: o.nowLocked(mono)}
	leadBefore := o.mu.time.lead(mono)
	ahead, ok := forward(&o.mu.time, mono)
	if !ok {
		o.mu.Unlock()
		return Correction{}, ErrFewClocks
	}
	if !keepsCalendar {
		o.mu.time.calendar = o.mu.time.clock
	}
	o.mu.time.noteJump(mono, leadBefore)
	o.mu.jumps++
	jumps := o.mu.jumps
	c.LeadMs = o.mu.time.lead(mono) / usPerMs
	c.ToMs, c.AheadMs = o.nowLocked(mono), max(0, ahead/usPerMs)
	c.CatchUpMs = c.AheadMs * slewDivisor
	o.mu.Unlock()
	for {
		o.mu.Lock()
		_, currentGeneration, ok := o.mu.core.Serving()
		saved, changed := o.mu.core.bound > c.ToMs && o.mu.savedJumps >= jumps, o.mu.changed
		o.mu.Unlock()
		switch {
		case !ok || currentGeneration != generation:
			return Correction{}, ErrNotServing
		case saved:
			o.cfg.Logger.Info("the cluster's time was corrected", "from_ms", c.FromMs, "to_ms", c.ToMs, "lead_ms", c.LeadMs)
			return c, nil
		}
		wait.Signal(o.wake)
		if err := o.cfg.Wait.Await(ctx, changed); err != nil {
			return c, err
		}
	}
}
