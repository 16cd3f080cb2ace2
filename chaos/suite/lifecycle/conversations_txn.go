package lifecycle

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// This file has the transactions that send and change members.

// commitWithConversations commits keys together with a send, a change of members, or both, in one conversation or two.
func (s *sequence) commitWithConversations() bool {
	t := s.drawActive()
	var tx client.Transaction
	for _, key := range s.drawKeys(2) {
		tx.Mutations = append(tx.Mutations, s.drawMutation(key))
	}
	if s.oneIn(4) {
		tx.Mutations = nil
	}
	if s.oneIn(3) {
		tx.Conditions = []client.Condition{s.drawCondition(t, s.drawKey())}
	}
	if s.oneIn(6) { // so that the conversation is locked
		start, end := s.drawSpan()
		tx.Unchanged = []client.Unchanged{{Start: []byte(start), End: []byte(end), Since: s.drawRecent(t)}}
	}
	var refusals []refusal
	first := s.rand.IntN(3)
	for i := range 1 + s.rand.IntN(2) {
		refusals = append(refusals, s.drawConversationWrite(t, fmt.Sprint(conversationsPrefix, (first+i)%3), &tx)...)
	}
	outcomes := func(at uint64) []refusal { // the refusals of the conversations take the place of success
		if ofKeys := t.outcomes(tx, at); len(refusals) == 0 || !slices.Contains(ofKeys, accepted) {
			return append(ofKeys, refusals...)
		}
		return refusals
	}
	s.logf("%v %s", t, describe(tx))
	before := s.now()
	w, err := t.client.Commit(s.ctx, tx)
	if err != nil { // a key may have expired during the call
		return s.expect(err, slices.Concat(outcomes(before), outcomes(s.now()))...)
	}
	s.remember(t)
	s.expect(nil, outcomes(w.Version)...)
	for _, m := range tx.Mutations {
		t.put(string(m.Key), item{string(m.Value), w.Version, s.expiry(t, m, window{before, w.Version})})
	}
	s.conversationsWritten(t, tx, w)
	s.settle(t, w.Version)
	return true
}

// drawConversationWrite adds a send, a change of members or both to tx. It returns the refusals that they call for.
func (s *sequence) drawConversationWrite(t *tenant, name string, tx *client.Transaction) (refusals []refusal) {
	st, exists := t.stream(name)
	sends, members := !s.oneIn(4), st.members
	if !sends || len(members) == 0 || s.oneIn(3) {
		c := s.drawMemberChanges(st, exists)
		if sends {
			c.Record = nil
		}
		if !exists && !sends && c.Record == nil || slices.ContainsFunc(c.Set, func(m client.Member) bool { return m.FirstSeq > st.last+1 }) {
			refusals = append(refusals, streamConflict)
		}
		change := client.SetMembers{Stream: name, Changes: c}
		if user := pick(s, users()...); s.oneIn(3) {
			version := members[user].version
			change.Conditions = []client.MemberCondition{{User: user, Version: pick(s, version, version, version, version+1)}}
			if change.Conditions[0].Version != version {
				refusals = append(refusals, conditionFailed)
			}
		}
		s.logf("%s set %v, remove %q, if %v, with a record: %t", name, c.Set, c.Remove, change.Conditions, c.Record != nil)
		tx.MemberChanges = append(tx.MemberChanges, change)
		after := state{streams: map[string]stream{name: st}}
		after.changeMembers(name, c, st.last+1, 1)
		st = after.streams[name]
	}
	if !sends {
		return refusals
	}
	user := pick(s, st.users()...)
	if user == "" || s.oneIn(10) {
		user = pick(s, users()...)
	}
	r, o := client.Record{ClientID: pick(s, "", s.unique("id")), Body: s.drawValue(), Sender: user}, client.SendOptions{KeepCursor: s.oneIn(2)}
	if r.ClientID != "" && s.oneIn(2) {
		o.Remember = 24 * time.Hour
	}
	if exists && s.oneIn(2) {
		s.drawMarks(&r, st.floor, st.last)
	}
	o.Notify = s.drawNotify(r)
	if exists && s.oneIn(4) {
		if o.ExpectLastSeq = new(pick(s, st.last, st.last, st.last+1)); *o.ExpectLastSeq != st.last {
			refusals = append(refusals, streamConflict)
		}
	}
	if want := st.mayWrite(user); want != accepted {
		refusals = append(refusals, want)
	}
	s.logf("%s as %q, client id %q, labels %q, quiet %t, keep cursor %t, notify %q",
		name, user, r.ClientID, r.Labels, r.Quiet, o.KeepCursor, o.Notify)
	tx.Sends = append(tx.Sends, client.Send{Stream: name, User: user, Record: r, Options: o})
	return refusals
}

// conversationsWritten adds the sends and changes of members of a committed transaction to the model.
func (s *sequence) conversationsWritten(t *tenant, tx client.Transaction, w client.Written) {
	next := map[string]uint64{} // the number of the transaction's record in each conversation
	record := func(name string, r client.Record, seq uint64, epoch []byte) {
		next[name] = seq
		s.appended(t, client.Append{Stream: name, Records: []client.Record{r}},
			client.Appended{FirstSeq: seq, LastSeq: seq, Epoch: epoch, Version: w.Version})
	}
	for i, send := range tx.Sends {
		equal(s, "the version of a send", w.Sent[i].Version, w.Version)
		record(send.Stream, send.Record, w.Sent[i].Seq, w.Sent[i].Epoch)
		s.sent[recordID{send.Stream, w.Sent[i].Seq, millis(w.Version)}] = w.Version
	}
	for i, m := range tx.MemberChanges {
		if m.Changes.Record != nil {
			h, err := t.client.Head(s.ctx, m.Stream)
			s.must(err)
			record(m.Stream, *m.Changes.Record, w.MembersChanged[i].Seq, h.Epoch)
		}
		t.changeMembers(m.Stream, m.Changes, cmp.Or(next[m.Stream], t.streams[m.Stream].last+1), w.Version)
	}
	for _, send := range tx.Sends {
		t.notify(send.Stream, send.Record, send.Options, next[send.Stream])
		st := t.streams[send.Stream]
		m := st.members[send.User]
		if allRead := st.unread(m) == 1 && !m.own.marked(); allRead || !send.Options.KeepCursor && !send.Record.Quiet { // all but its own message
			m.readSeq = st.last
			t.setMember(send.Stream, send.User, m)
		}
	}
}
