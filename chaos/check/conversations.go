package check

import (
	"slices"
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

// NewConversations checks the operations on streams with members (see history.Join). Every answer that shows whether a
// user is a member must fit the joins and removals: those of sends, of lists of members, of inboxes and of devices. A
// cursor goes back only by a removal. Each acknowledged message is stored once, with its sender. After a sync, a device
// has all messages, edits, recalls and reactions that were known before the sync began.
//
// Anomalies:
//
//	not-a-member       a user sends, or is shown as a member, after a removal or without a join
//	lost-member        a member is denied, or is missing from the members, from an inbox or from a device
//	phantom-member     a member has data or a version that no join gave it
//	cursor-went-back, phantom-cursor, wrong-unread
//	denied-duplicate   the resend of an acknowledged message is denied
//	lost-record, hole  a read or a device lacks a record
//	stale-record       a read or a device lacks an edit or a recall
//	phantom-record     nobody has sent a record with this sender and id, or the send was refused
//	duplicate-record   a message has two numbers
//	diverging-reads    a number has two messages
//	wrong-text         nobody has given the record this text, or has recalled it
//	stale-reaction, phantom-reaction
//	malformed
func NewConversations() Checker {
	return checker{"conversations", func(ops []history.Op, f *findings) {
		c := chat{f: f, rooms: map[keyID]*room{}, byUser: map[keyID][]*membership{}}
		for i := range ops {
			if o := &ops[i]; o.Kind.OnConversation() {
				c.gatherWrite(o)
			}
		}
		for o := range succeeded(ops) {
			if o.Kind.OnConversation() {
				f.countOp(o)
				c.gatherAnswer(o)
			}
		}
		for _, name := range sortedKeys(c.rooms) {
			c.rooms[name].check()
		}
	}}
}

// chat sorts the operations by conversation and by member.
type chat struct {
	f      *findings
	rooms  map[keyID]*room
	byUser map[keyID][]*membership
}

func (c *chat) room(tenant, name string) *room {
	id := keyID{tenant, name}
	if c.rooms[id] == nil {
		c.rooms[id] = newRoom(id, c.f)
	}
	return c.rooms[id]
}

func (c *chat) membership(r *room, user string) *membership {
	if i := slices.IndexFunc(r.members, func(m *membership) bool { return m.user == user }); i >= 0 {
		return r.members[i]
	}
	m, id := &membership{f: c.f, room: r.name, user: user}, keyID{r.name.tenant, user}
	r.members, c.byUser[id] = append(r.members, m), append(c.byUser[id], m)
	return m
}

// gatherWrite records o if it is a write that may have taken effect.
func (c *chat) gatherWrite(o *history.Op) {
	if !o.Writes() || !mayHaveHappened(o) {
		return
	}
	r := c.room(o.Tenant, o.Key)
	switch m := c.membership(r, o.User); o.Kind {
	case history.Join, history.Leave:
		if m.changes = append(m.changes, &memberChange{op: o, version: o.Version}); o.With == history.PartAppend {
			r.addAttempt(messageID{"", o.Arg}, o)
		}
	case history.Send:
		r.addAttempt(messageID{o.User, o.Expect}, o)
	case history.MarkRead:
		m.requests = append(m.requests, cursorFact{spanOf(o), o.Seq})
	case history.React:
		r.reactions[o.Seq] = append(r.reactions[o.Seq], o)
	case history.Edit, history.Recall:
		r.amends[o.Seq] = append(r.amends[o.Seq], o)
	}
}

// gatherAnswer records what an acknowledged operation has shown. room.check adds what the sends show.
func (c *chat) gatherAnswer(o *history.Op) {
	var expected []*membership // o shows each of these, unless the user is no member
	switch o.Kind {
	case history.Members:
		expected = c.room(o.Tenant, o.Key).members
	case history.List, history.Sync:
		expected = c.byUser[keyID{o.Tenant, o.User}]
	case history.Send, history.MarkRead, history.Edit, history.Recall, history.React:
		c.gatherCall(o)
	}
	for _, m := range expected {
		if !slices.ContainsFunc(o.Views, func(v history.View) bool { return v.Conversation == m.room.key && v.User == m.user }) {
			m.sightings = append(m.sightings, sighting{span: spanOf(o)})
		}
	}
	for i := range o.Views {
		v := &o.Views[i]
		r := c.room(o.Tenant, v.Conversation)
		if r.reads = append(r.reads, roomRead{o, v}); o.Kind == history.Log {
			continue
		}
		m := c.membership(r, v.User)
		m.sightings = append(m.sightings, sighting{span: spanOf(o), member: true, view: v})
		m.cursors = append(m.cursors, cursorFact{spanOf(o), v.Cursor})
		if o.Kind != history.Members && v.Unread+max(v.Cursor, v.First-1) != v.Last {
			c.f.report("wrong-unread", evidence(o), "%s has %d unread records", m, v.Unread)
		}
	}
}

// gatherCall records the answer to a member's call.
func (c *chat) gatherCall(o *history.Op) {
	r := c.room(o.Tenant, o.Key)
	m, denied := c.membership(r, o.User), o.Result == history.NotMember
	if denied || o.Kind != history.Send {
		m.sightings = append(m.sightings, sighting{span: spanOf(o), member: !denied})
	}
	if sent := r.messages[messageID{o.User, o.Expect}]; denied && o.Kind == history.Send && sent != nil {
		if i := slices.IndexFunc(sent.attempts, func(a *history.Op) bool { return endedBefore(a, o) }); i >= 0 {
			c.f.report("denied-duplicate", evidence(sent.attempts[i], o), "%s: a stored message is denied", m)
		}
	}
	if denied || o.Kind != history.MarkRead {
		return
	}
	switch cursor, err := strconv.ParseUint(o.Result, 10, 64); {
	case err != nil:
		c.f.report("malformed", evidence(o), "A cursor is not a number")
	case cursor < o.Seq: // workloads mark only records that exist
		c.f.report("cursor-went-back", evidence(o), "The cursor is less than the value just requested")
	default:
		m.cursors = append(m.cursors, cursorFact{spanOf(o), cursor})
	}
}
