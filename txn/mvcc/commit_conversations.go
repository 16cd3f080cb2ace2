package mvcc

import (
	"bytes"
	"errors"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the sends and changes of members in a Commit (gate version.Threads). Like an append, each conversation is
// checked and sealed first, and becomes a pendingAppend. A Commit in one range publishes that at once.

// maxCommitNotified limits the users that all sends of a Commit notify. Each notice rewrites a whole private state, of up to
// memberstate.BytesMax. Together with the rest of the Commit, those must fit into one log entry.
const maxCommitNotified = 256

// ConversationWrite is what a Commit does to one conversation. At least one of Send and Members is set.
type ConversationWrite struct {
	Send       *vipkvpb.SendRequest
	Members    *vipkvpb.SetMembersRequest
	Conditions []*vipkvpb.ConversationCondition
	Indexes    []int // by which ConditionFailed names each of Conditions
}

// Stream returns the name of the conversation.
func (w ConversationWrite) Stream() []byte {
	if w.Send != nil {
		return w.Send.Stream
	}
	return w.Members.Stream
}

// Size returns the approximate size of the write's intent.
func (w ConversationWrite) Size() int {
	return gproto.Size(w.Send) + gproto.Size(w.Members) + 4*versionOverhead
}

// AddTo adds the write to a request.
func (w ConversationWrite) AddTo(r *vipkvpb.CommitRequest) {
	if w.Send != nil {
		r.Sends = append(r.Sends, w.Send)
	}
	if w.Members != nil {
		r.MemberChanges = append(r.MemberChanges, w.Members)
	}
	r.MemberConditions = append(r.MemberConditions, w.Conditions...)
}

// WithID returns a copy whose send and change have the request id. The copy shares their contents.
func (w ConversationWrite) WithID(id *vipkvpb.RequestId) ConversationWrite {
	if r := w.Send; r != nil {
		w.Send = &vipkvpb.SendRequest{Stream: r.Stream, User: r.User, ClientId: r.ClientId, Body: r.Body,
			ClientIdMs: r.ClientIdMs, RememberMs: r.RememberMs, Options: r.Options, RequestId: id}
	}
	if r := w.Members; r != nil {
		w.Members = &vipkvpb.SetMembersRequest{Stream: r.Stream, Set: r.Set, Remove: r.Remove, Record: r.Record,
			ExpectLastSeq: r.ExpectLastSeq, ExpectEpoch: r.ExpectEpoch, RequestId: id}
	}
	return w
}

// HasConversations reports whether a Commit has sends, changes of members or conditions on those.
func HasConversations(r *vipkvpb.CommitRequest) bool {
	return len(r.Sends)+len(r.MemberChanges)+len(r.MemberConditions) > 0
}

// ConversationsOf groups the sends, changes and conditions of a valid Commit by stream. The streams with sends come first, in the
// order of those. The others follow in the order of their changes.
func ConversationsOf(r *vipkvpb.CommitRequest) (writes []ConversationWrite) {
	for _, send := range r.Sends {
		writes = append(writes, ConversationWrite{Send: send})
	}
	for _, m := range r.MemberChanges {
		if i := indexOfStream(writes, m.Stream); i >= 0 {
			writes[i].Members = m
		} else {
			writes = append(writes, ConversationWrite{Members: m})
		}
	}
	for i, c := range r.MemberConditions {
		w := &writes[indexOfStream(writes, c.Stream)]
		w.Conditions, w.Indexes = append(w.Conditions, c), append(w.Indexes, len(r.Conditions)+len(r.Unchanged)+i)
	}
	return writes
}

func indexOfStream(writes []ConversationWrite, name []byte) int {
	return slices.IndexFunc(writes, func(w ConversationWrite) bool { return bytes.Equal(w.Stream(), name) })
}

// AnswerOfCommit returns the response to a Commit. heads has the outcome of each append, and then of each of ConversationsOf(r).
// That of a conversation without a record is ignored.
func AnswerOfCommit(r *vipkvpb.CommitRequest, version uint64, duplicate bool, heads []*vipkvpb.AppendResponse) *vipkvpb.CommitResponse {
	n := len(r.Appends)
	resp := &vipkvpb.CommitResponse{Version: version, Duplicate: duplicate, Appended: heads[:n:n]}
	for _, a := range heads[n : n+len(r.Sends)] {
		resp.Sent = append(resp.Sent, &vipkvpb.SendResponse{Seq: a.FirstSeq, Epoch: a.Epoch, Version: a.Version, Duplicate: a.Duplicate})
	}
	writes := ConversationsOf(r)
	for _, m := range r.MemberChanges {
		changed := &vipkvpb.SetMembersResponse{Version: version, Duplicate: duplicate}
		if m.Record != nil {
			changed.Seq = heads[n+indexOfStream(writes, m.Stream)].FirstSeq
		}
		resp.MembersChanged = append(resp.MembersChanged, changed)
	}
	return resp
}

// validConversations checks the sends and changes of a Commit. It returns the bytes of their records, and of the keys that they lock.
func validConversations(r *vipkvpb.CommitRequest) (size int, err error) {
	if !HasConversations(r) {
		return 0, nil
	}
	if n := len(r.Appends) + max(len(r.Sends), len(r.MemberChanges)); n > maxCommitAppends {
		return 0, rpcerr.TooLarge("number of streams", n, maxCommitAppends)
	}
	const appended, sent, changed = 1, 2, 4
	uses, longest, notified := map[string]int{}, 0, 0
	for _, a := range r.Appends {
		uses[string(a.Stream)] = appended
	}
	for _, s := range r.Sends {
		if s == nil {
			return 0, rpcerr.Invalid("sends", "must not have an empty entry")
		}
		if err := new(Command).send(s); err != nil {
			return 0, err
		}
		if uses[string(s.Stream)] != 0 {
			return 0, rpcerr.Invalid("sends.stream", "a transaction can write only one record to a conversation to which it sends")
		}
		uses[string(s.Stream)], longest = sent, max(longest, len(s.Stream))
		size += len(s.Stream) + len(s.ClientId) + len(s.Body)
		notified += len(s.Options.GetNotify()) + len(s.Options.GetFollowers())
	}
	users := 0
	for _, c := range r.MemberChanges {
		if c == nil {
			return 0, rpcerr.Invalid("member_changes", "must not have an empty entry")
		}
		if err := ValidSetMembers(c); err != nil {
			return 0, err
		}
		switch use := uses[string(c.Stream)]; {
		case use&(appended|changed) != 0:
			return 0, rpcerr.Invalid("member_changes.stream", "has an append or another change of members in this transaction; join them")
		case use == sent && c.Record != nil:
			return 0, rpcerr.Invalid("member_changes.record", "must be unset, because the transaction also sends to this conversation")
		}
		uses[string(c.Stream)] |= changed
		users, longest = users+len(c.Set)+len(c.Remove), max(longest, len(c.Stream))
		size += len(c.Stream) + len(c.Record.GetClientId()) + len(c.Record.GetBody())
		for _, entry := range CommitOfMembers(c).Mutations {
			size += len(entry.Key)
		}
	}
	for _, c := range r.MemberConditions {
		if uses[string(c.GetStream())]&(sent|changed) == 0 {
			return 0, rpcerr.Invalid("member_conditions.stream", "needs a send or a change of members in this transaction")
		}
		if err := ValidUser("member_conditions.user", c.User); err != nil {
			return 0, err
		}
	}
	// Each intent has a copy of the primary key, which is a head. See fitsOneEntry for why one range must refuse this too.
	copies := (len(r.Mutations) + 2*users) * longest
	switch {
	case len(uses) > maxCommitAppends:
		return 0, rpcerr.TooLarge("number of streams", len(uses), maxCommitAppends)
	case users > maxMemberChanges:
		return 0, rpcerr.TooLarge("number of users", users, maxMemberChanges)
	case notified > maxCommitNotified:
		return 0, rpcerr.TooLarge("number of users that the sends notify", notified, maxCommitNotified)
	case len(r.MemberConditions) > maxMemberChanges:
		return 0, rpcerr.TooLarge("number of conditions on members", len(r.MemberConditions), maxMemberChanges)
	case copies > maxBatchBytes:
		return 0, rpcerr.TooLarge("length of a conversation's name times the number of mutations", copies, maxBatchBytes)
	}
	return size, nil
}

// conversationsWithoutIDs is validWithoutIDs for the sends and changes of a valid Commit.
func conversationsWithoutIDs(r *vipkvpb.CommitRequest) error {
	const reason = "must be unset; set it on the enclosing request"
	if slices.ContainsFunc(r.Sends, func(s *vipkvpb.SendRequest) bool { return s.RequestId != nil }) {
		return rpcerr.Invalid("sends.request_id", reason)
	}
	if slices.ContainsFunc(r.MemberChanges, func(m *vipkvpb.SetMembersRequest) bool { return m.RequestId != nil }) {
		return rpcerr.Invalid("member_changes.request_id", reason)
	}
	return nil
}

// addConversations adds the heads of a valid request's conversations to a command.
func (c *Command) addConversations(r *vipkvpb.CommitRequest) {
	c.Price += len(r.MemberConditions) * (MaxUserBytes + headerBytes)
	for _, w := range ConversationsOf(r) {
		if w.Members != nil {
			c.addMembers(w.Members, nil)
		} else {
			c.addAppends([]*vipkvpb.AppendRequest{{Stream: w.Stream()}})
		}
		if w.Send != nil {
			plain := Command{Request: Request{Tenant: c.Tenant}}
			_ = plain.send(w.Send) // it is valid
			c.AddsData, c.Price = true, c.Price+plain.Price
		}
	}
}

// addEntries adds PrewriteRequest.Entries to a command. See addIndex for which of them add data.
func (c *Command) addEntries(entries []*vipkvpb.Mutation) error {
	if len(entries) == 0 {
		return nil
	}
	for _, m := range entries {
		if err := validMutation(m); err != nil {
			return err
		}
		c.Spans = append(c.Spans, pointSpan(keys.Index(c.Tenant, m.Key), true))
		c.Price += len(m.Key) + versionOverhead
	}
	addsData := c.AddsData
	c.addIndex(entries)
	c.AddsData = c.AddsData || addsData
	return nil
}

// conversations adds the sends and changes of a Commit to its digest.
func (d digester) conversations(r *vipkvpb.CommitRequest) {
	d.number(uint64(len(r.Sends)))
	for _, s := range r.Sends {
		d.send(s)
	}
	d.number(uint64(len(r.MemberChanges)))
	for _, m := range r.MemberChanges {
		d.bytes(DigestOfMembers(m, nil))
	}
	d.number(uint64(len(r.MemberConditions)))
	for _, c := range r.MemberConditions {
		d.bytes(c.Stream)
		d.bytes([]byte(c.User))
		d.number(c.Version)
	}
}

// reserveConversation is reserve for a conversation.
func (e *eval) reserveConversation(w ConversationWrite) (p pendingAppend, err error) {
	switch err := e.checkMemberConditions(w); {
	case err != nil:
		return p, err
	case w.Members == nil:
		return e.reserveSend(w.Send)
	case w.Send == nil:
		return e.reserveMembers(w.Members, nil)
	}
	return e.reserveMembersAndSend(w.Members, w.Send)
}

func (e *eval) checkMemberConditions(w ConversationWrite) error {
	if len(w.Conditions) == 0 {
		return nil
	}
	a, err := e.newAppender(w.Stream())
	if err != nil {
		return err
	}
	conditions := make([]*vipkvpb.MemberCondition, len(w.Conditions))
	for i, c := range w.Conditions {
		conditions[i] = &vipkvpb.MemberCondition{User: c.User, Version: c.Version}
	}
	err = a.checkMembers(conditions)
	if failed, ok := errors.AsType[*rpcerr.ConditionFailedError](err); ok {
		failed.Index = uint32(w.Indexes[failed.Index])
	}
	return err
}

func (e *eval) reserveMembersAndSend(change *vipkvpb.SetMembersRequest, send *vipkvpb.SendRequest) (p pendingAppend, err error) {
	a, err := e.newAppender(change.Stream)
	if err != nil {
		return p, err
	}
	if err := a.checkExpected(appendOfMembers(change)); err != nil {
		return p, err
	}
	members, err := a.prepareMembers(change)
	if err != nil {
		return p, err
	}
	e.newMembers = members
	defer func() { e.newMembers = nil }()
	p, err = e.reserveSend(send)
	p.members = members
	return p, err
}

// find returns a member as it is after the change, or nil. changed is false if the change leaves the user alone.
func (p *pendingMembers) find(e *eval, s streamKeys, user string) (m *vipkvpb.Member, changed bool, err error) {
	for pair := range slices.Chunk(p.rows, 2) {
		if string(pair[0]) != user {
			continue
		}
		f, err := parseStored(e.Now, pair[1])
		if err == nil && f.kind != kindTombstone {
			m, err = e.openMember(s.ofUser(user, keys.OfMember), user, &f)
		}
		return m, true, err
	}
	return nil, false, nil
}

// lockConversation is lockStream for a conversation. If the request allows it, it commits the transaction instead.
func (e *eval) lockConversation(r *internalpb.PrewriteRequest, w ConversationWrite, resp *internalpb.PrewriteResponse) error {
	if w.Members != nil {
		until, err := e.leasedUntil(w.Members)
		if resp.EditsUntil = max(resp.EditsUntil, until); err != nil {
			return err
		}
	}
	head := keys.StreamHead(e.Tenant, w.Stream())
	if err := e.checkInRange(head); err != nil {
		return err
	}
	_, _, locked, err := e.ownIntent(head)
	if err != nil {
		return err
	}
	if locked || r.CommitAbove == 0 || uint64(e.Now) <= r.CommitAbove || resp.EditsUntil != 0 || resp.ExpiresMs != 0 {
		return e.lockStream(r, w.Stream(), func() (pendingAppend, error) { return e.reserveConversation(w) }, resp)
	}
	return e.commitAtHead(r, head, w, resp)
}

// commitAtHead commits a transaction whose other intents are all written. Its primary key, the head, gets the records and the
// mark in one batch, and never has an intent. So the conversation and the watches of its range do not wait.
func (e *eval) commitAtHead(r *internalpb.PrewriteRequest, head []byte, w ConversationWrite, resp *internalpb.PrewriteResponse) error {
	in, err := e.newIntent(r, head) // fails if the transaction has ended, also by an earlier copy of this command
	if err != nil {
		return err
	}
	if !in.primary {
		return rpcerr.Invalid("prewrite.commit_above", "needs the primary key")
	}
	p, err := e.reserveConversation(w)
	if err != nil {
		return err
	}
	answer, err := e.publishNow(w.Stream(), &p)
	if err != nil {
		return err
	}
	e.writeMark(head, txnMark{committed: e.Now, others: r.Others})
	resp.Written, resp.Committed, resp.Appended = uint64(e.Now), true, append(resp.Appended, answer)
	return nil
}

// publishNow writes what this evaluation has reserved in a stream.
func (e *eval) publishNow(stream []byte, p *pendingAppend) (*vipkvpb.AppendResponse, error) {
	a, err := e.appenderWithWindow(stream)
	if err != nil {
		return nil, err
	}
	return p.answer(e.Now), a.publishPending(p, e.Now)
}
