package workloadtest

import (
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// SetMembers implements workload.Store.
func (t *tenant) SetMembers(ctx context.Context, stream string, m client.MemberChanges) (client.MembersChanged, error) {
	return write(ctx, t.c, func(how mode) (done client.MembersChanged, err error) {
		next := uint64(len(t.streams[stream])) + 1
		if done.Version = t.c.nextLocked(); m.Record != nil {
			done.Seq = t.appendLocked(stream, *m.Record, done.Version, how).Seq
		} else if next == 1 {
			return done, errRefused
		}
		if how.dryRun {
			return done, nil
		}
		if t.members[stream] == nil {
			t.members[stream] = map[string]*client.Member{}
		}
		for _, set := range m.Set {
			if t.members[stream][set.User] == nil {
				t.members[stream][set.User] = &client.Member{User: set.User, FirstSeq: next}
			}
			t.members[stream][set.User].Data, t.members[stream][set.User].Version = set.Data, done.Version
		}
		for _, user := range m.Remove {
			delete(t.members[stream], user)
		}
		return done, nil
	})
}

// memberLocked returns the member that a write changes. If the write is not stored or not checked, it may be a copy.
func (t *tenant) memberLocked(stream, user string, how mode) (*client.Member, error) {
	switch m := t.members[stream][user]; {
	case m == nil && how.unchecked:
		return &client.Member{}, nil
	case m == nil:
		return nil, rpcerr.NotMember()
	case how.dryRun:
		return new(*m), nil
	default:
		return m, nil
	}
}

// Send implements workload.Store.
func (t *tenant) Send(ctx context.Context, stream, user string, r client.Record, _ client.SendOptions) (client.Sent, error) {
	r.Sender = user
	return write(ctx, t.c, func(how mode) (client.Sent, error) {
		if old, found := t.findLocked(stream, r, how); found {
			return client.Sent{Seq: old.Seq, Version: old.Version, Duplicate: true}, nil
		}
		m, err := t.memberLocked(stream, user, how)
		if err != nil {
			return client.Sent{}, err
		}
		how.duplicate = true // findLocked has decided
		stored := t.appendLocked(stream, r, t.c.nextLocked(), how)
		m.ReadSeq = stored.Seq
		return client.Sent{Seq: stored.Seq, Version: stored.Version}, nil
	})
}

// MarkRead implements workload.Store.
func (t *tenant) MarkRead(ctx context.Context, stream, user string, seq uint64, _ client.MarkReadOptions) (client.Marked, error) {
	return write(ctx, t.c, func(how mode) (client.Marked, error) {
		m, err := t.memberLocked(stream, user, how)
		if err != nil {
			return client.Marked{}, err
		}
		m.ReadSeq = max(m.ReadSeq, min(seq, uint64(len(t.streams[stream]))))
		return client.Marked{ReadSeq: m.ReadSeq}, nil
	})
}

// Edit implements workload.Store.
func (t *tenant) Edit(ctx context.Context, stream, user string, r client.Record) (uint64, error) {
	r.State = client.RecordReplaced
	return t.amend(ctx, stream, user, r)
}

// Recall implements workload.Store.
func (t *tenant) Recall(ctx context.Context, stream, user string, seq uint64) (uint64, error) {
	return t.amend(ctx, stream, user, client.Record{Seq: seq, State: client.RecordRedacted})
}

// amend gives record r.Seq the body and the state of r. It keeps no older version.
func (t *tenant) amend(ctx context.Context, stream, user string, r client.Record) (uint64, error) {
	return write(ctx, t.c, func(how mode) (uint64, error) {
		if _, err := t.memberLocked(stream, user, how); err != nil {
			return 0, err
		}
		if r.Seq > uint64(len(t.streams[stream])) {
			return 0, errRefused
		}
		old, now := &t.streams[stream][r.Seq-1], t.c.nextLocked()
		switch {
		case r.State == client.RecordReplaced && old.Version != r.Version:
			return 0, &rpcerr.ConditionFailedError{ConditionFailed: &vipkvpb.ConditionFailed{ActualVersion: old.Version}}
		case old.State == client.RecordRedacted:
			return old.Version, nil
		case !how.dryRun:
			old.Body, old.State, old.Version = r.Body, r.State, now
		}
		return now, nil
	})
}

// Annotate implements workload.Store, for members only.
func (t *tenant) Annotate(ctx context.Context, stream, user string, seq uint64, value []byte, _ client.AnnotateOptions) (client.Annotated, error) {
	return write(ctx, t.c, func(how mode) (done client.Annotated, err error) {
		if _, err := t.memberLocked(stream, user, how); err != nil {
			return done, err
		}
		if seq > uint64(len(t.streams[stream])) {
			return done, errRefused
		}
		if done.Version = t.c.nextLocked(); !how.dryRun {
			r := &t.streams[stream][seq-1]
			r.Annotations = slices.DeleteFunc(slices.Clone(r.Annotations), func(a client.Annotation) bool { return a.User == user })
			if len(value) > 0 {
				r.Annotations = append(r.Annotations, client.Annotation{Seq: seq, User: user, Value: value, Version: done.Version})
			}
		}
		return done, nil
	})
}

// MembersPage implements workload.Store. It returns all members in one page.
func (t *tenant) MembersPage(ctx context.Context, stream string, _ client.MembersOptions) (page client.MembersPage, err error) {
	err = t.c.call(ctx, func() error {
		page.Head.LastSeq = uint64(len(t.streams[stream]))
		for _, user := range slices.Sorted(maps.Keys(t.members[stream])) {
			page.Members = append(page.Members, *t.members[stream][user])
		}
		return nil
	})
	return page, err
}

// inboxLocked returns the conversations of a user, by name.
func (t *tenant) inboxLocked(user string) (inbox []client.Conversation) {
	for _, stream := range slices.Sorted(maps.Keys(t.members)) {
		if m, last := t.members[stream][user], uint64(len(t.streams[stream])); m != nil {
			inbox = append(inbox, client.Conversation{Stream: stream, Head: client.Head{LastSeq: last}, Member: *m,
				Unread: last - max(m.ReadSeq, m.FirstSeq-1)})
		}
	}
	return inbox
}

// InboxPage implements workload.Store. It returns all conversations in one page.
func (t *tenant) InboxPage(ctx context.Context, user string, _ client.InboxOptions) (page client.InboxPage, err error) {
	err = t.c.call(ctx, func() error {
		page.Conversations = t.inboxLocked(user)
		return nil
	})
	return page, err
}

// Sync implements workload.Store. It drops the device's conversations, and loads them anew. With the fault Stale, it
// finds no change.
func (t *tenant) Sync(ctx context.Context, user string, state *client.SyncState, _ client.SyncOptions) iter.Seq2[client.Update, error] {
	return func(yield func(client.Update, error) bool) {
		var updates []client.Update
		err := t.c.call(ctx, func() error {
			if t.c.chanceLocked(t.c.faults.Stale) {
				return nil
			}
			for _, stream := range slices.Sorted(maps.Keys(state.Conversations)) {
				updates = append(updates, client.Update{Conversation: client.Conversation{Stream: stream, Left: true}})
			}
			state.Conversations = map[string]client.SyncPosition{}
			for _, c := range t.inboxLocked(user) {
				state.Conversations[c.Stream] = client.SyncPosition{FirstSeq: c.Member.FirstSeq}
				records := slices.Clone(t.streams[c.Stream][c.Member.FirstSeq-1:])
				u := client.Update{Conversation: c, Reset: true, Records: records}
				for _, r := range records {
					u.AnnotationSets = append(u.AnnotationSets, client.AnnotationSet{Seq: r.Seq, Annotations: r.Annotations})
				}
				updates = append(updates, u)
			}
			return nil
		})
		for _, u := range updates {
			if !yield(u, nil) {
				return
			}
		}
		if err != nil {
			yield(client.Update{}, err)
		}
	}
}
