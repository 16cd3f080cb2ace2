package txn

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/phase"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// evaluationTimeout bounds the total time that group.evaluate waits for the engine, the oracle and an evaluation slot.
const evaluationTimeout = 5 * time.Second

// write carries out a writing command: it queues the command for its latches, and waits until the command's log entry
// is applied.
func (c *command) write(ctx context.Context) (*mvcc.Response, error) {
	if err := ctx.Err(); err != nil {
		return nil, err // the caller has given up and may already have sent a retry
	}
	// Writes of the system tenant are never grouped. The oracle persists its own state with such a write, which would
	// deadlock if it were queued behind a group that is waiting for a timestamp. A write that prescribes its timestamp
	// or term is not grouped either, because a group takes both from its first write.
	w := &write{c: c, term: c.state.Term, bytes: c.Price, done: make(chan struct{}),
		ownEntry: c.At != 0 || c.Term != 0 || c.OwnEntry || c.Tenant == proto.SystemTenant}
	w.awaitsWave = (c.TxnStep || !w.ownEntry) && c.e.busyFor(c.Tenant, c.TxnStep)
	w.queuedAt = c.times.Start()
	if c.RequestID != nil {
		w.id = string((*c.RequestID).GetId())
	}
	l := c.e.lane(laneID{c.Range, c.Tenant}) // released with the group
	if earlier := l.addCaller(w); earlier != w {
		c.e.releaseLane(l, 1)
		return l.outcome(ctx, earlier)
	}
	w.guard = &guard{spans: c.Spans, onGranted: func() { l.ready = append(l.ready, w) }}
	if !w.ownEntry {
		w.guard.write = w
	}
	// Once Enter has queued the write, a group may evaluate it and set w.err at any moment.
	if err := l.Enter(w.guard); err != nil {
		l.answer(err, w)
		c.e.releaseLane(l, 1)
		return nil, err
	}
	if c.Settles {
		c.wakePrewrites(ctx, w)
	}
	c.e.startGroups(context.WithoutCancel(ctx), l)
	resp, err := l.outcome(ctx, w)
	c.replicated = err == nil && w.replicated
	return resp, err
}

// outcome waits until the outcome of the write is known or the caller leaves.
func (l *lane) outcome(ctx context.Context, w *write) (*mvcc.Response, error) {
	if err := w.c.e.cfg.Wait.Await(ctx, w.done); err != nil {
		if !l.leave(w) {
			return nil, rpcerr.Ambiguous("the caller stopped waiting before the write's outcome was known")
		}
		if l.Abandon(w.guard) {
			w.c.e.releaseLane(l, 1)
		}
		return nil, err
	}
	if w.panicked != nil {
		panic(w.panicked) // the server that handles the request recovers and logs the panic
	}
	return w.resp, w.err
}

// startGroups starts as many groups as the lane's ready writes and limits allow. If the remaining writes all wait for a
// wave, it adds the lane to the next wave.
func (e *Executor) startGroups(ctx context.Context, l *lane) {
	for {
		g, joinWave := l.nextGroup()
		if joinWave {
			e.joinWave(ctx, l)
		}
		if g == nil {
			return
		}
		e.runners.Add(1)
		e.cfg.Wait.Go(func() {
			defer e.runners.Done()
			e.runGroup(ctx, l, g)
		})
	}
}

// runGroup evaluates a group, proposes its writes, and reports the outcomes. The latches are held until the outcome of
// the proposal is known (I5). The next group is evaluated while this one is replicated.
func (e *Executor) runGroup(ctx context.Context, l *lane, g *group) {
	e.groupsInFlight.Add(1)
	e.waves.countGroups(l.id.tenant, 1)
	g.beginTiming()
	cmd, err := g.evaluate(ctx)
	if !g.ownEntry {
		l.evaluating.Store(false)
		e.startGroups(ctx, l)
	}
	if err == nil && cmd != nil {
		g.cmd, g.batch = cmd, cmd.GetWrite().GetBatch() // propose may turn cmd into an entry of several groups
		e.beforeProposal(l, g)
		err = e.propose(ctx, l.id.rangeID, g, cmd)
		g.lap(phase.Replicate)
		e.afterOutcome(l, g, err)
		for _, w := range g.writes {
			w.replicated = true
		}
	}
	e.groupsInFlight.Add(-1)
	e.waves.countGroups(l.id.tenant, -1)
	g.endTiming()
	l.finish(g)
	l.answer(err, g.writes...)
	e.startGroups(ctx, l)
	e.releaseLane(l, g.users)
}

// evaluate evaluates the group's writes one after the other, each at its own timestamp, and returns one command with
// all their changes, or nil if there are none. The group holds all its latches while evaluate takes the timestamps
// (I2).
func (g *group) evaluate(ctx context.Context) (*internalpb.Command, error) {
	g.writes = slices.DeleteFunc(g.writes, func(w *write) bool {
		dropped := !w.state.CompareAndSwap(writeWaiting, writeTaken)
		if dropped {
			close(w.done) // no caller is left, but a wave may wait for the write
		}
		return dropped
	})
	if len(g.writes) == 0 {
		return nil, nil
	}
	c := g.writes[0].c // c.state is used for the whole group
	ctx, cancel := c.e.cfg.Wait.WithTimeout(ctx, evaluationTimeout)
	defer cancel()
	err := c.begin(ctx, c.Term)
	if err != nil {
		return nil, err
	}
	firstTS := c.At
	needsTimestamp := func(w *write) bool { return !w.c.HasTimestamp }
	if firstTS == 0 && slices.ContainsFunc(g.writes, needsTimestamp) {
		firstTS, err = c.groupTimestamps(ctx, len(g.writes))
		g.lap(phase.Timestamp)
		if err != nil {
			return nil, err
		}
		for i, w := range g.writes {
			if needsTimestamp(w) {
				w.guard.timestamp.Store(uint64(firstTS) + uint64(i))
			}
		}
	}
	var batch *storage.Batch
	writeCmd := &internalpb.WriteCommand{Tenant: uint32(c.Tenant)}
	err = c.withView(ctx, g.cache(), func(view storage.View) error {
		if batch, writeCmd.DeltaBytes, err = g.evaluateOn(view, c.state, firstTS); err != nil {
			return err
		}
		// Give an erasure the next removal number, so that a replica refuses it if another command has removed versions
		// since this view (see mvcc.Walk). An erasure is always the only write of its group.
		if first := g.writes[0].result; c.Erases || first != nil && first.Removes {
			state, err := c.e.cfg.Engine.StateIn(view, c.Range)
			if err != nil {
				return err
			}
			writeCmd.Removal = state.Past.GetRemovals() + 1
		}
		return nil
	})
	g.lap(phase.Evaluate)
	if err != nil {
		return nil, err
	}
	if batch.SizeBytes() == 0 {
		return nil, g.confirm(ctx)
	}
	writeCmd.Batch = batch.Bytes()
	return &internalpb.Command{
		EpochVersion: c.state.Descriptor.GetEpoch().GetVersion(), EvalTerm: c.state.Term,
		Kind: &internalpb.Command_Write{Write: writeCmd},
	}, nil
}

// evaluateOn returns one batch with the changes of all writes. Write i gets the timestamp firstTS+i. A write that fails
// or panics does not affect the others. delta is the resulting change of the range's size in bytes.
func (g *group) evaluateOn(
	view storage.Reader, state LeaderState, firstTS proto.Timestamp,
) (batch *storage.Batch, delta int64, err error) {
	batch = &storage.Batch{}
	var overlay *storage.Overlay
	if g.overlaps {
		fault.Reached("writes-in-a-chain")
		overlay = storage.NewOverlay(view)
		view = overlay
	}
	for i, w := range g.writes {
		w.c.state = state
		res := w.evaluate(view, firstTS+proto.Timestamp(i))
		if res == nil {
			continue
		}
		delta += res.DeltaBytes
		switch {
		case overlay != nil:
			if err := overlay.Apply(res.Batch); err != nil {
				return nil, 0, err
			}
		case batch.SizeBytes() == 0:
			batch = res.Batch
		default:
			batch.Append(res.Batch)
		}
	}
	if overlay != nil {
		batch = overlay.Batch()
	}
	return batch, delta, nil
}

// evaluate evaluates one write. It returns nil if the write failed.
func (w *write) evaluate(r storage.Reader, ts proto.Timestamp) (res *mvcc.Result) {
	defer func() {
		if p := recover(); p != nil {
			w.panicked, res = fmt.Sprintf("%v, in the evaluation of a write:\n%s", p, debug.Stack()), nil
		}
	}()
	if w.err = w.c.checkEpoch(); w.err == nil && w.c.state.Term != w.term {
		w.err = w.c.notLeader() // (I8)
	}
	if w.err == nil {
		w.err = w.c.checkFence() // after the timestamp (I14)
	}
	if w.err != nil {
		return nil
	}
	if res, w.err = w.c.evaluate(r, ts); w.err != nil {
		return nil
	}
	w.resp, w.result, w.at = res.Response, res, ts
	return res
}

// confirm is called instead of Propose when the group has nothing to write. It checks that the responses are not based
// on stale state (I4).
//
// Confirming leadership is not enough. Other stores may have applied a split that the view does not show yet, and the
// new range's leader may have changed the keys. Confirm waits until any such split is applied locally, so checking the
// epoch afterwards detects it.
func (g *group) confirm(ctx context.Context) error {
	for _, w := range g.writes {
		if w.panicked != nil || !revealsState(w.err) {
			continue
		}
		// One confirmation covers the whole group.
		if err := w.c.confirm(ctx); err != nil {
			return err
		}
		if err := w.c.begin(ctx, w.c.Term); err != nil {
			return err
		}
		return w.c.checkEpoch()
	}
	return nil
}

// revealsState reports whether an evaluation that returned err gives the client information about the stored state.
// That is true of success, of final errors, and of a TailFullError, which only the client retries. It is false of all
// errors after which a node runs the command again, including a LockedError.
func revealsState(err error) bool {
	var locked *mvcc.LockedError
	var full *rpcerr.TailFullError
	return err == nil || errors.As(err, &full) ||
		rpcerr.RetryOf(err) == rpcerr.Final && !errors.As(err, &locked)
}
