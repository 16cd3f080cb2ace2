package mvcc_test

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"testing"

	gproto "google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// The names of the model. Zero bytes test their encoding.
func roomNames() []string { return []string{"a", "a\x00b"} }
func userNames() []string { return []string{"ann", "ann\x00", "bob"} }

// room is the model of a conversation.
type room struct {
	name        string
	exists      bool
	floor, last uint64
	records     map[uint64]*vipkvpb.Record
	members     map[string]*vipkvpb.Member
}

// visible returns the records that a member may see.
func (r *room) visible(user string) (all []*vipkvpb.Record) {
	for seq := max(r.floor, r.members[user].FirstSeq); seq <= r.last; seq++ {
		all = append(all, r.records[seq])
	}
	return all
}

func (r *room) unread(user string) (n uint64) {
	for _, rec := range r.visible(user) {
		if rec.Seq > r.members[user].ReadSeq {
			n++
		}
	}
	return n
}

func (r *room) add(rec *vipkvpb.Record) {
	if !r.exists {
		r.exists, r.floor = true, rec.Seq
	}
	r.records[rec.Seq], r.last = rec, rec.Seq
}

func (r *room) sortedMembers() []*vipkvpb.Member {
	return slices.SortedFunc(maps.Values(r.members), func(a, b *vipkvpb.Member) int { return cmp.Compare(a.User, b.User) })
}

// copyOfRoom is what a device has of a conversation.
type copyOfRoom struct {
	*vipkvpb.Conversation
	at      proto.Timestamp
	records map[uint64]*vipkvpb.Record
}

// chat compares conversations with their model. It also has a device of the first user, which only syncs, and a watcher.
type chat struct {
	c     *cluster
	rooms []*room
	ids   uint64
	late  []*membersTxn // committed transactions whose commands may arrive again

	synced proto.Timestamp
	device map[string]*copyOfRoom

	watched proto.Timestamp
	seen    map[[2]string]*vipkvpb.Member // by stream and user

	annotations, seenAnnotations annotations
	annotated                    []answered
	plainDevice                  bool // the device asks for no annotations
}

func same[M gproto.Message](t rapid.TB, what string, got, want []M) {
	t.Helper()
	if !slices.EqualFunc(got, want, func(a, b M) bool { return gproto.Equal(a, b) }) {
		t.Fatalf("%s:\n got %.1000v\nwant %.1000v", what, fmt.Sprint(got), fmt.Sprint(want))
	}
}

// refused reports whether the model expects the error E, and fails unless err agrees in that case.
func refused[E rpcerr.Error](t *rapid.T, expected bool, err error) bool {
	t.Helper()
	if expected && !isA[E](err) {
		t.Fatalf("got %v, want a %T", err, *new(E))
	}
	return expected
}

func (m *chat) draw(t *rapid.T) (*room, string) {
	r := rapid.SampledFrom(m.rooms).Draw(t, "room")
	users := append(slices.Sorted(maps.Keys(r.members)), userNames()...)
	return r, rapid.SampledFrom(users).Draw(t, "user")
}

func (m *chat) requestID() *vipkvpb.RequestId {
	m.ids++
	return requestID(m.ids, m.c.now.Physical())
}

func (m *chat) setMembers(t *rapid.T) {
	r, _ := m.draw(t)
	req := &vipkvpb.SetMembersRequest{Stream: []byte(r.name), RequestId: m.requestID()}
	for _, user := range rapid.SliceOfNDistinct(rapid.SampledFrom(userNames()), 1, 3, rapid.ID).Draw(t, "users") {
		if n := rapid.IntRange(0, 7).Draw(t, "change"); n >= 6 {
			req.Remove = append(req.Remove, user)
		} else {
			req.Set = append(req.Set, &vipkvpb.Member{User: user, FirstSeq: uint64(n % 2), ReadOnly: n == 5, Data: []byte{byte(m.ids)}})
		}
	}
	if rapid.Bool().Draw(t, "record") {
		req.Record = &vipkvpb.Record{Body: []byte("changed")}
	}
	x := m.c.membersTxn(req)
	head, failing := x.prewrites[len(x.keys)-1], -1
	for i, user := range rapid.SliceOfN(rapid.SampledFrom(userNames()), 0, 2).Draw(t, "conditions") {
		actual := r.members[user].GetVersion()
		version := rapid.SampledFrom([]uint64{actual, actual, actual, 0, 1}).Draw(t, "version")
		head.MemberConditions = append(head.MemberConditions, &vipkvpb.MemberCondition{User: user, Version: version})
		if version != actual && failing < 0 {
			failing = i
		}
	}
	err := x.prewrite()
	if failed := (*rpcerr.ConditionFailedError)(nil); failing >= 0 {
		if !isAs(err, &failed) || int(failed.Index) != failing || failed.ActualVersion != r.members[head.MemberConditions[failing].User].GetVersion() {
			t.Fatalf("got %v, but condition %d fails", err, failing)
		}
		return
	}
	if refused[*rpcerr.StreamConflictError](t, !r.exists && req.Record == nil, err) {
		return
	}
	if check(t, err); rapid.IntRange(0, 5).Draw(t, "abort") == 5 {
		check(t, x.settle(0))
		return
	}
	check(t, x.settle(x.commit))
	next := r.last + 1
	if m.late = append(m.late, x); req.Record != nil {
		if !r.exists { // the numbers begin again if the deleted stream has been collected
			head, err := m.c.head(r.name)
			check(t, err)
			next = head.LastSeq
		}
		r.add(&vipkvpb.Record{Seq: next, Body: req.Record.Body, Version: x.commit})
	}
	for _, user := range req.Remove {
		delete(r.members, user)
	}
	for _, set := range req.Set {
		old, now := r.members[set.User], gproto.CloneOf(set)
		now.FirstSeq, now.ReadSeq, now.Version = cmp.Or(set.FirstSeq, old.GetFirstSeq(), next), old.GetReadSeq(), x.commit
		r.members[set.User] = now
	}
}

// deliverLate delivers the commands on the head of a committed transaction again, which must change nothing.
func (m *chat) deliverLate(t *rapid.T) {
	if len(m.late) == 0 {
		return
	}
	x := rapid.SampledFrom(m.late).Draw(t, "transaction")
	head := len(x.keys) - 1
	_, _ = ask[*internalpb.PrewriteResponse](m.c, x.prewrites[head]) // may be refused
	check(t, x.settleKey(head, x.commit))
}

func (m *chat) send(t *rapid.T) {
	r, user := m.draw(t)
	req := &vipkvpb.SendRequest{Stream: []byte(r.name), User: user, RequestId: m.requestID(), Body: fmt.Append(nil, m.ids)}
	if rapid.Bool().Draw(t, "large") { // lets the stream split after it
		req.Body = bytes.Repeat(req.Body, 17<<10/len(req.Body))
	}
	if rapid.Bool().Draw(t, "client id") {
		req.ClientId = fmt.Sprint("m", m.ids)
	}
	sent, err := ask[*vipkvpb.SendResponse](m.c, req)
	member := r.members[user]
	if refused[*rpcerr.NotMemberError](t, member == nil, err) || refused[*rpcerr.ReadOnlyError](t, member.ReadOnly, err) {
		return
	}
	again, againErr := ask[*vipkvpb.SendResponse](m.c, req)
	if check(t, cmp.Or(err, againErr)); sent.Seq != r.last+1 || sent.Duplicate || again.Seq != sent.Seq || !again.Duplicate {
		t.Fatalf("after %d: %v, and again %v", r.last, sent, again)
	}
	r.add(&vipkvpb.Record{Seq: sent.Seq, Sender: user, ClientId: req.ClientId, Body: req.Body, Version: sent.Version})
	member.ReadSeq = sent.Seq
}

func (m *chat) markRead(t *rapid.T) {
	r, user := m.draw(t)
	seq := rapid.Uint64Range(0, r.last+1).Draw(t, "seq")
	resp, err := ask[*vipkvpb.MarkReadResponse](m.c, &vipkvpb.MarkReadRequest{Stream: []byte(r.name), User: user, Seq: seq})
	member := r.members[user]
	if refused[*rpcerr.NotMemberError](t, member == nil, err) {
		return
	}
	member.ReadSeq = max(member.ReadSeq, min(seq, r.last))
	if check(t, err); resp.ReadSeq != member.ReadSeq || resp.Unread != r.unread(user) {
		t.Fatalf("got %v for %v with %d unread", resp, member, r.unread(user))
	}
}

func (m *chat) amend(t *rapid.T) {
	r, user := m.draw(t)
	seq := rapid.Uint64Range(1, r.last+1).Draw(t, "seq")
	rec := r.records[seq]
	if rec.GetSender() != "" && rapid.IntRange(0, 3).Draw(t, "by another") < 3 {
		user = rec.Sender
	}
	req := &vipkvpb.AmendRequest{Stream: []byte(r.name), User: user, Seq: seq, RequestId: m.requestID(), Redact: rapid.Bool().Draw(t, "redact")}
	if !req.Redact {
		req.Body, req.IfVersion = []byte("edited"), max(rec.GetVersion(), 1)
	}
	p, err := mvcc.NewEditPlan(testTenant, req)
	check(t, err)
	pause := rapid.SampledFrom([]int64{0, 0, 6000}).Draw(t, "pause")
	err = m.c.run(p, func() { // the device syncs between a lease and its edit, and the first lease may end
		if p.Response() == nil {
			m.c.tick(pause)
			m.sync(t)
			pause = 0
		}
	})
	member, redacted := r.members[user], rec.GetState() == vipkvpb.RecordState_RECORD_REDACTED
	switch {
	case refused[*rpcerr.NotMemberError](t, member == nil, err), refused[*rpcerr.ReadOnlyError](t, member.ReadOnly && !req.Redact, err):
	case seq > r.last:
		if check(t, err); p.Response() != nil {
			t.Fatalf("a missing record was amended: %v", p.Response())
		}
	case refused[*rpcerr.BelowFloorError](t, seq < max(r.floor, member.FirstSeq), err),
		refused[*rpcerr.NotSenderError](t, rec.Sender != user, err),
		refused[*rpcerr.StreamConflictError](t, redacted && !req.Redact, err):
	case redacted:
		check(t, err)
	default:
		check(t, err)
		rec.AppendedVersion, rec.Version, rec.Body = cmp.Or(rec.AppendedVersion, rec.Version), p.Response().Version, req.Body
		if rec.State = vipkvpb.RecordState_RECORD_REPLACED; req.Redact {
			rec.State = vipkvpb.RecordState_RECORD_REDACTED
		}
	}
}

func (m *chat) truncate(t *rapid.T) {
	r, _ := m.draw(t)
	if !r.exists {
		return
	}
	r.floor = min(r.floor+1, r.last+1)
	_, err := m.c.truncate(&vipkvpb.TruncateRequest{Stream: []byte(r.name), BeforeSeq: r.floor})
	check(t, err)
}

func (m *chat) deleteStream(t *rapid.T) {
	r, _ := m.draw(t)
	_, err := ask[*vipkvpb.DeleteStreamResponse](m.c, &vipkvpb.DeleteStreamRequest{Stream: []byte(r.name)})
	if !refused[*rpcerr.StreamConflictError](t, len(r.members) > 0, err) {
		check(t, err)
		r.exists, r.records = false, map[uint64]*vipkvpb.Record{}
		m.annotations.drop(func(id annotationID) bool { return id.stream == r.name })
	}
}

// erase erases the user bob, of whom no stored record may then tell.
func (m *chat) erase(t *rapid.T) {
	const user = "bob"
	for _, entry := range m.c.listed(t, user, false, 0) {
		check(t, m.c.setMembers(removing(string(entry.Stream), user)))
	}
	m.c.eraseLeft(t, user)
	m.annotations.drop(func(id annotationID) bool { return id.user == user })
	m.c.store.Each(func(k, v []byte) {
		key, _, _ := keys.ParseData(k)
		if kind, _ := mvcc.KindOf(key); kind.Name == "record" && bytes.Contains(v, []byte(user)) ||
			kind.Name == "annotation" && bytes.HasSuffix(key, []byte(user)) && len(m.c.keys.keysIn(v)) > 0 ||
			(kind.Name == "cursor" || kind.Name == "member" && len(v) > 16) && bytes.Contains(key, []byte(user)) {
			t.Fatalf("%q is left after the erasure", key)
		}
	})
	for _, r := range m.rooms {
		delete(r.members, user)
		page, err := m.c.read(&vipkvpb.ReadRequest{Stream: []byte(r.name), Limit: 1000}, nil)
		check(t, err)
		for _, got := range page.Records {
			if rec := r.records[got.Seq]; rec.Sender == user {
				r.records[got.Seq] = &vipkvpb.Record{Seq: got.Seq, State: vipkvpb.RecordState_RECORD_REDACTED,
					Version: max(got.Version, rec.Version+1), AppendedVersion: cmp.Or(rec.AppendedVersion, rec.Version)}
			}
		}
	}
}

func (m *chat) split(t *rapid.T) {
	r, user := m.draw(t)
	name := []byte(r.name)
	m.c.split(rapid.SampledFrom([][]byte{
		keys.StreamRecord(testTenant, name, rapid.Uint64Range(1, r.last+1).Draw(t, "seq")), keys.StreamRecord(testTenant, name, r.last),
		keys.AppendMemberRow(keys.StreamPrefix(testTenant, name), user, keys.OfCursor),
		keys.AppendAnnotation(keys.StreamPrefix(testTenant, name), r.last/2, user),
		keys.Index(testTenant, keys.Joined.Entry(user, name)), keys.Index(testTenant, keys.Left.Entry(user, name)),
	}).Draw(t, "key"))
}

func (m *chat) rotate(t *rapid.T) {
	if m.c.keys.rotations < 20 {
		check(t, m.c.rotate())
	}
}

// collect lets more time pass than the history keeps. The watcher reads before that, and the device does not.
func (m *chat) collect(t *rapid.T) {
	m.watch(t)
	m.c.tick(2 * lifeHistoryMillis)
	m.watch(t)
	m.c.collectAt(t, proto.MakeTimestamp(m.c.now.Physical()-lifeHistoryMillis, 0), func() {})
}

// history reads all pages of a History.
func (c *cluster) history(t rapid.TB, req *vipkvpb.HistoryRequest) (all []*vipkvpb.Record, err error) {
	for {
		p, err := mvcc.NewHistoryPlan(testTenant, req)
		check(t, err)
		if err := c.run(p, nil); err != nil {
			return nil, err
		}
		page := p.Response()
		p, _ = mvcc.NewHistoryPlan(testTenant, req)
		p.Encoded = true
		if err := c.run(p, nil); err != nil || !gproto.Equal(received(t, p.Response()), page) {
			t.Fatalf("history %v encoded: %v, %v, want %v", req, p.Response(), err, page)
		}
		if all = append(all, page.Records...); !page.More {
			return all, nil
		} else if req.Reverse {
			req.BeforeSeq = page.ResumeSeq
		} else {
			req.AfterSeq = page.ResumeSeq
		}
	}
}

func (c *cluster) inboxEntry(t rapid.TB, user string, stream []byte) *internalpb.InboxEntry {
	part, err := ask[*internalpb.InboxPartResponse](c, &internalpb.InboxPartRequest{User: user, Streams: [][]byte{stream}, RecordBytes: 1, AnnotationBytes: 1})
	check(t, err)
	return part.Entries[0]
}

// sync brings the device up to date, as the comment of Conversations.Inbox prescribes.
func (m *chat) sync(t *rapid.T) {
	user, at := userNames()[0], m.c.tick(1)
	for _, left := range m.c.listed(t, user, true, m.synced) {
		delete(m.device, string(left.Stream))
	}
	for _, joined := range m.c.listed(t, user, false, 0) {
		entry := m.c.inboxEntry(t, user, joined.Stream)
		if !mvcc.ChangedSince(entry, m.synced) {
			continue
		}
		now, own := entry.Conversation, m.device[string(joined.Stream)]
		if own == nil || !bytes.Equal(own.Head.Epoch, now.Head.Epoch) || own.Member.FirstSeq != now.Member.FirstSeq {
			own = &copyOfRoom{records: map[uint64]*vipkvpb.Record{}}
		}
		changed, err := m.c.history(t, &vipkvpb.HistoryRequest{Stream: joined.Stream, User: user, ChangedAfter: uint64(own.at), Limit: 2,
			Annotations: !m.plainDevice})
		check(t, err)
		for _, rec := range changed {
			own.records[rec.Seq] = rec
		}
		maps.DeleteFunc(own.records, func(seq uint64, _ *vipkvpb.Record) bool { return seq < now.Head.FloorSeq })
		own.Conversation, own.at, m.device[string(joined.Stream)] = now, at, own
	}
	m.synced = at
}

func (m *chat) checkDevice(t *rapid.T) {
	m.sync(t)
	user := userNames()[0]
	for _, r := range m.rooms {
		own := m.device[r.name]
		if (own == nil) != (r.members[user] == nil) {
			t.Fatalf("the device has %v of %q, whose members are %v", own, r.name, r.members)
		} else if own == nil {
			continue
		}
		bySeq := func(a, b *vipkvpb.Record) int { return cmp.Compare(a.Seq, b.Seq) }
		records := slices.SortedFunc(maps.Values(own.records), bySeq)
		if m.checkTitle(t, r, own.Annotation); !m.plainDevice {
			records = m.withoutAnnotations(t, r, records)
		}
		same(t, "the device's records", records, r.visible(user))
		if own.Unread != r.unread(user) || int(own.Head.Members) != len(r.members) {
			t.Fatalf("the device has %v, and there are %d unread", own.Conversation, r.unread(user))
		}
		if mvcc.ChangedBetween(m.c.inboxEntry(t, user, []byte(r.name)), m.synced, m.synced) {
			t.Fatalf("the next sync would report %q without a change", r.name)
		}
	}
}

// round returns all changes of a round, read in small pages.
func (c *cluster) round(t rapid.TB, r *internalpb.RoundRequest) (all []*vipkvpb.Change) {
	for r.Streams, r.Limit = true, 2; ; {
		req := &mvcc.Request{Tenant: testTenant, Message: r}
		resp, err := c.eval(c.find(routeOf(req)), proto.Timestamp(r.To), req)
		check(t, err)
		page := mvcc.AnswerOf[*internalpb.RoundResponse](resp)
		if all = append(all, page.Changes...); len(page.ResumeKey) == 0 {
			return all
		}
		r.ResumeKey, r.ResumeVersion = page.ResumeKey, page.ResumeVersion
	}
}

// replay applies changes of members and cursors, and compares the result with the model.
func (m *chat) replay(t *rapid.T, what string, state map[[2]string]*vipkvpb.Member, changes []*vipkvpb.Change) {
	for _, c := range changes {
		switch key := [2]string{string(c.Key), c.Member.GetUser()}; {
		case c.Removed:
			delete(state, key)
		case c.Kind == vipkvpb.ChangeKind_CHANGE_KIND_MEMBER:
			c.Member.ReadSeq = state[key].GetReadSeq()
			state[key] = c.Member
		case c.Kind == vipkvpb.ChangeKind_CHANGE_KIND_CURSOR:
			state[key].ReadSeq = c.Member.ReadSeq
		}
	}
	for _, r := range m.rooms {
		for _, user := range userNames() {
			same(t, what, []*vipkvpb.Member{state[[2]string{r.name, user}]}, []*vipkvpb.Member{r.members[user]})
		}
	}
}

func (m *chat) watch(t *rapid.T) {
	from, to := uint64(m.watched), uint64(m.c.tick(1))
	changes := m.c.round(t, &internalpb.RoundRequest{From: from, To: to, Members: true, Cursors: true})
	ofMembers := func(c *vipkvpb.Change) bool { return c.Member != nil }
	same(t, "a watch without members", m.c.round(t, &internalpb.RoundRequest{From: from, To: to}),
		slices.DeleteFunc(slices.Clone(changes), ofMembers))
	backedUp := slices.DeleteFunc(slices.Clone(changes), func(c *vipkvpb.Change) bool { return !ofMembers(c) })
	for i, c := range backedUp {
		if c.Erased { // a backup also has the time of the erasure
			backedUp[i] = gproto.CloneOf(c)
			backedUp[i].Member.Version = c.Version
		}
	}
	// A backup also has the cursors of past memberships, up to the 0 of the last removal.
	var present []*vipkvpb.Change
	for _, c := range m.c.round(t, &internalpb.RoundRequest{From: from, To: to, Backup: vipkvpb.BackupSection_BACKUP_SECTION_MEMBERS}) {
		if present = append(present, c); c.Kind == vipkvpb.ChangeKind_CHANGE_KIND_CURSOR && c.Member.ReadSeq == 0 {
			present = slices.DeleteFunc(present, func(o *vipkvpb.Change) bool {
				return o.Kind == c.Kind && bytes.Equal(o.Key, c.Key) && o.Member.User == c.Member.User
			})
		}
	}
	same(t, "a backup", present, backedUp)
	m.replay(t, "the watcher's member", m.seen, changes)
	m.watchAnnotations(t, m.watched, proto.Timestamp(to))
	m.watched = proto.Timestamp(to)
}

// copy loads a full backup of the members, with the model's records, into another cluster and checks that.
func (m *chat) copy(t *rapid.T) {
	saved := map[[2]string]*vipkvpb.Member{}
	m.replay(t, "the backup's member", saved, m.c.round(t,
		&internalpb.RoundRequest{To: uint64(m.c.tick(1)), Backup: vipkvpb.BackupSection_BACKUP_SECTION_MEMBERS}))
	to := newCluster()
	to.lifecycle, to.now = true, m.c.now
	for _, r := range m.rooms {
		if !r.exists {
			continue
		}
		parts := []*vipkvpb.LoadedStream{{Name: []byte(r.name), Head: &vipkvpb.HeadResponse{FloorSeq: r.floor, LastSeq: r.last, Annotated: true},
			Annotation: m.annotations[annotationID{stream: r.name}]}}
		for seq := r.floor; seq <= r.last; seq++ {
			rec := gproto.CloneOf(r.records[seq])
			rec.Annotations = &vipkvpb.AnnotationSet{Items: m.annotations.of(r.name, seq)}
			parts[0].Records = append(parts[0].Records, rec)
		}
		for _, member := range r.sortedMembers() {
			parts = append(parts, &vipkvpb.LoadedStream{Name: parts[0].Name, Members: []*vipkvpb.Member{member}})
		}
		for _, part := range append(parts, parts...) { // a load can be repeated
			load := &vipkvpb.LoadRequest{Streams: []*vipkvpb.LoadedStream{part}}
			_, err := ask[*vipkvpb.LoadResponse](to, load)
			_, indexErr := ask[*internalpb.Empty](to, &internalpb.LoadIndexRequest{Keys: mvcc.IndexOfLoad(load)})
			check(t, cmp.Or(err, indexErr))
		}
	}
	m.compare(t, to)
}

// compare reads all that each user can read.
func (m *chat) compare(t *rapid.T, c *cluster) {
	joined := map[string][]string{}
	for _, r := range m.rooms {
		var members []*vipkvpb.Member
		for req := (&vipkvpb.MembersRequest{Stream: []byte(r.name), Limit: 2}); ; {
			page, err := ask[*vipkvpb.MembersResponse](c, req)
			if check(t, err); int(page.Head.Members) != len(r.members) {
				t.Fatalf("the head is %v, and the members are %v", page.Head, r.members)
			}
			if members, req.After = append(members, page.Members...), page.NextAfter; req.After == "" {
				break
			}
		}
		same(t, "members", members, r.sortedMembers())
		m.compareAnnotations(t, c, r)
		for _, user := range userNames() {
			reverse := c.steps%2 == 0
			got, err := c.history(t, &vipkvpb.HistoryRequest{Stream: []byte(r.name), User: user, Reverse: reverse, Limit: 3})
			entry := c.inboxEntry(t, user, []byte(r.name)).Conversation
			if refused[*rpcerr.NotMemberError](t, r.members[user] == nil, err) && entry == nil {
				continue
			}
			if check(t, err); reverse {
				slices.Reverse(got)
			}
			same(t, "history", got, r.visible(user))
			c.checkBadge(t, r.members[user], r.name, got)
			want := &vipkvpb.Conversation{Head: entry.GetHead(), MaybeRedacted: entry.GetMaybeRedacted(), Member: r.members[user], Unread: r.unread(user),
				Annotation: m.annotations[annotationID{stream: r.name}]}
			if len(got) > 0 {
				want.LastRecord = got[len(got)-1]
			}
			same(t, "the inbox's entry", []*vipkvpb.Conversation{entry}, []*vipkvpb.Conversation{want})
			joined[user] = append(joined[user], r.name)
		}
	}
	for _, user := range userNames() {
		if got := c.listed(t, user, false, 0); !slices.EqualFunc(got, joined[user],
			func(e *internalpb.IndexEntry, name string) bool { return string(e.Stream) == name }) {
			t.Fatalf("%q has joined %q, and the index says %v", user, joined[user], got)
		}
	}
}

// Random calls agree with a model, under splits, garbage collection, rotations and late commands. A device that only
// syncs converges, also after a pause beyond the history.
func TestConversationsAgainstModel(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: reads all conversations after every few calls")
	}
	rapid.Check(t, func(t *rapid.T) {
		m := &chat{c: newCluster(), device: map[string]*copyOfRoom{}, seen: map[[2]string]*vipkvpb.Member{}}
		m.c.lifecycle, m.watched = true, m.c.tick(1)
		for _, name := range roomNames() {
			m.rooms = append(m.rooms, &room{name: name, records: map[uint64]*vipkvpb.Record{}, members: map[string]*vipkvpb.Member{}})
		}
		m.annotations, m.seenAnnotations, m.plainDevice = annotations{}, annotations{}, rapid.IntRange(0, 3).Draw(t, "device") == 3
		m.c.beforeUsers = rapid.Bool().Draw(t, "upgrades")
		m.c.corrections = !m.c.beforeUsers
		upgrade := func(*rapid.T) { m.c.beforeUsers, m.c.corrections = false, true }
		annotate := func(t *rapid.T) { upgrade(t); m.annotate(t) }
		actions := []func(*rapid.T){m.send, m.setMembers, annotate, m.amend, m.split, m.send, m.checkDevice, m.amend, m.markRead, m.send, m.setMembers,
			annotate, annotate, m.annotateAgain, m.deliverLate, m.truncate, m.deleteStream, m.erase, m.collect, m.watch, m.copy, m.rotate, upgrade}
		steps := map[string]func(*rapid.T){"": func(t *rapid.T) { m.compare(t, m.c) }}
		steps["some calls"] = func(t *rapid.T) {
			for range 3 {
				rapid.SampledFrom(actions).Draw(t, "action")(t)
			}
		}
		t.Repeat(steps)
		m.checkDevice(t)
		m.watch(t)
	})
}
