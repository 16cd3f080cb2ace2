// Package census counts the bytes of each tenant in the ranges that a store leads.
//
// A range knows only its own size. That is enough if all its keys are one tenant's. A shared range is counted by a paced
// walk when this store becomes its leader, and each write adds its change of size afterwards. Garbage collection does
// not say whose bytes it removes, so the range is walked again when the counts no longer add up to its size. A range
// that does not change costs no work but a comparison.
//
// While holds keep old versions in a range (package hold), these are counted too, at most once in a round of garbage
// collection. The versions that only backup jobs keep are left out of their tenant's bytes.
package census

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/vipkv/vipkv/kv/tenant/hold"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// After a walk that worked for the time t, a range is not walked for restFactor * t, and at least for restMin.
	restFactor = 50
	restMin    = time.Second
	// With many busy ranges, one would always be due. So all walks share a budget of one part in budgetFactor of the time, and a
	// range is not walked again until that has covered its last walk.
	budgetFactor = 10
	// While a range is written, its counts are always off by the writes in flight. It is then walked only after
	// a garbage collection, for a difference of at least driftBytes, or after driftTime.
	driftBytes = 4 << 20
	driftTime  = time.Minute
	// pointsEvery is how often a Census asks for the safe points. floorTimeout bounds its commands to other ranges.
	pointsEvery  = 500 * time.Millisecond
	floorTimeout = time.Second
)

// Range is the state of a range that this store leads.
type Range struct {
	Descriptor           *internalpb.Descriptor
	Term, Applied, Bytes uint64
	Removals             uint64 // Past.removals
}

// Config configures a Census. All fields are required.
type Config struct {
	// Led yields the ranges that this store leads.
	Led func(yield func(Range) bool)
	// Open returns a view of the store, and the state of a range in it.
	Open func(proto.RangeID) (storage.View, *internalpb.RangeState, error)
	// SafePoints returns recent safe points, and the same pointer until there are newer ones. It is called often. It
	// returns nil if the bytes of holds must not be counted yet (version.Lifecycle).
	SafePoints func(context.Context) (*hold.SafePoints, error)
	// Send executes a command on the leader of its range, as route.Router.Send does.
	Send func(context.Context, *mvcc.Command) (*mvcc.Response, error)
	// Yield waits until the store's gate allows a step of background work.
	Yield  func(context.Context) error
	Logger *slog.Logger
}

// Census is safe for concurrent use, and needs Run.
type Census struct {
	cfg     Config
	hasWork chan struct{} // capacity 1

	mu     sync.Mutex
	ranges map[proto.RangeID]*count
	queue  []*count // the ranges to walk
	pass   uint64   // the number of calls of Changes
	// coveredAt is when the budget will have covered all walks so far.
	coveredAt time.Time
	// points is the latest result of Config.SafePoints. Until there is one, known is false, and no range is reported.
	points *hold.SafePoints
	known  bool
}

type sizes map[proto.TenantID]int64

// count is the state of one range, in one term and with one span.
type count struct {
	Range
	pass   uint64 // the last pass that saw the range
	shared bool

	sizes    sizes // nil: not counted yet
	expected int64 // the size of the range that sizes explains
	sizesDue bool  // a shared range needs a walk
	changed  map[proto.TenantID]struct{}
	reported bool // false: the next report must be whole

	held      *held            // nil: holds keep nothing
	heldKnown bool             // held has been determined at least once
	heldDue   bool             // held may be out of date
	checked   *hold.SafePoints // the safe points for which heldDue was last decided
	rested    int              // the rounds that held has sat out

	queued    bool  // from the decision to walk until the walk's end
	sinceWalk sizes // the changes since the view of the walk in progress, or nil
	walkedAt  time.Time
	restUntil time.Time
	// walkedRemovals is Past.removals in the view from which sizes was counted.
	walkedRemovals uint64
}

// New returns a Census that has counted nothing.
func New(cfg Config) *Census {
	return &Census{cfg: cfg, hasWork: make(chan struct{}, 1), ranges: map[proto.RangeID]*count{}}
}

// Add notes that an applied write has changed a tenant's bytes in a range.
func (c *Census) Add(id proto.RangeID, t proto.TenantID, delta int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.ranges[id]
	if r == nil || !r.shared {
		return
	}
	if r.sinceWalk != nil {
		r.sinceWalk[t] += delta
	}
	if r.sizes != nil {
		r.expected += delta
		r.set(t, r.sizes[t]+delta)
	}
}

func (r *count) set(t proto.TenantID, n int64) {
	if r.sizes[t] == n {
		return
	}
	if r.sizes[t] = n; n == 0 {
		delete(r.sizes, t)
	}
	r.touch(t)
}

// touch puts a tenant into the next report.
func (r *count) touch(t proto.TenantID) {
	if t != proto.SystemTenant && t != keys.InternalTenant {
		if r.changed == nil {
			r.changed = map[proto.TenantID]struct{}{}
		}
		r.changed[t] = struct{}{}
	}
}

// Changes returns the reports about the ranges that have changed since the last call, and schedules walks. If a report
// is lost, the caller must call Resend.
func (c *Census) Changes() (reports []*internalpb.RangeBytes) {
	var led []Range
	for r := range c.cfg.Led {
		led = append(led, r)
	}
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pass++
	for _, state := range led {
		if r := c.observeLocked(state, now); r.sizes != nil && r.heldKnown && (!r.reported || len(r.changed) > 0) {
			reports = append(reports, r.report())
		}
	}
	if len(c.ranges) > len(led) {
		for id, r := range c.ranges {
			if r.pass != c.pass {
				delete(c.ranges, id)
			}
		}
	}
	return reports
}

// observeLocked brings the count of a range up to date, or queues a walk.
func (c *Census) observeLocked(state Range, now time.Time) *count {
	d := state.Descriptor
	r := c.ranges[proto.RangeID(d.RangeId)]
	if r == nil || r.Term != state.Term || r.Descriptor.GetEpoch().GetVersion() != d.GetEpoch().GetVersion() {
		_, tenantEnd := keys.TenantSpan(keys.TenantOf(d.Start))
		r = &count{shared: len(d.End) == 0 || bytes.Compare(d.End, tenantEnd) > 0}
		if !r.shared {
			r.sizes = sizes{}
		}
		c.ranges[proto.RangeID(d.RangeId)] = r
	}
	quiet := r.Applied == state.Applied
	r.Range, r.pass = state, c.pass
	if !c.known {
		return r
	}
	r.checkHeld(c.points)
	if !r.shared {
		r.set(keys.TenantOf(d.Start), int64(state.Bytes))
	} else if drift := int64(state.Bytes) - r.expected; !r.queued {
		collected := state.Removals > r.walkedRemovals && drift < 0
		r.sizesDue = r.sizes == nil || collected ||
			drift != 0 && (quiet || max(drift, -drift) >= driftBytes || now.Sub(r.walkedAt) >= driftTime)
	}
	if (r.sizesDue || r.heldDue) && !r.queued && !now.Before(r.restUntil) {
		r.queued, c.queue = true, append(c.queue, r)
		select {
		case c.hasWork <- struct{}{}:
		default:
		}
	}
	return r
}

// checkHeld decides whether the bytes of holds must be counted at the safe points s.
func (r *count) checkHeld(s *hold.SafePoints) {
	switch h := r.held; {
	case r.queued || r.heldDue:
	case h != nil && len(h.bytes) > 0 && h.removals < r.Removals:
		r.heldDue = true
	case r.checked == s:
	case h == nil:
		r.checked, r.heldDue = s, needsCount(s, r.Descriptor)
	case r.rested < h.restRounds(s, r.Descriptor):
		r.checked, r.rested = s, r.rested+1
	default:
		_, _, open := mvcc.OpenStream(r.Descriptor)
		r.checked, r.heldDue = s, h.points != s && (open || h.outdated(s, r.Descriptor, r.Applied))
	}
	r.heldKnown = r.heldKnown || !r.heldDue && !r.queued
}

func (r *count) report() *internalpb.RangeBytes {
	d := r.Descriptor
	report := &internalpb.RangeBytes{RangeId: d.RangeId, EpochVersion: d.GetEpoch().GetVersion(), Start: d.Start,
		End: d.End, Applied: r.Applied, Whole: !r.reported, Tenants: map[uint32]uint64{}, Held: map[uint32]*internalpb.HeldBytes{}}
	if report.Whole {
		for t := range r.sizes {
			r.touch(t)
		}
	}
	for t := range r.changed {
		held := r.held.of(t)
		if report.Tenants[uint32(t)] = uint64(max(r.sizes[t]-int64(held.GetBackups()), 0)); held != nil {
			report.Held[uint32(t)] = held
		}
	}
	r.changed, r.reported = nil, true
	return report
}

// Resend makes the next reports about the given ranges whole.
func (c *Census) Resend(ranges ...uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range ranges {
		if r := c.ranges[proto.RangeID(id)]; r != nil {
			r.reported = false
		}
	}
}

// ResendAll is Resend for all ranges.
func (c *Census) ResendAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.ranges {
		r.reported = false
	}
}

// Run walks the ranges that Changes has scheduled, one at a time, until ctx ends.
func (c *Census) Run(ctx context.Context) error {
	tick := time.NewTicker(pointsEvery)
	defer tick.Stop()
	for {
		c.readPoints(ctx)
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		case <-c.hasWork:
		}
		c.mu.Lock()
		queue := c.queue
		c.queue = nil
		c.mu.Unlock()
		for _, r := range queue {
			c.recount(ctx, r)
			c.readPoints(ctx)
		}
	}
}

// readPoints updates c.points. After a failure they stay as they are; garbage collection logs it.
func (c *Census) readPoints(ctx context.Context) {
	if points, err := c.cfg.SafePoints(ctx); err == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.points, c.known = points, true
	}
}

// recount replaces the counts of a range by those of a walk.
func (c *Census) recount(ctx context.Context, r *count) {
	c.mu.Lock()
	job := walkJob{desc: r.Descriptor, shared: r.shared, sizesDue: r.sizesDue, points: c.points, held: r.held}
	current := c.ranges[proto.RangeID(job.desc.RangeId)] == r
	r.sinceWalk = sizes{}
	c.mu.Unlock()
	if !current || ctx.Err() != nil {
		return
	}
	w, err := c.walk(ctx, job)
	if err != nil && ctx.Err() == nil && !errors.Is(err, storage.ErrNotFound) { // not found: the range has merged or moved
		c.cfg.Logger.Warn("cannot count the bytes of tenants", "range", job.desc.RangeId, "error", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	since, now := r.sinceWalk, time.Now()
	debt := max(c.coveredAt.Sub(now), 0) + budgetFactor*w.busy
	c.coveredAt = now.Add(debt)
	r.queued, r.sinceWalk, r.restUntil = false, nil, now.Add(max(restMin, restFactor*w.busy, debt))
	if err != nil || !w.valid {
		return
	}
	r.held, r.heldKnown, r.heldDue, r.checked, r.rested = w.held, true, false, job.points, 0
	for _, t := range w.heldChanged {
		r.touch(t)
	}
	if w.sizes == nil {
		return
	}
	r.walkedAt, r.walkedRemovals = now, w.removals
	r.expected = w.total
	for t, delta := range since {
		w.sizes[t] += delta
		r.expected += delta
	}
	if r.sizes == nil {
		r.sizes = sizes{}
	}
	for t := range r.sizes {
		r.set(t, w.sizes[t])
	}
	for t, n := range w.sizes {
		r.set(t, n)
	}
}
