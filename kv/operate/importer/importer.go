package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/vipkv/vipkv/kv/client"
)

const (
	memoryBytesMax = 64 << 20 // maximum bytes of messages that are read but not yet appended
	queueLength    = 256      // capacity of each worker's queue, in messages
)

// Extra says what to do with the further fields of a message.
type Extra int

// The choices for further fields.
const (
	ExtraRefuse Extra = iota
	ExtraKeep         // store them in the body, after text
	ExtraDrop
)

// Config configures an import.
type Config struct {
	// Admin has the admin credential. A dry run without it checks only the file.
	Admin *client.Client
	// Credentials holds those that earlier imports have saved, by tenant. SaveCredential must store a tenant's credential
	// durably. A dry run does not call it. Both are used by one goroutine only.
	Credentials    map[string]string
	SaveCredential func(tenant, credential string) error

	Batch    int // maximum number of records in one append, 1 to 10,000
	Parallel int // number of workers, at least 1

	// Continue finds messages in their stream by client id, and appends the others at its end. It costs a read of each
	// whole stream, and memory for each record and message. Otherwise message n of a conversation is the
	// stream's n-th record.
	Continue bool
	// AssumeImported takes a message as imported if its record was truncated, replaced or redacted. Otherwise that
	// needs another message of the conversation that equals its record.
	AssumeImported bool
	// DryRun writes nothing. The summary says what an import would do.
	DryRun bool

	Extra Extra
	Zone  *time.Location // the zone of times that name none; nil: such times are refused

	Progress *atomic.Uint64 // optional; counts the messages that are done
}

// Counts are the totals of an import.
type Counts struct {
	Tenants       int    `json:"tenants"`
	Conversations int    `json:"conversations"`
	Messages      uint64 `json:"messages"`
	Appended      uint64 `json:"appended"`
	Duplicates    uint64 `json:"duplicates"` // messages that were already in their stream
}

// Summary is the result of an import.
type Summary struct {
	Counts
	// Unverified is the part of Duplicates whose records were truncated, replaced or redacted.
	Unverified uint64 `json:"unverified"`
	// Uncompared counts the messages that a dry run had no credential to look for.
	Uncompared     uint64    `json:"uncompared"`
	CreatedTenants []string  `json:"created_tenants"` // in the order of the file
	Warnings       []Warning `json:"warnings"`
	DryRun         bool      `json:"dry_run"`
}

// importer appends the messages of a file to their streams. One goroutine, the reader, parses the file and passes each
// message to the worker of its conversation. So several conversations are imported concurrently, but the messages of
// each conversation are appended in the order of the file.
type importer struct {
	Config
	workers []*worker
	memory  *semaphore.Weighted // enforces memoryBytesMax

	// Only the reader uses these fields.
	tenants map[string]tenantState
	created []string
}

// Run imports a file. With an error, the summary says what was done until then, and running it again is safe. After an
// error, one read of file may still be in progress.
func Run(ctx context.Context, cfg Config, file io.Reader) (Summary, error) {
	if cfg.Batch < 1 || cfg.Parallel < 1 || !cfg.DryRun && (cfg.Admin == nil || cfg.SaveCredential == nil) {
		return Summary{}, errors.New("an import needs Batch, Parallel, Admin and SaveCredential")
	}
	if cfg.Progress == nil {
		cfg.Progress = new(atomic.Uint64)
	}
	im := &importer{Config: cfg, memory: semaphore.NewWeighted(memoryBytesMax), tenants: make(map[string]tenantState)}
	g, ctx := errgroup.WithContext(ctx)
	for range cfg.Parallel {
		w := &worker{im: im, jobs: make(chan job, queueLength), streams: make(map[string]*stream)}
		im.workers = append(im.workers, w)
		g.Go(func() error { return w.run(ctx) })
	}
	r := &reader{extra: cfg.Extra, zone: cfg.Zone, emit: func(m message) error { return im.dispatch(ctx, m) }}
	g.Go(func() error {
		if err := r.read(interruptible(ctx, file)); err != nil {
			return err // the end of ctx stops the workers
		}
		for _, w := range im.workers {
			close(w.jobs)
		}
		return nil
	})
	err := g.Wait()
	s := Summary{CreatedTenants: append([]string{}, im.created...), Warnings: append([]Warning{}, r.warnings...), DryRun: cfg.DryRun}
	s.Tenants = len(im.tenants)
	for _, w := range im.workers {
		s.Conversations += len(w.streams)
		for _, st := range w.streams {
			s.Messages += st.position
			s.Appended += st.appended
			s.Duplicates += st.duplicates
			s.Unverified += st.unverified
			s.Uncompared += st.uncompared
		}
	}
	return s, err
}

// interruptible returns a reader of r whose reads end with ctx, also if r is a pipe or a terminal. Its goroutine ends
// with r, or with the first read of r that returns after ctx has ended.
func interruptible(ctx context.Context, r io.Reader) io.Reader {
	out, in := io.Pipe()
	stop := context.AfterFunc(ctx, func() { in.CloseWithError(ctx.Err()) })
	go func() {
		defer stop()
		_, err := io.Copy(in, r)
		in.CloseWithError(err)
	}()
	return out
}

// dispatch sends a message to the worker of its conversation. It waits while the message would exceed memoryBytesMax,
// and while the worker's queue is full.
func (im *importer) dispatch(ctx context.Context, m message) error {
	t, err := im.tenant(ctx, m.tenant)
	if err != nil {
		return fmt.Errorf("line %d: %w", m.line, err)
	}
	if err := im.memory.Acquire(ctx, m.memoryBytes()); err != nil {
		return err
	}
	w := im.workers[xxhash.Sum64String(m.tenant+"\x00"+m.conversation)%uint64(len(im.workers))]
	select {
	case w.jobs <- job{m, t}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
