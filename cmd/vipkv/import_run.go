package main

import (
	"context"
	"io"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/vipkv/vipkv/kv/client"
)

const (
	importMemoryBytes = 64 << 20 // maximum bytes of messages that are read but not yet appended
	importQueueLength = 256      // capacity of each worker's queue, in messages
)

// importer appends the messages of a file to their streams. One goroutine, the reader, parses the file and passes each
// message to the worker of its conversation. So several conversations are imported concurrently, but the messages of
// each conversation are appended in the order of the file.
type importer struct {
	cl       *client.Client // with the admin credential
	creds    *credentials
	batch    int // maximum number of records in one Append
	parallel int // number of workers

	memory   *semaphore.Weighted // enforces importMemoryBytes
	progress atomic.Uint64       // messages appended or already in their stream, for the progress bar

	tenants map[string]*client.Client // by tenant name; used only by the reader
}

// importJob is a message for a worker, with the client of its tenant.
type importJob struct {
	importMessage
	cl *client.Client
}

// importSummary is the result of an import.
type importSummary struct {
	Tenants       int    `json:"tenants"`
	Conversations int    `json:"conversations"`
	Messages      uint64 `json:"messages"`
	Appended      uint64 `json:"appended"`
	Duplicates    uint64 `json:"duplicates"` // messages that were already in their stream
}

// run imports all of r.
func (im *importer) run(ctx context.Context, r io.Reader) (importSummary, error) {
	im.memory = semaphore.NewWeighted(importMemoryBytes)
	im.tenants = make(map[string]*client.Client)
	g, ctx := errgroup.WithContext(ctx)
	workers := make([]*importWorker, im.parallel)
	for i := range workers {
		w := &importWorker{im: im, jobs: make(chan importJob, importQueueLength), streams: make(map[string]*importStream)}
		workers[i] = w
		g.Go(func() error { return w.run(ctx) })
	}
	g.Go(func() error {
		defer func() {
			for _, w := range workers {
				close(w.jobs)
			}
		}()
		return readMessages(r, func(m importMessage) error { return im.dispatch(ctx, workers, m) })
	})
	err := g.Wait()
	s := importSummary{Tenants: len(im.tenants)}
	for _, w := range workers {
		s.Conversations += len(w.streams)
		for _, st := range w.streams {
			s.Appended += st.appended
			s.Duplicates += st.duplicates
			s.Messages += st.position
		}
	}
	return s, err
}

// dispatch sends a message to the worker of its conversation. It waits while the message would exceed
// importMemoryBytes, and while the worker's queue is full.
func (im *importer) dispatch(ctx context.Context, workers []*importWorker, m importMessage) error {
	cl, err := im.tenantClient(ctx, m.tenant)
	if err != nil {
		return err
	}
	if err := im.memory.Acquire(ctx, m.memoryBytes()); err != nil {
		return err
	}
	w := workers[xxhash.Sum64String(m.tenant+"\x00"+m.conversation)%uint64(len(workers))]
	select {
	case w.jobs <- importJob{m, cl}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// tenantClient returns the client of a tenant. If the tenant does not exist, it is created.
func (im *importer) tenantClient(ctx context.Context, name string) (*client.Client, error) {
	if cl := im.tenants[name]; cl != nil {
		return cl, nil
	}
	credential, err := ensureTenant(ctx, im.cl.Admin(), name, im.creds.byTenant[name])
	if err != nil {
		return nil, err
	}
	if err := im.creds.set(name, credential); err != nil {
		return nil, err
	}
	cl := im.cl.WithCredential(credential)
	im.tenants[name] = cl
	return cl, nil
}

// importWorker imports the conversations that are assigned to it by hash. It collects each conversation's messages into
// batches. A message is pending from the time it enters a batch until the batch is appended.
type importWorker struct {
	im        *importer
	jobs      chan importJob
	streams   map[string]*importStream // by tenant and conversation
	heldBytes int64                    // bytes of importer.memory that the next flush releases
	unflushed map[*importStream]bool   // streams with pending messages
}

// run processes messages until the queue is closed. It appends pending messages when a batch is full and when the queue
// is empty. Appending on an empty queue prevents a deadlock: the reader may be waiting for memory that pending messages
// hold.
func (w *importWorker) run(ctx context.Context) error {
	w.unflushed = make(map[*importStream]bool)
	for {
		var job importJob
		ok := false
		select {
		case job, ok = <-w.jobs:
		default:
			if err := w.flush(ctx); err != nil {
				return err
			}
			select {
			case job, ok = <-w.jobs:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if !ok {
			return w.finish(ctx)
		}
		if err := w.process(ctx, job); err != nil {
			return err
		}
	}
}

// process passes a message to the importStream of its conversation. It flushes if the worker holds too much memory. It
// also flushes if no messages are pending, to release the memory of the messages that are already done.
func (w *importWorker) process(ctx context.Context, job importJob) error {
	id := job.tenant + "\x00" + job.conversation
	s := w.streams[id]
	if s == nil {
		s = &importStream{tenant: job.tenant, name: job.conversation, cl: job.cl, batch: w.im.batch}
		w.streams[id] = s
	}
	w.heldBytes += job.memoryBytes()
	before := s.done()
	err := s.add(ctx, job.importMessage)
	w.im.progress.Add(s.done() - before)
	if len(s.pending) > 0 {
		w.unflushed[s] = true
	} else {
		delete(w.unflushed, s)
	}
	heldBytesMax := importMemoryBytes / int64(2*w.im.parallel) // half of this worker's share
	if err == nil && (w.heldBytes >= heldBytesMax || len(w.unflushed) == 0) {
		return w.flush(ctx)
	}
	return err
}

// flush appends all pending messages and releases their memory.
func (w *importWorker) flush(ctx context.Context) error {
	for s := range w.unflushed {
		before := s.done()
		err := s.flush(ctx)
		w.im.progress.Add(s.done() - before)
		if err != nil {
			return err
		}
		delete(w.unflushed, s)
	}
	w.im.memory.Release(w.heldBytes)
	w.heldBytes = 0
	return nil
}

func (w *importWorker) finish(ctx context.Context) error {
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
