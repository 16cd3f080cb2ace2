package clienttest

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// inboxWatch is the state of a watch whose target is an inbox.
type inboxWatch struct {
	caller   holder
	user     string
	firstSeq map[string]uint64 // by stream, for the user's conversations at the watch's position
	lost     bool              // changes were dropped because the window was full
	unsaved  bool              // changes were sent since the last token
}

func isInbox(target *vipkvpb.WatchTarget) bool {
	_, inbox := target.GetKind().(*vipkvpb.WatchTarget_Inbox)
	return inbox
}

// startInbox makes w the watch of an inbox from now on.
func (w *subscribed) startInbox(s *store, caller holder, start *vipkvpb.WatchStart) error {
	t, in := w.tenant, &inboxWatch{caller: caller, user: cmp.Or(start.Target.GetInbox(), caller.User()), firstSeq: map[string]uint64{}}
	if start.Target.Members || start.Target.Cursors || len(start.Token) > 0 || start.InitialState || start.KeysOnly {
		return rpcerr.Invalid("target", "an inbox takes no members, cursors, token, initial_state or keys_only")
	}
	for _, name := range t.joined(in.user) {
		in.firstSeq[name] = t.streams[name].members[in.user].set.FirstSeq
	}
	w.inbox, w.at = in, position{At: s.nextTimestamp(), Next: len(t.changes.entries)}
	w.request.Target = &vipkvpb.WatchTarget{Kind: &vipkvpb.WatchTarget_StreamPrefix{}, Members: true, Cursors: true}
	return checkUser("target.inbox", in.user)
}

// collectInbox returns the events for the tenant's new changes. With progress, they may include a token.
func (w *subscribed) collectInbox(s *store, id uint64, progress bool) (events []*vipkvpb.WatchEvent) {
	in, before := w.inbox, w.at.At
	paused := func() bool { return w.window != 0 && w.owed >= w.window }
	if in.lost && !paused() {
		in.lost, events = false, append(events, &vipkvpb.WatchEvent{Ids: []uint64{id}, Sync: true, Resolved: before})
	}
	var changes []*vipkvpb.Change
	for more := true; more; {
		page := w.tenant.changes.read(s, &w.at, w.request)
		changes, more = append(changes, page.Changes...), page.More
	}
	slices.SortStableFunc(changes, func(a, b *vipkvpb.Change) int { return cmp.Or(cmp.Compare(a.Version, b.Version), rank(a)-rank(b)) })
	for _, c := range changes {
		if !in.follow(c) || !in.caller.WatchesConversation(c.Key) {
			continue
		}
		if in.lost = in.lost || paused(); !in.lost {
			e := &vipkvpb.WatchEvent{Ids: []uint64{id}, Changes: []*vipkvpb.Change{c}, Bytes: uint32(proto.Size(c))}
			events, w.owed, in.unsaved = append(events, e), w.owed+int(e.Bytes), true
		}
	}
	if progress && in.unsaved && !in.lost {
		token := encodeToken(inboxToken{Tenant: w.tenant.pb.Id, User: in.user, At: w.at.At})
		in.unsaved, events = false, append(events, &vipkvpb.WatchEvent{Ids: []uint64{id}, Token: token, Resolved: w.at.At})
	}
	return events
}

// rank puts the members of a SetMembers before its record.
func rank(c *vipkvpb.Change) int {
	if c.Kind == kindMember {
		return 0
	}
	return 1
}

// follow notes the user's joins and removals, and reports whether a change is for the user.
func (in *inboxWatch) follow(c *vipkvpb.Change) bool {
	first, member := in.firstSeq[string(c.Key)]
	switch {
	case c.Record != nil:
		return member && c.Record.Seq >= first
	case c.Member == nil:
		return member && c.Kind == kindTruncate
	case c.Member.User != in.user:
		return false
	case c.Removed:
		delete(in.firstSeq, string(c.Key))
	case c.Kind == kindMember:
		in.firstSeq[string(c.Key)] = c.Member.FirstSeq
		return true
	}
	return member
}
