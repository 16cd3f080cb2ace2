package importer

import "context"

// job is a message for a worker.
type job struct {
	message
	tenantState
}

// worker imports the conversations that are assigned to it by hash. It collects each conversation's messages into
// batches. A message is pending from the time it enters a batch until the batch is appended.
type worker struct {
	im        *importer
	jobs      chan job
	streams   map[string]*stream // by tenant and conversation
	heldBytes int64              // bytes of importer.memory that the next flush releases
	unflushed map[*stream]bool   // streams with pending messages
}

// run processes messages until the queue is closed. It appends pending messages when a batch is full and when the queue
// is empty. Appending on an empty queue prevents a deadlock: the reader may be waiting for memory that pending messages
// hold.
func (w *worker) run(ctx context.Context) error {
	w.unflushed = make(map[*stream]bool)
	for {
		var j job
		ok := false
		select {
		case j, ok = <-w.jobs:
		default:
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

// process passes a message to the stream of its conversation. It flushes if the worker holds too much memory. It
// also flushes if no messages are pending, to release the memory of the messages that are already done.
func (w *worker) process(ctx context.Context, j job) error {
	id := j.tenant + "\x00" + j.conversation
	s := w.streams[id]
	if s == nil {
		s = &stream{tenant: j.tenant, name: j.conversation, tenantState: j.tenantState, cfg: &w.im.Config}
		w.streams[id] = s
	}
	w.heldBytes += j.memoryBytes()
	before := s.done()
	err := s.add(ctx, j.message)
	w.im.Progress.Add(s.done() - before)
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

// flush appends all pending messages and releases their memory.
func (w *worker) flush(ctx context.Context) error {
	for s := range w.unflushed {
		before := s.done()
		err := s.flush(ctx)
		w.im.Progress.Add(s.done() - before)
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
	}
	return nil
}
