package online

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/gateway/watch"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// The memory of an Inbox and of each of its conversations, besides the names.
	inboxBytes = 1024
	entryBytes = 768
	// The memory of a private state besides its data, and of each of its ranges and notices.
	stateBytes     = 160
	stateItemBytes = 80
	// An Inbox is kept for the user's next call. A large one is kept for several waits, which may go to other nodes.
	keepSmall  = 2 * time.Second
	keepLarge  = 2 * time.Minute
	largeInbox = 64 // conversations
	// keptBytesMax bounds a tenant's inboxes that no call uses.
	keptBytesMax = 64 << 20
)

// Inbox is a copy of a user's conversations, for the calls that wait for a change. The feed marks the entries that are stale,
// and Read replaces only those (I5). Its methods may be called concurrently.
type Inbox struct {
	feed   *feed
	user   string
	budget watch.Budget

	// turn holds a value unless a Read is in progress. Only that Read changes entries, names and at.
	turn    chan struct{}
	entries []*internalpb.InboxEntry // ordered by name; replaced, never modified
	names   [][]byte                 // of entries

	// Guarded by tenant.mu.
	at      proto.Timestamp            // entries has all changes up to it; 0 before the first Read
	streams map[string]struct{}        // under which feed.copies lists it
	stale   map[string]proto.Timestamp // by stream: the newest change above at
	newest  proto.Timestamp            // of all changes that concern the user
	changed chan struct{}              // closed at the next such change; nil while nobody waits
	bytes   int                        // charged to budget
	states  int                        // the part of bytes that stands for the members' states
	calls   int
	reused  chan struct{} // while calls is 0: closed when the Inbox is opened again or dropped
	dropped error         // why the feed no longer marks it
}

// OpenInbox returns the copy of a user's conversations, which is empty before its first Read. The caller must call Close.
func (s *Service) OpenInbox(ctx context.Context, id proto.TenantID, b Budgets, user string) (*Inbox, error) {
	t := s.enter(id, b.Tenant)
	defer s.leave(t)
	t.mu.Lock()
	in, err := t.inboxLocked(b.Caller, user)
	t.mu.Unlock()
	if err != nil {
		return nil, err
	}
	if err := s.cfg.Wait.Await(ctx, in.feed.begun); err != nil { // a change between a read and that moment would be lost
		in.Close()
		return nil, err
	}
	return in, nil
}

func (t *tenant) inboxLocked(b watch.Budget, user string) (*Inbox, error) {
	if t.open.Err() != nil {
		return nil, errStopping()
	}
	if t.feed != nil && t.feed.inboxes[user] != nil {
		in := t.feed.inboxes[user]
		in.calls++
		in.endKeepingLocked()
		return in, nil
	}
	in := &Inbox{user: user, budget: b, bytes: inboxBytes + len(user), calls: 1, turn: make(chan struct{}, 1),
		streams: map[string]struct{}{}, stale: map[string]proto.Timestamp{}}
	if err := b.AddWatch(in.bytes); err != nil {
		return nil, err
	}
	wait.Signal(in.turn)
	in.feed = t.enter(t.id, t.feedBudget).feedLocked()
	in.feed.inboxes[user] = in
	return in, nil
}

// errStopping is Unavailable, so clients continue on another node.
func errStopping() error { return status.Error(codes.Unavailable, wait.ErrStopping.Error()) }

// Close ends one caller's use. After the last one, the copy is kept for a while if there is room.
func (in *Inbox) Close() {
	f := in.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	if in.calls--; in.calls > 0 || in.dropped != nil {
		return
	}
	if in.at == 0 || f.keptBytes+in.bytes > keptBytesMax {
		in.dropLocked(context.Canceled)
		return
	}
	keep, reused := keepSmall, make(chan struct{})
	if len(in.streams) >= largeInbox {
		keep = keepLarge
	}
	in.reused, f.keptBytes = reused, f.keptBytes+in.bytes
	f.spawn(func() {
		timer, cancel := f.cfg.Wait.WithTimeout(f.open, keep)
		defer cancel()
		_ = f.cfg.Wait.Await(timer, reused) // in.reused tells which of the two has happened
		f.mu.Lock()
		defer f.mu.Unlock()
		if in.reused == reused {
			in.dropLocked(context.Canceled)
		}
	})
}

func (in *Inbox) endKeepingLocked() {
	if in.reused != nil {
		close(in.reused)
		in.reused, in.feed.keptBytes = nil, in.feed.keptBytes-in.bytes
	}
}

// dropLocked takes the copy out of its feed. The calls that still use it fail with err.
func (in *Inbox) dropLocked(err error) {
	if _, gap := errors.AsType[*rpcerr.GapError](err); gap { // the feed's gap must not make a device discard what it has
		err = status.Errorf(codes.Unavailable, "wait for a change: %v", err)
	}
	f := in.feed
	in.dropped = err
	in.endKeepingLocked()
	in.wakeLocked()
	// Each Unwant may start a call to a store, and a simulation must repeat those in the same order.
	for _, name := range slices.Sorted(maps.Keys(in.streams)) {
		in.unlistLocked(name)
	}
	in.budget.RemoveWatch(in.bytes)
	delete(f.inboxes, in.user)
	f.endIfUnused()
	f.leave(f.tenant)
}

// listLocked makes the feed mark the changes of a stream.
func (in *Inbox) listLocked(name string) error {
	if _, listed := in.streams[name]; listed || in.dropped != nil {
		return in.dropped
	}
	if err := in.budget.AddWatch(entrySize(name)); err != nil {
		return err
	}
	copies := in.feed.copies
	if copies[name] == nil {
		copies[name] = map[*Inbox]struct{}{}
		in.feed.source.Want(name)
	}
	copies[name][in], in.streams[name], in.bytes = struct{}{}, struct{}{}, in.bytes+entrySize(name)
	return nil
}

func (in *Inbox) unlistLocked(name string) {
	copies := in.feed.copies
	if delete(copies[name], in); len(copies[name]) == 0 {
		delete(copies, name)
		in.feed.source.Unwant(name)
	}
	delete(in.streams, name)
	delete(in.stale, name)
	in.bytes -= entrySize(name)
	in.budget.RemoveWatch(entrySize(name))
}

func entrySize(name string) int { return entryBytes + 2*len(name) }

// markInboxes passes a change to the copies that it concerns. A read cursor or a state concerns only its own user.
func (f *feed) markInboxes(c *vipkvpb.Change) {
	if in := f.inboxes[c.Member.GetUser()]; in != nil {
		in.markLocked(c)
	}
	if !ofOneMember(c) {
		for in := range f.copies[string(c.Key)] {
			in.markLocked(c)
		}
	}
}

func ofOneMember(c *vipkvpb.Change) bool {
	return c.Kind == vipkvpb.ChangeKind_CHANGE_KIND_CURSOR || c.Kind == vipkvpb.ChangeKind_CHANGE_KIND_STATE
}

// markLocked notes a change, if it shows in the user's inbox.
func (in *Inbox) markLocked(c *vipkvpb.Change) {
	_, listed := in.streams[string(c.Key)]
	if c.Member.GetUser() != in.user && (!listed || ofOneMember(c)) {
		return
	}
	version := proto.Timestamp(c.Version)
	if listed && version > max(in.at, in.stale[string(c.Key)]) {
		in.stale[string(c.Key)] = version
	}
	if version > in.newest {
		in.newest = version
		in.wakeLocked()
	}
}

func (in *Inbox) wakeLocked() {
	if in.changed != nil {
		close(in.changed)
		in.changed = nil
	}
}

// Wait reports whether the inbox has had a change above a timestamp. If it has had none, Wait first blocks until the next
// change, until ctx ends, or for watch.CheckInterval. The end of ctx is no error.
func (in *Inbox) Wait(ctx context.Context, after proto.Timestamp) (changed bool, err error) {
	f := in.feed
	f.mu.Lock()
	if in.newest <= after && in.dropped == nil {
		if in.changed == nil {
			in.changed = make(chan struct{})
		}
		next := in.changed
		f.mu.Unlock()
		timer, cancel := f.cfg.Wait.WithTimeout(ctx, watch.CheckInterval)
		_ = f.cfg.Wait.Await(timer, next)
		cancel()
		f.mu.Lock()
	}
	defer f.mu.Unlock()
	return in.newest > after, in.dropped
}
