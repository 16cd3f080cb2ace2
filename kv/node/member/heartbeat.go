package member

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/proto/watchdog"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
	"github.com/vipkv/vipkv/txn/fair"
)

// stepsMax bounds the scheduling steps that a node carries out concurrently. The driver resends steps that were dropped
// because of this limit.
const stepsMax = 16

// hurryFactor is how many times as often a node reports while a load waits for its steps. Each step of a move takes a heartbeat.
const hurryFactor = 4

// reporter sends heartbeats to the placement driver and carries out the scheduling steps in the answers.
type reporter struct {
	store       *raftstore.Calls
	engine      engine.Engine
	ranges      *rangesServer
	client      *placementClient
	peers       *Peers
	links       *links
	interval    time.Duration
	orphanTicks int // see Config.OrphanTicks
	self        *internalpb.NodeInfo
	info        StoreInfo
	log         *slog.Logger
	wait        wait.Scheduler
	monotonicMs func() int64
	time        *clusterTime
	version     *savedVersion
	load        *loadReporter
	scheduler   *fair.Scheduler
	overload    overloadReporter
	pace        func() *internalpb.Pace  // see Config.Pace
	unfit       func() bool              // see Config.Unfit
	starved     atomic.Bool              // the driver counts this node as slow
	hurried     atomic.Bool              // see hurryFactor
	served      atomic.Pointer[[]uint32] // the tenants whose calls this node accepts, sorted; nil: all
	pulse       watchdog.Pulse           // of run
	stepEnded   chan struct{}            // capacity 1: signals that a step has ended

	// stopping is set by announceStop. Heartbeats carry it in the field Draining, which is unrelated to DrainNode.
	stopping  atomic.Bool
	wake      chan struct{} // capacity 1: requests a heartbeat at once
	announced chan struct{} // capacity 1: signals that the driver knows that this node is stopping
	slow      slowDisk      // owned by run
	// changesOnly is true if the driver has the previous report, so that the next heartbeat need only report changes.
	// Owned by run.
	changesOnly bool
	// settingsRevision is the revision of the settings that the store has saved. Owned by run.
	settingsRevision uint64
	onSettings       func(map[string]string) // see Config.OnSettings

	mu sync.Mutex
	// running is the set of ranges with a step in progress. It also contains the special key allRanges while
	// shedLeaders runs.
	running      map[proto.RangeID]bool
	everAnswered bool                      // the driver has answered at least one heartbeat
	lastAnswerMs int64                     // time of the driver's last answer, if everAnswered
	failure      error                     // the error of the newest heartbeat, or nil
	health       *internalpb.ClusterHealth // from the driver's last answer
	standing     standing
}

// run sends heartbeats until ctx ends, then waits for the steps that it started.
func (r *reporter) run(ctx context.Context) error {
	defer r.awaitSteps()
	r.store.NotifySlowDisk(r.wake)
	for sequence := uint64(1); ; sequence++ {
		err := r.beat(ctx, sequence)
		r.pulse.Beat()
		r.mu.Lock()
		before := r.failure
		r.failure = err
		r.mu.Unlock()
		switch {
		case ctx.Err() != nil:
		case err != nil && before == nil:
			r.log.Warn("a heartbeat failed", "error", err)
		case err == nil && before != nil:
			r.log.Info("the placement driver answers again")
		}
		interval := r.interval
		if err == nil && r.hurried.Load() {
			interval /= hurryFactor
		}
		pause, cancel := r.wait.WithTimeout(ctx, interval)
		_ = r.wait.Await(pause, r.wake) // ends early when a heartbeat is requested
		cancel()
		if ctx.Err() != nil {
			return nil
		}
	}
}

// announceIfNew asks for a heartbeat at once if this store has become the first leader of a range. Routers do not find the
// right-hand side of a split until the driver has that report.
func (r *reporter) announceIfNew(id proto.RangeID) {
	if st, ok := r.store.Status(id); ok && st.Leads && st.Term == replica.InitialTerm+1 {
		wait.Signal(r.wake)
	}
}

// announceResize asks for a heartbeat at once. A range that has split or merged refuses all commands with its old
// descriptor, and routers get the new one only from the driver.
func (r *reporter) announceResize() { wait.Signal(r.wake) }

// announceTimeout bounds how long a stopping node waits for the driver to acknowledge that the node is stopping.
const announceTimeout = 300 * time.Millisecond

// announceStop notifies the driver that this node is stopping. The node must do so before it transfers the leadership
// of its ranges. Otherwise the driver would see a live store without leaders, and move leaders back to it.
func (r *reporter) announceStop(ctx context.Context) {
	r.stopping.Store(true)
	wait.Signal(r.wake)
	ctx, cancel := r.wait.WithTimeout(ctx, announceTimeout)
	defer cancel()
	_ = r.wait.Await(ctx, r.announced) // best effort
}

func (r *reporter) beatTimeout() time.Duration { return 4*r.interval + time.Second }

// beat sends one heartbeat and acts on the answer.
func (r *reporter) beat(ctx context.Context, sequence uint64) error {
	beatCtx, cancel := r.wait.WithTimeout(ctx, r.beatTimeout())
	defer cancel()
	req, err := r.store.Report(beatCtx, r.orphanTicks, r.changesOnly)
	r.changesOnly = false // until the driver has acknowledged this report
	if err != nil {
		return err
	}
	slow := r.checkSlowDisk(ctx)
	r.pulse.Leave() // for the engine
	disk, stats := r.store.Space(), r.engine.Metrics()
	req.Node, req.Store, req.Sequence = r.self, r.info.report(), sequence
	req.UsedBytes, req.CapacityBytes, req.Scrub = stats.DiskBytes, disk.TotalBytes, stats.Scrub
	req.AvailableBytes, req.ReserveBytes, req.LowDisk = disk.FreeBytes, disk.ReserveBytes, disk.Low
	req.JournalShare = journalShare(stats.JournalBytes, disk)
	stopping := r.stopping.Load()
	req.Draining, req.SlowDisk, req.Unreached = stopping || r.unfit != nil && r.unfit(), slow, r.links.unreached()
	req.Unconfirmed = r.links.unconfirmed()
	req.Load = r.loadReport(req.ChangesOnly)
	r.pulse.Return()
	req.Overload = r.overload.observe(r.monotonicMs(), r.scheduler.Shedding(), r.scheduler.Load(), r.scheduler.CallCounts())
	if r.pace != nil {
		if req.Pace = r.pace(); req.Pace != nil {
			req.Pace.Slow = r.starved.Load()
		}
	}
	req.Saved = r.version.report()
	req.Saved.SettingsRevision = r.settingsRevision
	var resp *internalpb.HeartbeatResponse
	send := func(ctx context.Context, driver internalpb.PlacementClient) (err error) {
		clocks := r.time.reading(r.info.NodeID) // read the clocks again for each attempt
		req.ClockMs, req.ClusterMs = clocks.WallMs, clocks.ClusterMs
		if driver == nil { // the driver to try is this node's own, which needs no client
			resp, err = r.client.self.Load().Heartbeat(ctx, req)
		} else {
			resp, err = driver.Heartbeat(ctx, req)
		}
		return err
	}
	if err := r.client.call(beatCtx, send); err != nil {
		return err
	}
	r.time.observe(resp)
	if resp.WantsAll { // the driver lacks the previous report, so send a full one
		r.pulse.Beat() // the watchdog allows one timeout between two beats
		return r.beat(ctx, sequence)
	}
	r.changesOnly = true
	r.starved.Store(resp.Slow)
	r.hurried.Store(resp.Hurry)
	r.adoptPool(resp.Exclusive)
	if stopping {
		wait.Signal(r.announced)
	}
	verdict := verdictOf(resp, req.Unconfirmed, r.links.reached())
	r.mu.Lock()
	r.everAnswered, r.lastAnswerMs, r.health = true, r.monotonicMs(), resp.Health
	r.standing.observe(verdict, r.lastAnswerMs, r.patience())
	r.mu.Unlock()
	for _, o := range resp.Gone {
		if o.Merged {
			r.store.NotifyMerged(proto.RangeID(o.RangeId))
		} else {
			r.store.NotifyRemoved(proto.RangeID(o.RangeId), proto.ReplicaID(o.ReplicaId))
		}
	}
	for _, step := range resp.Steps {
		r.startStep(ctx, step)
	}
	if resp.Capacity != nil {
		r.load.pools.Store(resp.Capacity)
	}
	r.pulse.Leave()
	defer r.pulse.Return()
	return errors.Join(r.peers.Update(resp), r.adopt(resp))
}

// adopt saves the cluster's records from the driver's answer. If they are news, the next heartbeat follows at once,
// because an administrator waits for its report.
func (r *reporter) adopt(resp *internalpb.HeartbeatResponse) error {
	news, err := r.version.adopt(resp.Version)
	if news {
		r.log.Info("cluster version saved", "version", r.version.report().Version, "format", uint32(r.version.format))
	}
	newSettings, settingsErr := r.adoptSettings(resp.Settings)
	if news || newSettings {
		wait.Signal(r.wake)
	}
	return errors.Join(err, settingsErr)
}

// Slow reports whether the placement driver counts this node as starved of CPU.
func (m *Member) Slow() bool { return m.reporter.starved.Load() }

// checkSlowDisk reports whether this store's disk was slow recently. When the disk becomes slow, it sheds the leaders.
func (r *reporter) checkSlowDisk(ctx context.Context) bool {
	wasSlow := r.slow.isSlow
	isSlow := r.slow.recentlySlow(r.store.SlowDisk(), r.monotonicMs())
	switch {
	case isSlow && !wasSlow:
		r.log.Warn("the disk is slower than on other nodes: this node leads no ranges for now")
		r.shedLeaders(ctx)
	case wasSlow && !isSlow:
		r.log.Info("the disk is no longer slower than on other nodes")
		r.store.NotifySlowDisk(r.wake) // a notification fires only once, so request the next one
	}
	return isSlow
}

// slowDiskFor is how long a store avoids leadership after its disk was found to be slow. A disk is slow if a quorum of
// other replicas commits entries before this store has written them.
const slowDiskFor = 30 * time.Second

// slowDisk remembers when the disk was last found to be slow.
type slowDisk struct {
	count     uint64 // the count that was passed to the last call of recentlySlow
	changedMs int64  // when count last changed, in milliseconds of the monotonic clock
	isSlow    bool   // the result of the last call of recentlySlow
}

// recentlySlow reports whether the disk was slow within the last slowDiskFor. count is the number of Raft ticks in
// which the store has found its disk slow.
func (s *slowDisk) recentlySlow(count uint64, nowMs int64) bool {
	if count != s.count {
		s.count, s.changedMs = count, nowMs
	}
	s.isSlow = s.count > 0 && nowMs-s.changedMs < slowDiskFor.Milliseconds()
	return s.isSlow
}

// startStep carries out a step in the background, unless another step of its range is in progress. A stale change of
// replicas is harmless: it carries the epoch for which it was decided, and fails if the range has changed since.
func (r *reporter) startStep(ctx context.Context, step *internalpb.AdminRangeRequest) {
	id := proto.RangeID(step.RangeId)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.running[id] || len(r.running) >= stepsMax {
		return
	}
	r.beginLocked(id, func() { // the step has its own timeouts
		if _, err := r.ranges.step(ctx, step); err != nil && ctx.Err() == nil {
			r.log.Info("a step was not carried out", "range", uint64(id), "error", err)
		} else if r.hurried.Load() && step.GetSplit() == nil { // a split may succeed without effect, and would be repeated at once
			wait.Signal(r.wake)
		}
	})
}

// beginLocked runs f in the background, and keeps id in r.running until f returns.
func (r *reporter) beginLocked(id proto.RangeID, f func()) {
	r.running[id] = true
	r.wait.Go(func() {
		f()
		r.mu.Lock()
		delete(r.running, id)
		r.mu.Unlock()
		wait.Signal(r.stepEnded)
	})
}

// allRanges is the key in reporter.running for shedLeaders, which concerns all ranges of this store.
const allRanges proto.RangeID = 0

// shedLeaders transfers the leadership of all ranges in the background, because the disk is slow. Without this, the
// store would keep leading an idle range until a write to that range has been delayed, or until the driver moves the
// leader. This matters most for the system range: it is often idle, but its leader issues the timestamps for all
// writes.
func (r *reporter) shedLeaders(ctx context.Context) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.running[allRanges] {
		r.beginLocked(allRanges, func() { r.store.HandOver(ctx) })
	}
}

// awaitSteps waits until no step is in progress.
func (r *reporter) awaitSteps() {
	for {
		r.mu.Lock()
		n := len(r.running)
		r.mu.Unlock()
		if n == 0 {
			return
		}
		_ = r.wait.Await(context.Background(), r.stepEnded) // a step always ends
	}
}

// sinceLastAnswer returns the time since the driver last answered, and the error of the latest heartbeat. The time is
// math.MaxInt64 if the driver has never answered.
func (r *reporter) sinceLastAnswer() (time.Duration, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.everAnswered {
		return math.MaxInt64, r.failure
	}
	return time.Duration(r.monotonicMs()-r.lastAnswerMs) * time.Millisecond, r.failure
}

// clusterHealth returns the cluster's health from the driver's last answer. ok is false before the first answer.
func (r *reporter) clusterHealth() (h *internalpb.ClusterHealth, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.health, r.health != nil
}
