package placement

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/proto/watchdog"
)

const (
	// planEveryTicks is the most ticks between two runs of the planner. The planner must run even if
	// activation.needsPlan is false, because some decisions depend on replication progress, and a report of progress
	// does not set that flag.
	planEveryTicks = 25
	// tickGapMaxMs is the longest normal gap between two ticks. After a longer gap, the driver assumes that it was
	// paused and could not receive heartbeats.
	tickGapMaxMs = 1000
)

// ErrSuperseded means that another Activate or Deactivate has ended this activation.
var ErrSuperseded = errors.New("the placement driver was activated or deactivated again meanwhile")

// Driver is the placement driver of one node; it is active while the node leads the system range.
type Driver struct {
	cfg       Config // immutable, except that mu guards Merges, UnreachableAfter and LostAfter
	state     State
	saveToken chan struct{} // holds one token, which a caller of State.Save must take (I6)

	ticked, flushed watchdog.Pulse

	mu struct { // never held across State calls
		watchdog.Mutex
		act           *activation // nil while the driver is not active
		retiredTerm   uint64      // Activate refuses this term and all earlier terms
		deactivations uint64      // counts Deactivate calls, so Activate can detect one
		lastTickMs    int64       // time of the last tick, or of the end of a pause
	}
}

// New returns a driver that is not active.
func New(cfg Config, state State) (*Driver, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	cfg.Wait = wait.OrReal(cfg.Wait)
	d := &Driver{cfg: cfg, state: state, saveToken: make(chan struct{}, 1)}
	d.releaseSaveToken()
	return d, nil
}

// Activate loads the records and makes the driver active for a term of leadership of the system range. It replaces an
// older activation. After an error or a Deactivate it may be called again, even with the same term. It fails with
// ErrSuperseded if Deactivate is called meanwhile, if the driver is already active in this term or a later one, or if a
// later term was deactivated.
func (d *Driver) Activate(ctx context.Context, term uint64) error {
	d.mu.Lock()
	stale, deactivations := d.staleLocked(term), d.mu.deactivations
	d.mu.Unlock()
	if stale {
		return fmt.Errorf("activate the placement driver in term %d: %w", term, ErrSuperseded)
	}
	a, err := d.load(ctx, term)
	if err != nil {
		return fmt.Errorf("activate the placement driver in term %d: %w", term, err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.staleLocked(term) || d.mu.deactivations != deactivations {
		return fmt.Errorf("activate the placement driver in term %d: %w", term, ErrSuperseded)
	}
	now := d.cfg.NowMs()
	for _, m := range a.members {
		m.lastHeartbeatMs = now
	}
	a.updateStates(now, &d.cfg)
	a.plan(&d.cfg) // no range has reported yet, so this only initialises planner and health
	a.survey(&d.cfg)
	d.mu.act, d.mu.lastTickMs = a, now
	d.cfg.Logger.Info("placement driver active",
		"term", term, "nodes", len(a.members), "ranges", len(a.ranges.ordered))
	d.emitActivation(term)
	return nil
}

// staleLocked reports whether term is too old to be activated.
func (d *Driver) staleLocked(term uint64) bool {
	return term <= d.mu.retiredTerm || (d.mu.act != nil && term <= d.mu.act.term)
}

// Deactivate ends the activation, and makes an Activate in flight fail. It does nothing if the driver is active in a
// later term. Requests then fail with NotLeader, but a request that is already saving its records may still succeed.
func (d *Driver) Deactivate(term uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.act != nil && d.mu.act.term > term {
		return
	}
	d.mu.deactivations++
	if term > 0 { // only earlier terms are retired: this term may be activated again
		d.mu.retiredTerm = max(d.mu.retiredTerm, term-1)
	}
	if d.mu.act != nil {
		d.mu.act = nil
		d.cfg.Logger.Info("placement driver deactivated", "term", term)
	}
}

// Active reports whether the driver is active, and in which term.
func (d *Driver) Active() (term uint64, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.act == nil {
		return 0, false
	}
	return d.mu.act.term, true
}

// notLeader is the error of a driver that is not active. Package kv/node/member adds the address of the active driver to it.
func notLeader() error {
	return &rpcerr.NotLeaderError{NotLeader: &vipkvpb.NotLeader{RangeId: uint64(proto.SystemRange)}}
}

// Run calls Tick and Flush periodically, each in its own goroutine, until ctx ends. It returns nil when all goroutines
// have ended.
func (d *Driver) Run(ctx context.Context) error {
	wait.All(d.cfg.Wait, func() { d.tickLoop(ctx) }, func() { d.flushLoop(ctx) }, func() { d.tenantsLoop(ctx) })
	return nil
}

func (d *Driver) tickLoop(ctx context.Context) {
	for d.cfg.Wait.Sleep(ctx, d.cfg.Tick) == nil {
		d.Tick()
		d.ticked.Beat()
	}
}

func (d *Driver) flushLoop(ctx context.Context) {
	failing := false
	for d.cfg.Wait.Sleep(ctx, d.cfg.FlushEvery) == nil {
		flushCtx, cancel := d.cfg.Wait.WithTimeout(ctx, d.cfg.SaveTimeout)
		err := d.Flush(flushCtx)
		cancel()
		if err != nil && !failing && ctx.Err() == nil {
			d.cfg.Logger.Warn("placement records were not saved, trying again", "err", err)
		}
		failing = err != nil
		d.flushed.Beat()
	}
}

// Tick updates the states of the stores and runs the planner. Run calls it.
func (d *Driver) Tick() {
	if d.tick() {
		d.ageProblems()
	}
}

// ageProblems notes the present problems, so that their ages are known when somebody asks.
func (d *Driver) ageProblems() {
	clocks := d.clocks()
	d.mu.Lock()
	defer d.mu.Unlock()
	if a := d.mu.act; a != nil {
		a.problems(&d.cfg, d.cfg.NowMs(), &clocks, a.planner.Troubled(), &schedule.Health{})
	}
}

// tick reports whether this was one of the ticks at which the planner always runs.
func (d *Driver) tick() (periodic bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.mu.act
	if a == nil {
		return false
	}
	now := d.nowLocked()
	d.mu.lastTickMs = now
	awaited := a.awaitedMembers()
	changed := a.updateStates(now, &d.cfg)
	d.emitUnheard(awaited, now)
	for _, m := range changed {
		d.cfg.Logger.Info("store changed its state", "store", m.store(), "state", m.state.String())
		d.emitState(m, now)
	}
	a.ticks++
	if len(changed) > 0 || a.surveyDue() {
		d.findSlowNodes(a, now)
		defer a.survey(&d.cfg) // after the planner has seen the new states
	}
	if !a.needsPlan && a.planner.BusyRanges() == 0 && a.ticks%planEveryTicks != 0 {
		a.planner.Skip()
		return false
	}
	a.needsPlan = false
	for _, e := range a.plan(&d.cfg) {
		d.cfg.Logger.Info("operator", "range", e.Range, "kind", string(e.Kind), "what", e.Text)
		d.emitOperator(e)
	}
	return a.ticks%planEveryTicks == 0
}

// nowLocked returns the time by which an active driver judges the silence of members. If the driver was paused,
// nowLocked first discounts the pause.
func (d *Driver) nowLocked() int64 {
	now := d.cfg.NowMs()
	if gap := now - d.mu.lastTickMs; gap > tickGapMaxMs {
		d.mu.act.discountPause(now, gap)
		d.mu.lastTickMs = now
		d.cfg.Logger.Warn("placement driver was paused", "ms", gap)
	}
	return now
}

// acquireSaveToken takes the token that permits State.Save.
func (d *Driver) acquireSaveToken(ctx context.Context) error {
	return d.cfg.Wait.Await(ctx, d.saveToken)
}

func (d *Driver) releaseSaveToken() { d.saveToken <- struct{}{} }

// Flush saves all changed records, up to FlushMax nodes and FlushMax ranges at a time, and then the next step of an
// upgrade. Run calls it.
func (d *Driver) Flush(ctx context.Context) error {
	if err := d.acquireSaveToken(ctx); err != nil {
		return err
	}
	defer d.releaseSaveToken()
	if err := d.flushAll(ctx); err != nil {
		return err
	}
	d.mu.Lock()
	a := d.mu.act
	d.mu.Unlock()
	if a == nil {
		return nil
	}
	return errors.Join(d.saveSettings(ctx, a, a.settings), d.flushPolicies(ctx, a), d.advanceUpgrade(ctx, a))
}

// flushAll is Flush for a caller that has acquired the token.
func (d *Driver) flushAll(ctx context.Context) error {
	for {
		more, err := d.flushSome(ctx)
		if err != nil || !more {
			return err
		}
	}
}

// flushSome saves one batch of changed records. more is true if further records remain to be saved.
func (d *Driver) flushSome(ctx context.Context) (more bool, err error) {
	d.mu.Lock()
	a := d.mu.act
	if a == nil {
		d.mu.Unlock()
		return false, nil
	}
	nodes := smallestKeys(a.dirtyNodes, d.cfg.FlushMax)
	ranges := smallestKeys(a.dirtyRanges, d.cfg.FlushMax)
	recs := make([]*internalpb.NodeRecord, len(nodes))
	for i, id := range nodes {
		recs[i] = a.dirtyNodes[id]
	}
	descs := make([]*internalpb.Descriptor, len(ranges))
	for i, id := range ranges {
		descs[i] = a.dirtyRanges[id]
	}
	d.mu.Unlock()
	if len(recs)+len(descs) == 0 {
		return false, nil
	}
	var puts []KV
	for i, rec := range recs {
		kv, err := encodeRecord(nodeKey(nodes[i]), rec)
		if err != nil {
			return false, err
		}
		puts = append(puts, kv)
	}
	var deletes [][]byte
	for i, desc := range descs {
		if desc == nil {
			deletes = append(deletes, rangeKey(ranges[i]))
			continue
		}
		kv, err := encodeRecord(rangeKey(ranges[i]), &internalpb.RangeRecord{Desc: desc})
		if err != nil {
			return false, err
		}
		puts = append(puts, kv)
	}
	if err := d.state.Save(ctx, a.term, puts, deletes); err != nil {
		return false, fmt.Errorf("save %d records: %w", len(puts), err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, id := range nodes {
		if a.dirtyNodes[id] == recs[i] {
			delete(a.dirtyNodes, id)
		}
	}
	for i, id := range ranges {
		if a.dirtyRanges[id] == descs[i] {
			delete(a.dirtyRanges, id)
		}
	}
	return len(a.dirtyNodes)+len(a.dirtyRanges) > 0, nil
}

// smallestKeys returns the n smallest keys, sorted.
func smallestKeys[K proto.NodeID | proto.RangeID, V any](m map[K]V, n int) []K {
	keys := slices.Sorted(maps.Keys(m))
	return keys[:min(n, len(keys))]
}
