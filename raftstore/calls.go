package raftstore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/proto"
	clusterevent "github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/replica"
	"github.com/vipkv/vipkv/raftstore/support"
)

// ErrStopped is returned when a store stops or fails during a call.
var ErrStopped = errors.New("the store has stopped")

// errStoppedBefore wraps ErrStopped for a call that never reached a core, and so had no effect.
var errStoppedBefore = fmt.Errorf("%w before the call", ErrStopped)

// Calls is the API that a store offers to the rest of the node. It turns each call into an event for a core and waits
// for the effect that answers it. Store embeds Calls. It is a separate type so that the simulator can use it without a
// Store.
type Calls struct {
	Viewer             // immutable
	cfg    CallsConfig // immutable

	lastID    atomic.Uint64                // the id of the newest call of any kind
	proposals waiters[replica.Outcome]     // pending calls of propose
	reads     waiters[replica.ReadOutcome] // pending calls of Confirm
	coreRuns  waiters[struct{}]            // pending calls of runOnCore

	liveness     liveness
	statuses     sync.Map     // proto.RangeID -> *statusCell; publish changes it
	replicaCount atomic.Int64 // the number of entries in statuses
	slowDisk     slowDisk
	space        atomic.Pointer[Space]
	journals     atomic.Pointer[journalSizes]
	wakeSplits   chan struct{} // capacity 1; wakes RunSplits when a range is too large
	splitBytes   atomic.Uint64 // CallsConfig.SplitBytes, or what SetSplitBytes has set
	onCheckpoint atomic.Pointer[func(replica.Checkpoint)]
	onResize     atomic.Pointer[func()]
	onLeader     atomic.Pointer[func(*internalpb.Descriptor, proto.StoreID)]
}

// statusCell holds a replica's status, which changes with each apply. Replacing an entry of a sync.Map would allocate.
type statusCell = atomic.Pointer[replica.Status]

// Viewer is the part of a store's engine that the rest of the node may use.
type Viewer interface {
	// NewView returns a view of the applied state.
	NewView() storage.View
}

// CallsConfig configures Calls.
type CallsConfig struct {
	Store proto.StoreID
	// Offer passes an event to the core that owns the range. It returns false if the core's queue is full.
	Offer func(id proto.RangeID, f func(*replica.Core)) bool
	// Broadcast passes an event to all cores. Each core receives the events in the order of the Broadcast calls.
	// Broadcast never blocks and never drops an event.
	Broadcast func(f func(*replica.Core))
	// Workers is the number of cores. A range belongs to the core with the number id % Workers.
	Workers int
	// Engine is the store's engine.
	Engine Viewer
	// AllocateRange and SplitPoint are as in Config.
	AllocateRange func(context.Context) (proto.RangeID, error)
	SplitPoint    func(r storage.Reader, key []byte) ([]byte, error)
	// SplitBytes and SplitInterval are as in Config.
	SplitBytes    uint64
	SplitInterval time.Duration
	// TransferTimeout bounds the duration of a transfer of leadership.
	TransferTimeout time.Duration
	// Support configures the heartbeats between stores. Send sends such a heartbeat or its answer, and must not block.
	Support support.Config
	Send    func(*internalpb.RaftMessage)
	// NoLeases makes every read ask a quorum. It is for systems on which Clock stops while the machine is suspended.
	NoLeases bool
	// Clock is a monotonic clock that keeps running while the machine is suspended.
	Clock func() time.Duration
	// Wait performs all blocking, so that the simulator can control it. nil selects real time.
	Wait   wait.Scheduler
	Logger *slog.Logger
	// Events, if set, receives the splits.
	Events clusterevent.Sink
	// ProposeTable, if set, carries out Propose for a write with AsTable.
	ProposeTable func(context.Context, proto.RangeID, *internalpb.Command) error
	// OnQueueFull is called for each proposal that a full queue refuses, OnSplit for each split. Both can be nil.
	OnQueueFull, OnSplit func()
}

// NewCalls returns a Calls with no replicas and no pending calls.
func NewCalls(cfg CallsConfig) *Calls {
	cfg.Wait = wait.OrReal(cfg.Wait)
	for _, f := range []*func(){&cfg.OnQueueFull, &cfg.OnSplit} {
		if *f == nil {
			*f = func() {}
		}
	}
	s := &Calls{Viewer: cfg.Engine, cfg: cfg, wakeSplits: make(chan struct{}, 1)}
	s.splitBytes.Store(cfg.SplitBytes)
	s.liveness.table = support.New(cfg.Support, int64(cfg.Clock()))
	s.liveness.view.Store(s.liveness.table.View())
	return s
}

// Outlets holds the callbacks for those effects of a core that need a disk, a network or another core. In a Store, the
// callbacks pass the effects to goroutines; in the simulator, to the scheduler.
type Outlets struct {
	// Write queues the log steps and the apply step. An apply step with token 0 is empty, and is skipped. Write returns
	// false if the store has stopped; Dispatch then drops the remaining effects.
	Write func(log []replica.LogStep, apply replica.LogStep) bool

	// These receive the elements of Effects.Messages, Handoffs, Reservations, Dropped and Snapshots, respectively.
	Send     func(*internalpb.RaftMessage)
	Handoff  func(replica.Handoff)
	Reserved func(replica.Reservation)
	Dropped  func(snapshot uint64)
	Snapshot func(replica.SendSnapshot)
}

// Dispatch carries out the effects of a core. e.Fatal must be nil. Dispatch publishes the statuses before it delivers
// the outcomes of proposals and reads, so a caller that has its outcome sees a status that reflects it (S4). Outcomes
// for callers that have stopped waiting are dropped. Last, it passes the remaining effects to the Outlets.
func (s *Calls) Dispatch(e *replica.Effects, to Outlets) {
	for i := range e.Statuses {
		s.publish(&e.Statuses[i])
	}
	s.announceCheckpoints(e.Checkpoints)
	for _, store := range e.Supporters {
		s.requestSupport(store)
	}
	if e.SlowDisk {
		s.noteSlowDisk()
	}
	for i := range e.Outcomes {
		s.proposals.answer(e.Outcomes[i].Proposal, e.Outcomes[i])
	}
	for i := range e.Reads {
		s.reads.answer(e.Reads[i].Read, e.Reads[i])
	}
	if !to.Write(e.Log, replica.LogStep{Token: e.Apply.Token, Batch: e.Apply.Batch}) {
		return
	}
	for _, m := range e.Messages {
		to.Send(m)
	}
	for _, h := range e.Handoffs {
		to.Handoff(h)
	}
	for _, r := range e.Reservations {
		to.Reserved(r)
	}
	for _, id := range e.Dropped {
		to.Dropped(id)
	}
	for _, snap := range e.Snapshots {
		to.Snapshot(snap)
	}
}

// OnLeader registers f to be called when a replica on this store learns of a new leader. f receives the range's
// descriptor and the leader's store, and must not block. It is not called if the replica's descriptor does not list the
// leader at that time, for example because the replica is uninitialised.
func (s *Calls) OnLeader(f func(d *internalpb.Descriptor, leader proto.StoreID)) {
	s.onLeader.Store(&f)
}

// OnResize registers f to be called when a range that this store leads has split or merged. f must not block.
func (s *Calls) OnResize(f func()) { s.onResize.Store(&f) }

// publish makes st the current status of its replica. It also calls the callbacks of OnLeader and OnResize, and wakes
// RunSplits if the range is too large.
func (s *Calls) publish(st *replica.Status) {
	if st.Removed {
		if _, known := s.statuses.LoadAndDelete(st.Range); known {
			s.replicaCount.Add(-1)
		}
		return
	}
	var old *replica.Status
	if cell, known := s.statuses.Load(st.Range); known {
		old = cell.(*statusCell).Swap(st)
	} else { // only the range's worker adds its cell
		cell := new(statusCell)
		cell.Store(st)
		s.statuses.Store(st.Range, cell)
		s.replicaCount.Add(1)
	}
	if old == nil || old.Leader != st.Leader {
		f, leader := s.onLeader.Load(), storeOf(st.Descriptor, st.Leader)
		if f != nil && leader != 0 {
			(*f)(st.Descriptor, leader)
		}
	}
	if f := s.onResize.Load(); f != nil && st.Leads && old != nil &&
		old.Descriptor.GetEpoch().GetVersion() != st.Descriptor.GetEpoch().GetVersion() {
		(*f)()
	}
	if s.isOversized(st) {
		wait.Signal(s.wakeSplits)
	}
}

// Status returns the status of this store's replica of a range, or false if the store has none.
func (s *Calls) Status(id proto.RangeID) (*replica.Status, bool) {
	v, ok := s.statuses.Load(id)
	if !ok {
		return nil, false
	}
	return v.(*statusCell).Load(), true
}

// Leader returns the store that leads a range, and the Raft term, as far as the replica on this store knows. The store
// is 0 if the leader is unknown.
func (s *Calls) Leader(id proto.RangeID) (leader proto.StoreID, term uint64) {
	st, ok := s.Status(id)
	if !ok {
		return 0, 0
	}
	return storeOf(st.Descriptor, st.Leader), st.Term
}

// Statuses calls f with the status of every replica on this store, in no order, until f returns false.
func (s *Calls) Statuses(f func(*replica.Status) bool) {
	s.statuses.Range(func(_, v any) bool { return f(v.(*statusCell).Load()) })
}

// Stop fails all pending calls and all later ones. A pending proposal gets an AmbiguousError. Reads and later proposals
// get a NotLeaderError. Any other call gets ErrStopped.
func (s *Calls) Stop() {
	// Reads must end before proposals. When a proposal ends with an unknown outcome, its caller releases the latches
	// (in-memory locks) that keep reads of the same keys waiting. The next leader may still commit the write. So a read
	// that this store confirmed afterwards could miss the write.
	s.liveness.stop()
	s.reads.stop()
	s.proposals.stop()
	s.coreRuns.stop()
}

// waiters maps the ids of pending calls to their waiters. The zero value is ready.
type waiters[T any] struct {
	mu      sync.Mutex
	m       map[uint64]*waiter[T]
	stopped bool
}

// waiter is one pending call. Its fields are guarded by waiters.mu until ended is set.
type waiter[T any] struct {
	wake     chan struct{} // capacity 1; signalled when the call ends, and shared by the calls of one add
	ended    bool
	answered bool // false: the store has stopped
	value    T
}

// err returns the error of a call that has ended.
func (c *waiter[T]) err() error {
	if !c.answered {
		return ErrStopped
	}
	return nil
}

// add registers calls under consecutive ids, and returns the first. It returns false if the store has stopped.
func (w *waiters[T]) add(s *Calls, calls []waiter[T]) (first uint64, ok bool) {
	n, wake := uint64(len(calls)), make(chan struct{}, 1)
	first = s.lastID.Add(n) - n + 1
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopped {
		return 0, false
	}
	if w.m == nil {
		w.m = map[uint64]*waiter[T]{}
	}
	for i := range calls {
		calls[i].wake, w.m[first+uint64(i)] = wake, &calls[i]
	}
	return first, true
}

// call posts an event to the core that owns the range, and waits for the answer. The event calls start on the core's
// goroutine, with a new call id that the answer must carry. call can fail with ErrStopped, with the context's error, or
// with *rpcerr.ThrottledError if the core's queue is full.
func (w *waiters[T]) call(
	ctx context.Context, s *Calls, rangeID proto.RangeID, start func(*replica.Core, uint64),
) (answer T, err error) {
	calls := make([]waiter[T], 1)
	callID, ok := w.add(s, calls)
	if !ok {
		return answer, errStoppedBefore
	}
	if !s.cfg.Offer(rangeID, func(c *replica.Core) { start(c, callID) }) {
		w.remove(callID)
		return answer, rpcerr.Throttled("the store is busy", retryAfter)
	}
	if err := s.cfg.Wait.Await(ctx, calls[0].wake); err != nil {
		w.remove(callID)
		return answer, err
	}
	return calls[0].value, calls[0].err()
}

func (w *waiters[T]) remove(callID uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.m, callID)
}

func (w *waiters[T]) answer(callID uint64, v T) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if pending := w.m[callID]; pending != nil {
		delete(w.m, callID)
		pending.value, pending.answered, pending.ended = v, true, true
		wait.Signal(pending.wake)
	}
}

func (w *waiters[T]) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = true
	for _, pending := range w.m {
		pending.ended = true
		wait.Signal(pending.wake)
	}
	clear(w.m)
}
