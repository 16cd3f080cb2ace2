package importer

import (
	"cmp"
	"context"
	"time"
)

// job is a message for a worker.
type job struct {
	message
	tenantState
}

func (j *job) streamID() string { return j.tenant + "\x00" + j.conversation }

// worker imports the conversations that are assigned to it by hash. It collects each conversation's messages into
// batches. A message is pending from the time it enters a batch until the batch is appended.
type worker struct {
	im        *importer
	jobs      chan job
	streams   map[string]*stream // by tenant and conversation
	heldBytes int64              // bytes of importer.memory that the next flush releases
	unflushed map[*stream]bool   // streams with pending messages
	backlog   backlog

	conversations int   // that it has met
	parked        tally // of the streams that are no longer in streams
}

// run processes messages until the queue is closed. It appends pending messages when a batch is full and when the queue
// is empty. Appending on an empty queue prevents a deadlock: the reader may be waiting for memory that pending messages
// hold.
func (w *worker) run(ctx context.Context) error {
	w.unflushed = make(map[*stream]bool)
	for {
		j, ok, idle := w.poll(ctx)
		if idle {
			if err := w.flush(ctx); err != nil {
				return err
			}
			select {
			case j, ok = <-w.jobs:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if !ok {
			return w.finish(ctx)
		}
		if err := w.process(ctx, j); err != nil {
			return err
		}
	}
}

// patience is how long a worker waits for further messages before it appends its backlog, or a short batch with Config.Continue.
// An erased message is recognized by the messages after it, so the end of a batch should not depend on the scheduler.
const patience = 250 * time.Millisecond

// poll returns the next job. ok is false if the queue is closed or idle. A backlog holds none of importer.memory, so it can
// wait until the input itself is silent.
func (w *worker) poll(ctx context.Context) (j job, ok, idle bool) {
	select {
	case j, ok = <-w.jobs:
		return j, ok, false
	default:
	}
	waits := w.im.Continue && len(w.unflushed) > 0 || w.backlog.bytes > 0
	for since := w.im.input.now(); waits; {
		select {
		case j, ok = <-w.jobs:
			return j, ok, false
		case <-time.After(patience):
			waits = len(w.unflushed) == 0 && w.im.input.now()-since < patience && ctx.Err() == nil
		}
	}
	return j, false, true
}

// process passes a message to the backlog, or to its stream. It flushes if the worker holds too much memory. It
// also flushes if no messages are pending, to release the memory of the messages that are already done.
func (w *worker) process(ctx context.Context, j job) error {
	if j.packable() && !w.im.DryRun {
		return w.collect(ctx, j)
	}
	if err := w.appendBacklog(ctx); err != nil {
		return err
	}
	s, err := w.streamOf(j)
	if err != nil {
		return err
	}
	w.heldBytes += j.memoryBytes()
	before := s.done()
	if j.members != nil {
		err = s.end(ctx, j.message)
	} else {
		err = s.add(ctx, j.message)
	}
	w.im.Progress.done.Add(s.done() - before)
	if len(s.pending) > 0 {
		w.unflushed[s] = true
	} else {
		delete(w.unflushed, s)
	}
	heldBytesMax := memoryBytesMax / int64(2*w.im.Parallel) // half of this worker's share
	if err == nil && (w.heldBytes >= heldBytesMax || len(w.unflushed) == 0) {
		return w.flush(ctx)
	}
	return err
}

// streamOf returns the stream of a job. Before it makes one, it parks the idle ones if there are too many (I4).
func (w *worker) streamOf(j job) (*stream, error) {
	id := j.streamID()
	if s := w.streams[id]; s != nil {
		return s, nil
	}
	if len(w.streams)-len(w.unflushed) >= cmp.Or(w.im.streamsMax, streamsMax)/w.im.Parallel {
		for id, s := range w.streams {
			if w.unflushed[s] {
				continue
			}
			if err := cmp.Or(s.park(), s.noteReach()); err != nil {
				return nil, err
			}
			w.parked.add(s.tally)
			delete(w.streams, id)
		}
	}
	s := &stream{tenant: j.tenant, name: j.conversation, tenantState: j.tenantState, cfg: &w.im.Config, shared: &w.im.shared,
		file: j.file, line: j.line}
	known, err := s.unpark()
	if w.streams[id] = s; !known {
		w.conversations++
	}
	return s, err
}

// flush appends the backlog and all pending messages, and releases their memory.
func (w *worker) flush(ctx context.Context) error {
	if err := w.appendBacklog(ctx); err != nil {
		return err
	}
	for s := range w.unflushed {
		before := s.done()
		err := s.flush(ctx)
		w.im.Progress.done.Add(s.done() - before)
		if err != nil {
			return err
		}
		delete(w.unflushed, s)
	}
	w.im.memory.Release(w.heldBytes)
	w.heldBytes = 0
	return nil
}

func (w *worker) finish(ctx context.Context) error {
	if err := w.flush(ctx); err != nil {
		return err
	}
	for _, s := range w.streams {
		if err := s.finish(ctx); err != nil {
			return err
		}
		if err := s.noteReach(); err != nil {
			return err
		}
		s.offerExample("", false)
	}
	return nil
}
