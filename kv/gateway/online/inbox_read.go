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

// Read returns the user's conversations, ordered by name, with all changes up to the fresh timestamp at (I5). They must not
// be modified. read is the number of those that it has taken from the store.
func (in *Inbox) Read(ctx context.Context, store Store, at proto.Timestamp) (all []*internalpb.InboxEntry, read int, err error) {
	f := in.feed
	if err := f.cfg.Wait.Await(ctx, in.turn); err != nil {
		return nil, 0, err
	}
	defer wait.Signal(in.turn)
	if in.at >= at { // another call has just read them
		return in.entries, 0, nil
	}
	names, marks, err := in.findStale(ctx, store, at)
	if err != nil {
		return nil, 0, err
	}
	fresh, err := store.Entries(ctx, in.user, names)
	if err != nil {
		return nil, 0, err
	}
	for i, e := range fresh { // the head has only the lease of an edit in another range
		e.Changed = max(e.Changed, uint64(marks[string(names[i])]))
	}
	in.replace(names, fresh)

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
	in.at = at
	maps.DeleteFunc(in.stale, func(_ string, version proto.Timestamp) bool { return version <= at })
	return in.entries, len(names), nil
}

// findStale returns the sorted streams whose entries may lack a change up to at, and the newest known change of each. The feed
// marks these streams from now on.
func (in *Inbox) findStale(
	ctx context.Context, store Store, at proto.Timestamp,
) (names [][]byte, marks map[string]proto.Timestamp, err error) {
	f := in.feed
	if f.source == nil { // the feed could not begin, and has dropped its inboxes
		return nil, nil, in.dropped
	}
	joined, err := store.Joined(ctx, in.user, in.at)
	if err != nil {
		return nil, nil, err
	}
	changes, names := f.source.LookAhead(ctx, in.names, in.at, at)
	f.mu.Lock()
	for _, c := range changes {
		in.markLocked(c)
	}
	for i := 0; err == nil && i < len(joined); i++ {
		err = in.listLocked(string(joined[i]))
	}
	marks = maps.Clone(in.stale)
	f.mu.Unlock()
	if names = append(names, joined...); err == nil {
		err = f.source.AwaitWanted(ctx, joined) // (I6)
	}
	for name := range marks {
		names = append(names, []byte(name))
	}
	slices.SortFunc(names, bytes.Compare)
	return slices.CompactFunc(names, bytes.Equal), marks, err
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
