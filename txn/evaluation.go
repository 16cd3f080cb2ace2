package txn

import (
	"context"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// An evaluation is cold from its first wait for the disk until its end. It has one read in flight at most. A tenant may have
// coldMax cold reads, and as many cold writes. If many tenants have some, they get equal parts of coldStoreMax, but
// coldMin at least.
const coldMin, coldMax, coldStoreMax = 4, 64, 256

// evaluation is the work of one goroutine on views: a read, or the groups of a wave. While it waits for the disk, it
// gives up all that unrelated commands need (I18).
type evaluation struct {
	e      *Executor
	caller context.Context // of a read; other calls may share its goroutine
	pool   slotPoolID

	needsSlot bool // it holds one of Executor.evalSlots unless it is paused
	paused    bool
	cold      bool // it holds one of Executor.coldSlots
	// With a scheduler: when the pause began, and how long the earlier ones took.
	pausedAt, pauses time.Duration

	groups []*group // nil for a read
	next   int      // the index of the group that is being evaluated
}

// end frees the evaluation, whose views must be closed.
func (ev *evaluation) end() {
	e := ev.e
	if ev.needsSlot && !ev.paused {
		e.evalSlots.Release(ev.pool)
	}
	if ev.cold {
		e.coldSlots.Release(ev.pool)
	}
	*ev = evaluation{e: e}
	e.evaluations.Put(ev)
}

// takeSlot waits for one of the tenant's evaluation slots.
func (ev *evaluation) takeSlot(ctx context.Context) error {
	if err := ev.e.evalSlots.Acquire(ctx, ev.pool); err != nil {
		return fmt.Errorf("wait for other commands of the tenant: %w", err)
	}
	ev.needsSlot = true
	return nil
}

// newView returns a view of the store that reports its waits to ev. Call admit before reading it.
func (ev *evaluation) newView() storage.View {
	if ev.needsSlot && ev.caller != nil {
		wait.WillBlock(ev.caller) // a read of many keys takes long even in memory
	}
	view := ev.e.cfg.Engine.NewView()
	if v, ok := view.(storage.DiskView); ok {
		v.Watch(ev)
	}
	return view
}

// admit waits while the tenant is at its limit of cold evaluations. Pause cannot wait for that, because other tenants
// may need the block that it is about to read. So those who are between admit and Pause can exceed the limit.
func (ev *evaluation) admit(ctx context.Context) error {
	if ev.cold || !ev.e.coldSlots.Full(ev.pool) {
		return nil
	}
	ev.stepAside()
	defer ev.Resume()
	if err := ev.e.coldSlots.Acquire(ctx, ev.pool); err != nil {
		return fmt.Errorf("wait for the tenant's other reads of the disk: %w", err)
	}
	ev.cold = true
	return nil
}

// Pause implements storage.DiskWaiter.
func (ev *evaluation) Pause() {
	if !ev.cold {
		ev.cold = true
		ev.e.coldSlots.Force(ev.pool)
	}
	ev.stepAside()
}

// stepAside lets the commands go on that wait for ev's slot or goroutine.
func (ev *evaluation) stepAside() {
	if ev.paused, ev.pausedAt = true, ev.now(); ev.needsSlot {
		ev.e.evalSlots.Release(ev.pool)
	}
	if ev.groups == nil {
		wait.WillBlock(ev.caller)
	} else if !ev.groups[ev.next].cold {
		ev.leaveWave()
	}
}

// Resume implements storage.DiskWaiter.
func (ev *evaluation) Resume() {
	if ev.needsSlot {
		ev.e.evalSlots.Reacquire(ev.pool)
	}
	ev.paused, ev.pauses = false, ev.pauses+ev.now()-ev.pausedAt
}

// now returns the time if a scheduler needs it, and otherwise 0.
func (ev *evaluation) now() time.Duration {
	if ev.e.cfg.Scheduler == nil {
		return 0
	}
	return ev.e.cfg.Clock()
}

// withView is onView for a read. A read of many keys first waits for one of its tenant's evaluation slots.
func (c *command) withView(ctx context.Context, cache cacheUse, f func(view storage.View) error) error {
	ev := c.e.evaluations.Get().(*evaluation)
	defer ev.end()
	ev.caller, ev.pool = ctx, slotPoolID{tenant: c.Tenant}
	if !c.PointRead && c.Kind != mvcc.KindJournal {
		if err := ev.takeSlot(ctx); err != nil {
			return err
		}
		began := ev.now()
		defer func() { c.readTime += ev.now() - began - ev.pauses }()
	}
	err := c.onView(ctx, ev, cache, f)
	c.cold = c.cold || ev.cold
	return err
}
