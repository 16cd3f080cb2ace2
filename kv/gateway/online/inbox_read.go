package online

import (
	"bytes"
	"context"
	"maps"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// Store reads a tenant's conversations as they are now.
type Store interface {
	// Joined returns the streams that a user has joined after a timestamp, and has not left.
	Joined(ctx context.Context, user string, after proto.Timestamp) ([][]byte, error)
	// Entries returns a user's entry in each of the streams. It has no conversation if the user is no member.
	Entries(ctx context.Context, user string, streams [][]byte) ([]*internalpb.InboxEntry, error)
}

// InboxStore is a Store for Inbox.Read.
type InboxStore interface {
	Entries(ctx context.Context, user string, streams [][]byte) ([]*internalpb.InboxEntry, error)
	// EntriesAndJoined is Entries and Joined, in one call to each node.
	EntriesAndJoined(ctx context.Context, user string, streams [][]byte, after proto.Timestamp) ([]*internalpb.InboxEntry, [][]byte, error)
}

// Read returns the user's conversations, ordered by name, with all changes up to the fresh timestamp at (I5). They must not
// be modified. read is the number of those that it has taken from the store.
func (in *Inbox) Read(ctx context.Context, store InboxStore, at proto.Timestamp) (all []*internalpb.InboxEntry, read int, err error) {
	f := in.feed
	if err := f.cfg.Wait.Await(ctx, in.turn); err != nil {
		return nil, 0, err
	}
	defer wait.Signal(in.turn)
	if in.at >= at { // another call has just read them
		return in.entries, 0, nil
	}
	if f.source == nil { // the feed could not begin, and has dropped its inboxes
		return nil, 0, in.dropped
	}
	names, marks := in.findStale(ctx, at)
	fresh, joined, err := store.EntriesAndJoined(ctx, in.user, names, in.at)
	if err == nil && len(joined) > 0 {
		names, fresh, err = in.addJoined(ctx, store, joined, names, fresh)
	}
	if err != nil {
		return nil, 0, err
	}
	for i, e := range fresh { // the head has only the lease of an edit in another range
		e.Changed = max(e.Changed, uint64(marks[string(names[i])]))
	}
	in.replace(names, fresh)
	states := statesSize(in.entries)

	f.mu.Lock()
	defer f.mu.Unlock()
	if in.dropped != nil {
		return nil, 0, in.dropped
	}
	for i, e := range fresh {
		if e.Conversation == nil {
			in.unlistLocked(string(names[i]))
		}
	}
	if err := in.chargeStatesLocked(states); err != nil {
		return nil, 0, err
	}
	in.at = at
	maps.DeleteFunc(in.stale, func(_ string, version proto.Timestamp) bool { return version <= at })
	return in.entries, len(names), nil
}

func statesSize(entries []*internalpb.InboxEntry) (n int) {
	for _, e := range entries {
		if s := e.Conversation.Member.GetState(); s != nil {
			n += stateBytes + len(s.Data) + stateItemBytes*(len(s.Hidden)+len(s.Notices))
		}
	}
	return n
}

// chargeStatesLocked replaces the charge for the states in the copy.
func (in *Inbox) chargeStatesLocked(size int) error {
	if size > in.states {
		if err := in.budget.AddWatch(size - in.states); err != nil {
			return err
		}
	} else if size < in.states {
		in.budget.RemoveWatch(in.states - size)
	}
	in.bytes, in.states = in.bytes+size-in.states, size
	return nil
}

// findStale returns the sorted streams whose entries may lack a change up to at, and the newest known change of each.
func (in *Inbox) findStale(ctx context.Context, at proto.Timestamp) (names [][]byte, marks map[string]proto.Timestamp) {
	f := in.feed
	changes, names := f.source.LookAhead(ctx, in.names, in.at, at)
	f.mu.Lock()
	for _, c := range changes {
		in.markLocked(c)
	}
	marks = maps.Clone(in.stale)
	f.mu.Unlock()
	for name := range marks {
		names = append(names, []byte(name))
	}
	return sortedSet(names), marks
}

func sortedSet(names [][]byte) [][]byte {
	slices.SortFunc(names, bytes.Compare)
	return slices.CompactFunc(names, bytes.Equal)
}

// addJoined makes the feed mark the joined streams, and then reads them. It returns them merged with the streams that were
// read before. For a stream in both, the later entry counts.
func (in *Inbox) addJoined(
	ctx context.Context, store InboxStore, joined, before [][]byte, earlier []*internalpb.InboxEntry,
) (names [][]byte, entries []*internalpb.InboxEntry, err error) {
	f := in.feed
	joined = sortedSet(joined)
	f.mu.Lock()
	for i := 0; err == nil && i < len(joined); i++ {
		err = in.listLocked(string(joined[i]))
	}
	f.mu.Unlock()
	if err == nil {
		err = f.source.AwaitWanted(ctx, joined) // (I6)
	}
	if err != nil {
		return nil, nil, err
	}
	later, err := store.Entries(ctx, in.user, joined)
	if err != nil || len(before) == 0 {
		return joined, later, err
	}
	names = sortedSet(slices.Concat(before, joined))
	for _, name := range names {
		if i, found := slices.BinarySearchFunc(joined, name, bytes.Compare); found {
			entries = append(entries, later[i])
		} else {
			i, _ = slices.BinarySearchFunc(before, name, bytes.Compare)
			entries = append(entries, earlier[i])
		}
	}
	return names, entries, nil
}

// replace merges the fresh entries of some sorted streams into the copy.
func (in *Inbox) replace(names [][]byte, fresh []*internalpb.InboxEntry) {
	if len(names) == 0 {
		return
	}
	old, oldNames := in.entries, in.names
	merged := make([]*internalpb.InboxEntry, 0, max(len(old), len(fresh)))
	for i, e := range fresh {
		n, found := slices.BinarySearchFunc(oldNames, names[i], bytes.Compare)
		if merged = append(merged, old[:n]...); found {
			e.Changed = max(e.Changed, old[n].Changed)
			n++
		}
		if old, oldNames = old[n:], oldNames[n:]; e.Conversation == nil {
			continue
		}
		if len(fresh) < len(in.entries) { // entries are allocated together, so one that stays would keep all in memory
			e = gproto.CloneOf(e)
		}
		merged = append(merged, e)
	}
	in.entries, in.names = append(merged, old...), in.names[:0]
	for _, e := range in.entries {
		in.names = append(in.names, e.Conversation.Stream)
	}
}
