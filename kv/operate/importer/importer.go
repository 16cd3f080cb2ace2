package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/importer/spill"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	memoryBytesMax = 32 << 20 // maximum bytes of messages that are read but not yet appended
	queueLength    = 256      // capacity of each worker's queue, in messages
)

// Extra says what to do with the further fields of a message. Those of Slack and Telegram are kept unless it is ExtraDrop.
type Extra int

// The choices for further fields.
const (
	ExtraRefuse Extra = iota
	ExtraKeep         // store them in the body, after text
	ExtraDrop
)

// Format says what a file holds.
type Format int

// The formats. JSON and CSV are always told apart by the content.
const (
	FormatAny      Format = iota // recognise it
	FormatMessages               // objects or rows with the fields of a message
	FormatSlack
	FormatTelegram
)

// Times says which time the records get, for reads by time and for retention.
type Times int

// The choices for times.
const (
	TimesDefault  Times = iota // TimesOriginal for Slack and Telegram, otherwise TimesOfImport
	TimesOriginal              // the message's own
	TimesOfImport
)

// Config configures an import.
type Config struct {
	// Admin has the admin credential. A dry run without it checks only the file.
	Admin *client.Client
	// Credentials holds those that earlier imports have saved, by tenant. SaveCredential must store a tenant's credential
	// durably. A dry run does not call it. Both are used by one goroutine at a time.
	Credentials    map[string]string
	SaveCredential func(tenant, credential string) error

	Batch    int // maximum number of records in one append, 1 to 10,000
	Parallel int // number of workers, at least 1

	// Continue finds messages in their stream by client id, and appends the others at its end. It costs a read of each
	// whole stream, and temporary space for each record and message. Otherwise message n of a conversation is the
	// stream's n-th record.
	Continue bool
	// AssumeImported takes a message as imported if its record was truncated, replaced or redacted. Otherwise that
	// needs another message of the conversation that equals its record.
	AssumeImported bool
	// SameName applies only where the catalogue does not know which chat a conversation is.
	SameName SameName
	// UserNames stores the names of all users of a Slack workspace as keys, which the erasure of a user does not reach.
	UserNames bool
	// Members makes the authors of JSON and CSV members of their conversations. Those of an export always get members.
	Members bool
	// Readmit also adds the users who were members before, and have been removed.
	Readmit bool
	// RemoveLeft removes the members whom an import has added, and who have left their chat according to an export.
	RemoveLeft bool
	// ReimportDeleted also imports what has been deleted since an earlier import.
	ReimportDeleted bool
	// Sort orders the messages of JSON and CSV by time. It costs temporary space for the whole file.
	Sort bool
	// MakeIDs gives client ids to the messages of JSON or CSV, which must have none.
	MakeIDs bool
	// Again is optional: a second reader of the file of Run, which shows that it is no pipe. Messages can then wait for the end of the
	// file, so one that needs Sort is refused before anything is written. Again is read only if they cannot wait after all.
	Again io.Reader
	// Load fills the tenants that do not exist through the loader of restores, if their messages can wait. That is much faster, and
	// costs temporary space for the messages. Such a tenant serves only once it is complete.
	Load bool
	// KeepQuotes stores the shared and forwarded messages of an export whole. The erasure of their authors does not reach them.
	KeepQuotes bool
	// Clean replaces the bodies that an earlier import has stored with other users' content, or without their text.
	Clean bool
	// DryRun writes nothing. The summary says what an import would do.
	DryRun bool
	// ProblemsMax is the number of bad lines after which a dry run stops; 0: the first.
	ProblemsMax int

	Format Format
	// Tenant and Conversation are those of messages that name none. A message that names another one is refused.
	Tenant, Conversation string
	Columns              Columns
	Encoding             Encoding // of a file without a byte order mark
	Extra                Extra
	Zone                 *time.Location // the zone of times that name none; nil: such times are refused
	TimeFormat           *TimeFormat    // optional
	Times                Times

	// OnWarning is optional. It gets the first warning of each kind that concerns a stream, before the message is appended.
	OnWarning func(Warning)

	Progress *Progress // optional

	streamsMax      int    // for tests; 0: the constant of that name
	backlogBytesMax int    // likewise
	clusterVersion  uint32 // for tests; 0: what the cluster says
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
	Members        uint64    `json:"members"`          // that were added
	Annotations    uint64    `json:"annotations"`      // that were written: titles, and the reactions of one user to one message
	Cleaned        uint64    `json:"cleaned"`          // records whose bodies Config.Clean has replaced
	Example        Example   `json:"example,omitzero"` // zero after a dry run
	// KeptOut has the file's members who were not added, because they have been removed from the conversation.
	KeptOut Memberships `json:"kept_out,omitzero"`
	// Left has those who stay members although they have left the exported chat, and Removed those whom Config.RemoveLeft has removed.
	Left    Memberships `json:"left,omitzero"`
	Removed Memberships `json:"removed,omitzero"`
	// Deleted has the conversations that stay deleted, and Skipped counts their messages.
	Deleted Memberships `json:"deleted,omitzero"`
	Skipped uint64      `json:"skipped,omitzero"`
	// Problems has the bad lines of a dry run, up to Config.ProblemsMax. The first one is also the error of the run.
	Problems []*Error `json:"-"`
}

// importer appends the messages of a file to their streams. One goroutine, the reader, parses the file and passes each
// message to the worker of its conversation. So several conversations are imported concurrently, but the messages of
// each conversation are appended in the order of the file.
type importer struct {
	Config
	mayWait bool                // the input can be read again, and this is no dry run
	workers []*worker           // those of the current reading are the last ones
	memory  *semaphore.Weighted // enforces memoryBytesMax
	shared  shared
	input   inputClock

	// Only the reader uses these fields, and between the readings loadStage.
	routes  map[string]*route // by tenant
	ordered []*route
	held    spill.Grouper // the messages of wayHold, as one group
	stage   stage
	room    *load.AppendRoom // nil in a dry run
	tenants map[string]tenantState
	created []string
	status  *vipkvpb.StatusResponse // nil until currentVersion has asked for it
	addsAll *bool                   // likewise for needsStandby
	filed   digestTable             // a hash of the id of each chat, by its conversation; a dry run has no other catalogue

	loaded                             tally // of the tenants that the loader has finished
	loadedTenants, loadedConversations int
}

// Run imports a file. With an error, the summary says what was done until then, and running it again is safe. After an
// error, one read of file may still be in progress.
func Run(ctx context.Context, cfg Config, file io.Reader) (Summary, error) {
	var again func(context.Context, *reader) error
	if cfg.Again != nil {
		again = func(ctx context.Context, r *reader) error { return r.read(interruptible(ctx, cfg.Again)) }
	}
	return run(ctx, cfg, again, func(ctx context.Context, r *reader) error {
		return r.read(interruptible(ctx, clockedInput{file, r.clock}))
	})
}

// run imports what read passes to a reader. again is optional, and passes the same once more.
func run(ctx context.Context, cfg Config, again, read func(context.Context, *reader) error) (Summary, error) {
	if cfg.Batch < 1 || cfg.Parallel < 1 || !cfg.DryRun && (cfg.Admin == nil || cfg.SaveCredential == nil) {
		return Summary{}, errors.New("an import needs Batch, Parallel, Admin and SaveCredential")
	}
	if cfg.Progress == nil {
		cfg.Progress = new(Progress)
	}
	im := &importer{Config: cfg, mayWait: again != nil && !cfg.DryRun, memory: semaphore.NewWeighted(memoryBytesMax),
		tenants: make(map[string]tenantState), routes: make(map[string]*route)}
	if im.shared.onWarning = cfg.OnWarning; !cfg.DryRun {
		im.room = load.NewAppendRoom(cfg.Admin.Admin())
	}
	defer im.shared.close()
	defer im.filed.close()
	defer im.held.Close()
	defer im.stage.close()
	r, err := im.readAll(ctx, again, read)
	if seamsErr := im.shared.warnOfSeams(r.file, im.loaded.messages); err == nil {
		err = seamsErr
	}
	if err == nil {
		err = im.shared.checkParked()
	}
	if err == nil {
		err = im.saveReaches(ctx)
	}
	s := im.summary(r)
	if len(r.problems) > 0 {
		e, found := errors.AsType[*Error](err)
		if s.Problems = r.problems; found { // it has ended the run
			s.Problems = append(s.Problems, e)
		}
		if found || err == nil || errors.Is(err, errEnough) {
			err = s.Problems[0]
		}
	}
	return s, err
}

// readAll stores the messages, each tenant's in its way. It returns the reader that has the warnings.
func (im *importer) readAll(ctx context.Context, again, read func(context.Context, *reader) error) (*reader, error) {
	r, err := im.withWorkers(ctx, im.take, func(ctx context.Context, r *reader) error {
		if err := read(ctx, r); err != nil {
			return err
		}
		return im.releaseHeld(ctx)
	})
	cutShort := errors.Is(err, errReadAgain)
	if cutShort {
		im.stage.close()
		im.Progress.enter(PhaseAppending)
	} else if err == nil {
		if err = im.loadStage(ctx); err == nil {
			im.warnOfStandbys(ctx)
		}
	}
	if err != nil && !cutShort || !im.uses(wayAgain) {
		return r, err
	}
	for _, t := range im.ordered {
		if t.way == wayAgain {
			if err := im.awaitLoad(ctx, t); err != nil {
				return r, err
			}
		}
	}
	im.filed.close()
	second, err := im.withWorkers(ctx, im.takeAgain, again)
	if cutShort {
		r = second
	}
	return r, err
}

func (im *importer) uses(w way) bool {
	return slices.ContainsFunc(im.ordered, func(t *route) bool { return t.way == w })
}

// withWorkers runs one reading, whose messages go to take. It returns when the workers have appended all that they have got.
func (im *importer) withWorkers(
	ctx context.Context, take func(context.Context, message) error, read func(context.Context, *reader) error,
) (*reader, error) {
	g, running := errgroup.WithContext(ctx)
	earlier := len(im.workers)
	for range im.Parallel {
		w := &worker{im: im, jobs: make(chan job, queueLength), streams: make(map[string]*stream)}
		im.workers = append(im.workers, w)
		g.Go(func() error { return w.run(running) })
	}
	r := im.newReader(running, take)
	defer r.seen.close()
	g.Go(func() error {
		if err := read(running, r); err != nil {
			return err // the end of running stops the workers
		}
		for _, w := range im.workers[earlier:] {
			close(w.jobs)
		}
		return nil
	})
	return r, g.Wait()
}

func (im *importer) newReader(ctx context.Context, take func(context.Context, message) error) *reader {
	r := &reader{format: im.Format, tenant: im.Tenant, conversation: im.Conversation, columns: im.Columns, encoding: im.Encoding,
		extra: im.Extra, zone: im.Zone, timeFormat: im.TimeFormat, times: im.Times, uniqueIDs: im.DryRun || im.Continue,
		members: im.Members, keepQuotes: im.KeepQuotes, sort: im.Sort, makeIDs: im.MakeIDs, writesLast: im.DryRun || im.mayWait,
		clock: &im.input, emit: func(m message) error { return take(ctx, m) }}
	r.fileChat = func(c *chat, first message) (string, error) { return im.file(ctx, c, first) }
	if im.DryRun {
		r.problemsMax = im.ProblemsMax
	} else if im.UserNames {
		r.storeUserNames = func(names map[string]string) error { return im.storeUserNames(ctx, names) }
	}
	return r
}

// summary says what was done. The reader and the workers must have ended.
func (im *importer) summary(r *reader) Summary {
	s := Summary{CreatedTenants: append([]string{}, im.created...), DryRun: im.DryRun,
		Warnings: append([]Warning{}, slices.Concat(r.warnings, im.shared.warnings)...)}
	slices.SortFunc(s.CreatedTenants, func(a, b string) int { return cmp.Compare(im.routes[a].number, im.routes[b].number) })
	s.CreatedTenants = slices.Compact(s.CreatedTenants)
	total := im.loaded
	s.Conversations = im.loadedConversations
	for _, w := range im.workers {
		s.Conversations += w.conversations
		total.add(w.parked)
		for _, st := range w.streams {
			total.add(st.tally)
		}
	}
	s.Tenants, s.Messages, s.Appended, s.Duplicates = len(im.tenants)+im.loadedTenants, total.messages, total.appended, total.duplicates
	s.Unverified, s.Uncompared, s.Members, s.Annotations = total.unverified, total.uncompared, total.members, total.annotations
	s.Cleaned, s.KeptOut, s.Left, s.Removed = total.cleaned, im.shared.keptOut.sorted(), im.shared.left.sorted(), im.shared.removed.sorted()
	s.Deleted, s.Skipped = im.shared.deleted.sorted(), total.skipped
	if !im.DryRun {
		s.Example = im.shared.example
	}
	return s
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
	if err := im.checkCluster(ctx, &m); err != nil {
		return err
	}
	if err := im.checkAnnotations(ctx, &m); err != nil {
		return err
	}
	if err := im.checkThreads(ctx, &m, im.shared.warn); err != nil {
		return err
	}
	t, err := im.tenant(ctx, m.tenant, m.timeMs != 0)
	if err != nil {
		return fmt.Errorf("%s: %w", m.place(), err)
	}
	if err := im.memory.Acquire(ctx, m.memoryBytes()); err != nil {
		return err
	}
	w := im.workers[len(im.workers)-1-int(xxhash.Sum64String(m.tenant+"\x00"+m.conversation)%uint64(im.Parallel))]
	select {
	case w.jobs <- job{m, t}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
