package lifecycle

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// This file has the writes of the service Conversations. The actions of streams.go and retention.go also draw
// conversations, once those exist.

// conversationsPrefix lies outside the targets of watches.
const conversationsPrefix = "t/"

func users() []string { return []string{"ada", "ada\x00", "bob", "zoë"} }

func (s *sequence) drawConversation() string { return fmt.Sprint(conversationsPrefix, s.rand.IntN(3)) }

// drawMember draws a conversation and a user who mostly is its member.
func (s *sequence) drawMember(t *tenant) (name string, st stream, user string) {
	name = pick(s, filter(t.streamNames(), func(name string) bool { return t.streams[name].memberCount > 0 })...)
	if name == "" || s.oneIn(10) {
		name = s.drawConversation()
	}
	st, _ = t.stream(name)
	if user = pick(s, st.users()...); user == "" || s.oneIn(8) {
		user = pick(s, users()...)
	}
	return name, st, user
}

func (s *sequence) drawMemberChanges(st stream, exists bool) (c client.MemberChanges) {
	if exists && s.oneIn(10) { // so that the stream can be deleted
		return client.MemberChanges{Remove: users()}
	}
	for _, i := range s.rand.Perm(len(users()))[:1+s.rand.IntN(len(users()))] {
		if user := users()[i]; s.oneIn(4) {
			c.Remove = append(c.Remove, user)
		} else {
			c.Set = append(c.Set, client.Member{User: user, FirstSeq: pick(s, 0, 0, 1, s.rand.Uint64N(st.last+2)),
				ReadOnly: s.oneIn(6), Data: []byte(pick(s, "", s.unique("data")))})
		}
	}
	if exists && len(c.Set) > 0 && s.oneIn(15) {
		c.Set[0].FirstSeq = st.last + 2
	}
	if exists == s.oneIn(5) {
		c.Record = &client.Record{Body: s.drawValue()}
	}
	return c
}

func (s *sequence) setMembers() bool { return s.setMembersIn(s.drawActive()) }

func (s *sequence) setMembersIn(t *tenant) bool {
	name := s.drawConversation()
	st, exists := t.stream(name)
	c, want := s.drawMemberChanges(st, exists), accepted
	if !exists && c.Record == nil || slices.ContainsFunc(c.Set, func(m client.Member) bool { return m.FirstSeq > st.last+1 }) {
		want = streamConflict
	}
	s.logf("%v %s set %v, remove %q, with a record: %t", t, name, c.Set, c.Remove, c.Record != nil)
	got, want, err := s.changeMembers(t, name, c, want)
	if !s.expect(err, want) {
		return false
	}
	s.remember(t)
	if c.Record != nil {
		h, err := t.client.Head(s.ctx, name)
		s.must(err)
		s.appended(t, client.Append{Stream: name, Records: []client.Record{*c.Record}},
			client.Appended{FirstSeq: got.Seq, LastSeq: got.Seq, Epoch: h.Epoch, Version: got.Version})
	}
	t.changeMembers(name, c, cmp.Or(got.Seq, st.last+1), got.Version)
	s.settle(t, got.Version)
	return true
}

// send sends a message. Some are sent twice, and some client ids are those of another user's message.
func (s *sequence) send() bool {
	t := s.drawActive()
	name, st, user := s.drawMember(t)
	r, o := client.Record{ClientID: pick(s, "", s.unique("id")), Body: s.drawValue(), Sender: user}, client.SendOptions{}
	if other := pick(s, st.readable()...); other.clientID != "" && s.oneIn(3) &&
		!slices.ContainsFunc(t.changes, func(e event) bool { return e.record.sender == user && e.record.clientID == other.clientID }) {
		r.ClientID = other.clientID
	}
	if r.ClientID != "" && s.oneIn(2) {
		o.Remember = 24 * time.Hour
	}
	s.dateID(&r)
	s.logf("%v %s as %q, client id %q", t, name, user, r.ClientID)
	got, err := t.client.Send(s.ctx, name, user, r, o)
	if !s.expect(err, st.mayWrite(user)) {
		return false
	}
	s.remember(t)
	equal(s, "whether it is a duplicate", got.Duplicate, false)
	s.sentBy(t, name, r, got)
	if r.ClientID != "" && s.oneIn(4) {
		again, err := t.client.Send(s.ctx, name, user, r, o)
		s.must(err)
		equal(s, "the number and flag of the duplicate", fmt.Sprint(again.Seq, again.Duplicate), fmt.Sprint(got.Seq, true))
	}
	return true
}

// splitConversation parts a conversation's messages from its members, or splits the index at its entry.
func (s *sequence) splitConversation() bool {
	t := s.drawActive()
	name, st, user := s.drawMember(t)
	id := proto.TenantID(t.id)
	if s.oneIn(3) {
		return s.splitAt(t, keys.Index(id, pick(s, keys.Joined, keys.Left).Entry(user, []byte(name))))
	}
	s.appendTo(t, name, longAppend) // the newest records always stay with the head
	return s.splitAt(t, keys.StreamRecord(id, []byte(name), st.last+1))
}

func (s *sequence) markRead() bool {
	t := s.drawActive()
	name, st, user := s.drawMember(t)
	seq := pick(s, s.rand.Uint64N(st.last+2), math.MaxUint64)
	s.logf("%v %s as %q up to %d", t, name, user, seq)
	got, err := t.client.MarkRead(s.ctx, name, user, seq, client.MarkReadOptions{})
	m, ok := st.members[user]
	if !ok {
		return s.expect(err, notMember)
	}
	s.must(err)
	m.readSeq = max(m.readSeq, min(seq, st.last))
	if m.own.marked() && seq >= m.own.unreadFrom {
		m.own = m.own.withCursor(m.readSeq)
	}
	equal(s, "the cursor", got, client.Marked{ReadSeq: m.readSeq, Unread: st.unread(m)})
	t.setMember(name, user, m)
	t.settle(s.now())
	return m != st.members[user]
}

// amend edits or recalls a record as a member, mostly as its sender.
func (s *sequence) amend() bool {
	t := s.drawActive()
	name, st, user := s.drawMember(t)
	r, recall := pick(s, filter(st.records, func(r record) bool { return r.sender != "" })...), s.oneIn(2)
	if r.seq == 0 {
		return false
	}
	if !s.oneIn(6) {
		user = r.sender
	}
	sent, want := client.Record{Seq: r.seq, Body: s.drawValue(), Version: r.version - pick[uint64](s, 0, 0, 0, 0, 1)}, st.mayWrite(user)
	switch {
	case want == notMember, want == readOnly && !recall:
	case r.seq < max(st.floor, st.members[user].firstSeq):
		want = belowFloor
	case user != r.sender:
		want = notSender
	case recall:
		want = accepted
	case r.state == client.RecordRedacted:
		want = streamConflict
	case sent.Version != r.version:
		want = conditionFailed
	}
	s.logf("%v %s record %d as %q, recall %t", t, name, r.seq, user, recall)
	var err error
	before := r
	if recall {
		r = r.redacted(r.version)
		r.version, err = t.client.Recall(s.ctx, name, user, r.seq)
	} else {
		r.body, r.state = string(sent.Body), client.RecordReplaced
		r.version, err = t.client.Edit(s.ctx, name, user, sent)
	}
	if !s.expect(err, want) {
		return false
	}
	if before.state == client.RecordRedacted {
		equal(s, "the version of a repeated recall", r.version, before.version)
		return false
	}
	if !recall {
		s.remember(t)
	}
	t.amend(name, r)
	s.settle(t, r.version)
	return true
}

func (s *sequence) eraseUser() bool {
	t := s.drawActive()
	_, _, user := s.drawMember(t)
	if len(t.erasures)%2 == 0 { // an operator and the tenant take turns
		found := s.eraseWith(t, user, s.now(), func(o client.EraseOptions) (client.Erased, error) {
			return s.admin.EraseUser(s.ctx, t.name, user, o)
		})
		s.checkReports(t, user)
		return found
	}
	return s.erase(t, user, s.now())
}

// erase carries out or completes an erasure that has begun after a timestamp.
func (s *sequence) erase(t *tenant, user string, began uint64) bool {
	return s.eraseWith(t, user, began, func(o client.EraseOptions) (client.Erased, error) { return t.client.EraseUser(s.ctx, user, o) })
}

// eraseWith is erase with any call, after which the tenant must serve.
func (s *sequence) eraseWith(t *tenant, user string, began uint64, call func(client.EraseOptions) (client.Erased, error)) bool {
	s.logf("%v %q", t, user)
	e := erasure{user: user, call: window{first: began}, traced: len(t.conversationsOf(user)) > 0}
	done, err := call(client.EraseOptions{Done: func(r client.EraseReceipt) { e.receipt = r }})
	s.must(err)
	e.call.last, e.traced = s.now(), e.traced || done.Conversations > 0
	t.erasures = append(t.erasures, e)
	s.applyErasure(t, e)
	return done.Records > 0
}

// applyErasure takes out of the model what a finished call has erased, and compares the tenant with the rest.
func (s *sequence) applyErasure(t *tenant, e erasure) {
	user := e.user
	got, _ := s.dump(t.client)
	for _, name := range t.streamNames() {
		if e.covers(user, t.streams[name].members[user].version) {
			t.removeMember(name, user)
		}
		t.erasePrivate(name, user, func(version uint64) bool { return e.covers(user, version) })
		t.eraseAnnotations(name, func(key annotationKey, a annotation) bool { return e.covers(key.user, a.version) })
		for i, r := range t.streams[name].readable() {
			if (r.sender == user && e.before == 0 || e.replayCovers(r)) && i < len(got.streams[name].records) {
				version := got.streams[name].records[i].version
				equal(s, "whether the version of an erased record lies within the call", e.call.has(version), true)
				t.amend(name, r.erased(version))
			}
		}
	}
	t.settle(e.call.last)
	s.compare(t)
	s.judgeInbox(t, user, client.InboxOptions{})
}

// sentBy adds a message of r.Sender to the model.
func (s *sequence) sentBy(t *tenant, name string, r client.Record, got client.Sent) {
	s.appended(t, client.Append{Stream: name, Records: []client.Record{r}},
		client.Appended{FirstSeq: got.Seq, LastSeq: got.Seq, Epoch: got.Epoch, Version: got.Version})
	s.sent[recordID{name, got.Seq, millis(got.Version)}] = got.Version
	m := t.streams[name].members[r.Sender]
	m.readSeq = got.Seq
	t.setMember(name, r.Sender, m)
	s.settle(t, got.Version)
}
