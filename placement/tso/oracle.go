package tso

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/starts"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/proto/watchdog"
)

// ErrNotServing means that this node's oracle does not serve now. No timestamp was handed out. The caller should ask
// the node that leads the system range.
var ErrNotServing = errors.New("the timestamp oracle does not serve on this node")

// ErrFewClocks means that fewer than a majority of the nodes reported their clocks recently, so the time cannot be
// corrected.
var ErrFewClocks = errors.New("too few nodes reported their clocks recently: correcting the " +
	"cluster's time needs a majority: start the missing nodes, then try again")

// Bound is the record that an oracle saves.
type Bound struct {
	Ms uint64 // all timestamps handed out are below this millisecond; 0 if no bound was saved yet
	// Members are the nodes whose clocks determine the cluster's time. Normally Config.Members gets them from the
	// placement driver. They are saved here too, because the next oracle may start before its node's driver is active.
	Members     []proto.NodeID
	LeadMs      int64 // how far the cluster's time is ahead of the calendar
	LeadSinceMs int64 // see Date
	Starts      starts.List
}

// Saver keeps the bound. Both methods fail without effect unless this node leads the system range in the given term.
// Once LoadBound has returned in some term, no save of an older term takes effect.
type Saver interface {
	// LoadBound returns the newest saved bound, or the zero value when none was saved.
	LoadBound(ctx context.Context, term uint64) (Bound, error)
	// SaveBound writes the bound, using the given timestamp as the record's version. After an error the outcome is
	// unknown. The save with the greatest version wins, whatever the order in which saves are applied.
	SaveBound(ctx context.Context, term uint64, bound Bound, at proto.Timestamp) error
}

// Config configures an Oracle. Its numbers must be positive; DefaultConfig sets their normal values.
type Config struct {
	// WindowMs is how far the saved bound lies ahead of the time (normally 3000). A longer window needs fewer saves but
	// makes timestamps jump further at failover.
	WindowMs int64
	// ExtendEvery is how often Run checks the bound and the nodes' clocks (normally 50 ms).
	ExtendEvery time.Duration
	// SaveTimeout bounds each save made by Run (normally 2 s). Only the context of Start bounds the first save.
	SaveTimeout time.Duration
	// WaitersMax is how many requests may wait for a higher bound (normally 10,000). Further ones are refused as
	// throttled.
	WaitersMax int
	// ReadingTTL is how long a node's reading remains valid (normally 10 s). It must span several heartbeats.
	ReadingTTL time.Duration
	// MonotonicMs returns the reading of a monotonic clock in milliseconds, from any starting point.
	MonotonicMs func() int64
	// Self returns the reading of this node's own clocks.
	Self func() Reading
	// Members returns the nodes whose clocks determine the cluster's time, or nil while they are unknown. It may take
	// locks, because the oracle holds none during the call.
	Members func() []proto.NodeID
	// Confirm checks that this node still leads the system range in the given term. It returns nil only if that was
	// true at some moment after Confirm was called. If Confirm fails, Timestamps returns its error.
	Confirm func(ctx context.Context, system proto.RangeID, term uint64) error
	// KeepsCalendar reports whether all nodes know the calendar. If it is nil or false, that stays equal to the time.
	KeepsCalendar func() bool
	// Random draws the id of a start. If it is nil, no starts are recorded.
	Random func() uint64
	// KeepsStarts reports whether all nodes know Bound.Starts. It is required with Random.
	KeepsStarts func() bool
	// Logger receives failed saves and jumps of the time. If it is nil, nothing is logged.
	Logger *slog.Logger
	// Wait provides the timers and blocking operations, so that a simulator can control them. Default wait.Real.
	Wait wait.Scheduler
}

// DefaultConfig returns the defaults. The caller must add MonotonicMs, Self, Members and Confirm.
func DefaultConfig() Config {
	return Config{
		WindowMs:    DefaultWindowMs,
		ExtendEvery: 50 * time.Millisecond,
		SaveTimeout: 2 * time.Second,
		WaitersMax:  10_000,
		ReadingTTL:  10 * time.Second,
	}
}

// Validate checks the config.
func (c Config) Validate() error {
	switch {
	case c.WindowMs < 10:
		return fmt.Errorf("tso: window of %d ms is below 10 ms", c.WindowMs)
	case c.ExtendEvery <= 0 || c.ExtendEvery.Milliseconds() > c.WindowMs/4:
		return fmt.Errorf("tso: ExtendEvery must be positive and at most a quarter of WindowMs")
	case c.SaveTimeout <= 0 || c.WaitersMax <= 0 || c.ReadingTTL <= 0:
		return fmt.Errorf("tso: SaveTimeout, WaitersMax and ReadingTTL must be positive")
	case c.MonotonicMs == nil || c.Self == nil || c.Members == nil || c.Confirm == nil:
		return fmt.Errorf("tso: MonotonicMs, Self, Members and Confirm are required")
	}
	return nil
}

// Oracle hands out timestamps. It adds locking, waiting and I/O to a Core, and is safe for concurrent use.
type Oracle struct {
	cfg   Config
	saver Saver
	wake  chan struct{}  // capacity 1; makes Run check the bound at once
	pulse watchdog.Pulse // of Run

	mu struct { // never held across calls of Saver or of Config's functions, except MonotonicMs
		sync.Mutex
		core         *Core
		time         timekeeper
		savedMembers []proto.NodeID // members in the saved bound
		starts       starts.List    // for the next save
		jumps        uint64         // calls of Correct and Advance; each forces a save
		savedJumps   uint64         // those that the saved bound includes
		waiters      int            // requests that wait for a higher bound
		changed      chan struct{}  // closed and replaced when waiters should try again
	}
}

// New returns a stopped oracle.
func New(cfg Config, saver Saver) (*Oracle, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	cfg.Wait = wait.OrReal(cfg.Wait)
	o := &Oracle{cfg: cfg, saver: saver, wake: make(chan struct{}, 1)}
	o.mu.core = NewCore(cfg.WindowMs)
	o.mu.time.readings = newReadings(cfg.ReadingTTL.Microseconds())
	o.mu.changed = make(chan struct{})
	return o, nil
}

// Start begins to serve for a term of leadership. It loads the saved bound, saves its own, and returns when the oracle
// serves. After an error or a Stop the oracle does not serve and may be started again, even in the same term. Start
// fails with ErrSuperseded if Stop is called meanwhile, if the oracle is already running in this term or a later one,
// or if Stop was called earlier with a later term.
func (o *Oracle) Start(ctx context.Context, term uint64) error {
	o.mu.Lock()
	generation, err := o.mu.core.Start(term)
	o.signalLocked()
	o.mu.Unlock()
	if err != nil {
		return err
	}
	if err := o.loadAndSaveFirst(ctx, term, generation); err != nil {
		o.mu.Lock()
		o.mu.core.Abort(generation)
		o.signalLocked()
		o.mu.Unlock()
		return fmt.Errorf("start the oracle in term %d: %w", term, err)
	}
	return nil
}

// loadAndSaveFirst does the I/O of Start: it loads the bound and saves the incarnation's first bound.
func (o *Oracle) loadAndSaveFirst(ctx context.Context, term, generation uint64) error {
	bound, err := o.saver.LoadBound(ctx, term)
	if err != nil {
		return fmt.Errorf("load the bound: %w", err)
	}
	if bound.Ms > math.MaxInt64>>proto.TimestampLogicalBits {
		return fmt.Errorf("load the bound: %d ms is too large for a timestamp", bound.Ms)
	}
	bound = o.withStart(bound)
	s, members, err := o.prepareFirstSave(generation, bound)
	if err != nil {
		return err
	}
	date, _ := o.Date()
	if bound.Ms != 0 && o.cfg.Self().ClusterMs == 0 { // otherwise the time has run on
		o.logJump(int64(bound.Ms), date.Ms)
	}
	err = o.saver.SaveBound(ctx, term, Bound{uint64(s.BoundMs), members, date.LeadMs, date.LeadSinceMs, bound.Starts}, s.Version)
	if err != nil {
		return fmt.Errorf("save the first bound: %w", err)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.savedLocked(s, members)
}

// savedLocked records an acknowledged save and wakes the waiting requests. If the incarnation has ended meanwhile, it
// changes nothing and returns ErrSuperseded (I4).
func (o *Oracle) savedLocked(s PendingSave, members []proto.NodeID) error {
	if err := o.mu.core.Saved(s); err != nil {
		return err
	}
	o.mu.savedMembers = members
	o.signalLocked()
	return nil
}

// prepareFirstSave starts the cluster's time for an incarnation that has loaded its bound, and returns the first save
// together with the members to store in it.
func (o *Oracle) prepareFirstSave(
	generation uint64, bound Bound,
) (PendingSave, []proto.NodeID, error) {
	self, members := o.cfg.Self(), bound.Members
	if bound.Ms == 0 { // a new cluster, of which this is the only node
		members = []proto.NodeID{self.Node}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mu.core.generation != generation {
		return PendingSave{}, nil, ErrSuperseded
	}
	o.mu.starts = bound.Starts
	mono := o.mono()
	// A bound normally lies one window ahead of the time at which it was saved. So the previous oracle's time had
	// reached at least the bound minus the window.
	o.mu.time.startTime(mono, (int64(bound.Ms)-o.cfg.WindowMs)*usPerMs, bound.LeadMs*usPerMs, self, members)
	o.mu.time.continueLead(mono, bound.LeadSinceMs*usPerMs)
	s, err := o.mu.core.Loaded(generation, int64(bound.Ms), o.nowLocked(mono))
	return s, members, err
}

// Stop ends an incarnation of this term or an earlier one, as Core.Stop does. Its waiting requests fail.
func (o *Oracle) Stop(term uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.core.Stop(term)
	o.signalLocked()
}

// Serving reports whether the oracle serves, and for which term.
func (o *Oracle) Serving() (term uint64, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	term, _, ok = o.mu.core.Serving()
	return term, ok
}

// Timestamps takes count consecutive timestamps, 1 to CountMax: first, first+1, and so on. It waits while a higher
// bound is saved. It fails with ErrNotServing, with ThrottledError if too many requests are waiting, with
// InvalidArgumentError for a bad count, or with an error from Config.Confirm or the context.
func (o *Oracle) Timestamps(ctx context.Context, count uint32) (first proto.Timestamp, err error) {
	if err := checkCount(int64(count)); err != nil {
		return 0, err
	}
	for waited := false; ; waited = true {
		first, term, retry, err := o.take(count, waited)
		if err != nil {
			return 0, err
		}
		if retry == nil { // the block is taken
			// Confirm the leadership (I5). If this node was paused, a new leader may have handed out later timestamps
			// meanwhile.
			if err := o.cfg.Confirm(ctx, proto.SystemRange, term); err != nil {
				return 0, err
			}
			return first, nil
		}
		if err := o.cfg.Wait.Await(ctx, retry); err != nil {
			o.mu.Lock()
			o.mu.waiters--
			o.mu.Unlock()
			return 0, err
		}
	}
}

func checkCount(count int64) error {
	if count < 1 || count > CountMax {
		return rpcerr.Invalid("count", fmt.Sprintf("must be 1 to %d", CountMax))
	}
	return nil
}

// take makes one attempt to allocate a block. Unless it fails, there are two outcomes:
//   - The block fits below the bound. take returns its first timestamp and the oracle's term, and retry is nil.
//   - The block does not fit. take counts the caller in o.mu.waiters, and the caller must wait until retry is closed.
//
// After such a wait the caller sets waited, and take removes the caller from the count.
func (o *Oracle) take(
	count uint32, waited bool,
) (first proto.Timestamp, term uint64, retry <-chan struct{}, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if waited {
		o.mu.waiters--
	}
	term, _, ok := o.mu.core.Serving()
	if !ok {
		return 0, 0, nil, ErrNotServing
	}
	if first, ok := o.mu.core.Take(count, o.nowLocked(o.mono())); ok {
		return first, term, nil, nil
	}
	if o.mu.waiters >= o.cfg.WaitersMax {
		return 0, 0, nil, rpcerr.Throttled("too many requests wait for timestamps", o.cfg.ExtendEvery)
	}
	o.mu.waiters++
	wait.Signal(o.wake)
	return 0, 0, o.mu.changed, nil
}

// signalLocked wakes the waiting requests and Run.
func (o *Oracle) signalLocked() {
	close(o.mu.changed)
	o.mu.changed = make(chan struct{})
	wait.Signal(o.wake)
}

// Run raises the bound before it is reached, and keeps the time close to the nodes' clocks, until ctx ends. It returns
// nil. A failed save is retried after ExtendEvery; meanwhile the oracle serves below the old bound.
func (o *Oracle) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		pause, cancel := o.cfg.Wait.WithTimeout(ctx, o.cfg.ExtendEvery)
		_ = o.cfg.Wait.Await(pause, o.wake) // a timeout means that the regular check is due
		cancel()
		if ctx.Err() != nil {
			return nil
		}
		o.steer()
		o.pulse.Beat()
		if err := o.extend(ctx); err != nil {
			// Back off after a failed save. Waiting requests would otherwise trigger a retry at once.
			_ = o.cfg.Wait.Sleep(ctx, o.cfg.ExtendEvery)
		}
	}
	return nil
}

// extend saves a new bound if one is due. It logs and returns the error of a failed save.
func (o *Oracle) extend(ctx context.Context) error {
	first := o.firstStartID()
	o.mu.Lock()
	mono := o.mono()
	members, jumps := o.mu.time.members, o.mu.jumps
	leadMs, leadSinceMs := o.mu.time.leadMs(mono)
	s, due := o.mu.core.Extend(o.nowLocked(mono), first != 0 || jumps > o.mu.savedJumps || !slices.Equal(members, o.mu.savedMembers))
	if due && first != 0 {
		o.mu.starts = o.mu.starts.With(first, uint64(s.Version))
	}
	bound := Bound{uint64(s.BoundMs), members, leadMs, leadSinceMs, o.mu.starts}
	o.mu.Unlock()
	if !due {
		return nil
	}
	saveCtx, cancel := o.cfg.Wait.WithTimeout(ctx, o.cfg.SaveTimeout)
	o.pulse.Leave()
	err := o.saver.SaveBound(saveCtx, s.Term, bound, s.Version)
	o.pulse.Return()
	cancel()
	o.mu.Lock()
	defer o.mu.Unlock()
	if err != nil {
		o.mu.core.SaveFailed(s)
		o.cfg.Logger.Warn("timestamp bound was not saved", "term", s.Term, "err", err)
		return err
	}
	if o.savedLocked(s, members) == nil { // a superseded save needs no retry
		o.mu.savedJumps = jumps
	}
	return nil
}
