package node_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// chatter calls the service Conversations on one node, without the SDK.
type chatter struct {
	*cluster
	vipkvpb.ConversationsClient
	conn *grpc.ClientConn
	ctx  context.Context // has the credential
	id   proto.TenantID
}

func newChatter(t *testing.T, nodes int) *chatter {
	c := newCluster(t, nodes)
	c.tenant("acme")
	return c.chatterOf("acme")
}

func (c *cluster) chatterOf(tenant string) *chatter {
	conn := c.dial()
	return &chatter{cluster: c, ConversationsClient: vipkvpb.NewConversationsClient(conn), conn: conn, id: proto.TenantID(c.tenantID(tenant)),
		ctx: withCredential(c.t.Context(), c.limited(client.Owner{Tenant: tenant}, "", 0))}
}

// callOutcome is what a call has returned.
type callOutcome[T any] struct {
	answer T
	err    error
}

func outcomeOf[T any](answer T, err error) callOutcome[T] { return callOutcome[T]{answer, err} }

// must returns the answer, and ends the test if the call has failed.
func (o callOutcome[T]) must(t testing.TB) T {
	t.Helper()
	if o.err != nil {
		t.Fatal(o.err)
	}
	return o.answer
}

func (c *chatter) join(stream string, users ...string) {
	r := &vipkvpb.SetMembersRequest{Stream: []byte(stream), Record: &vipkvpb.Record{Body: []byte("joined")}}
	for _, user := range users {
		r.Set = append(r.Set, &vipkvpb.Member{User: user})
	}
	outcomeOf(c.SetMembers(c.ctx, r)).must(c.t)
}

func (c *chatter) leave(stream string, users ...string) {
	outcomeOf(c.SetMembers(c.ctx, &vipkvpb.SetMembersRequest{Stream: []byte(stream), Remove: users})).must(c.t)
}

func (c *chatter) post(stream, user, body string) *vipkvpb.SendResponse {
	return outcomeOf(c.Send(c.ctx, &vipkvpb.SendRequest{Stream: []byte(stream), User: user, Body: []byte(body)})).must(c.t)
}

func (c *chatter) cut(key []byte) {
	outcomeOf(c.admin.Admin().SplitRange(c.t.Context(), key)).must(c.t)
}

// pages reads all pages of an inbox, and fails unless they show want. It returns the last one.
func (c *chatter) pages(ctx context.Context, r *vipkvpb.InboxRequest, want string) *vipkvpb.InboxResponse {
	c.t.Helper()
	var got []string
	for {
		page := outcomeOf(c.Inbox(ctx, r)).must(c.t)
		for _, v := range page.Conversations {
			if v.Left {
				got = append(got, fmt.Sprintf("%s:left", v.Stream))
			} else {
				got = append(got, fmt.Sprintf("%s:%d%.8s", v.Stream, v.Unread, v.LastRecord.GetBody()))
			}
		}
		if r.Page = page.NextPage; len(r.Page) > 0 {
			continue
		}
		if strings.Join(got, " ") != want {
			c.t.Fatalf("the inbox shows %q, want %q", got, want)
		}
		return page
	}
}

func (c *chatter) refuses(err error, want rpcerr.Error) {
	c.t.Helper()
	if got := rpcerr.Decode(err); fmt.Sprintf("%T", got) != fmt.Sprintf("%T", want) {
		c.t.Fatalf("got %v, want a %T", err, want)
	}
}

// A user's conversations lie in several ranges on three nodes, and one of them in two ranges.
func TestInboxOverRanges(t *testing.T) {
	c := newChatter(t, 3)
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		c.cut(keys.StreamPrefix(c.id, []byte(name)))
		c.join(name, "ann", "bob")
	}
	c.cut(keys.Index(c.id, keys.Left.Entry("ann", []byte("c"))))
	old := c.post("b", "bob", strings.Repeat("old ", 5000))
	c.post("b", "bob", "hi")
	c.cut(keys.StreamRecord(c.id, []byte("b"), 3))
	c.post("d", "ann", "mine")
	c.waitReplicated()
	ranges := c.waitRanges("the ranges", func(r []*vipkvpb.RangeInfo) bool { return len(r) >= 8 })
	for i, r := range ranges {
		c.wait("a transfer", func() error { return c.admin.Admin().TransferLeader(t.Context(), r.Id, uint64(i%3+1)) })
	}
	const all = "d:0mine b:3hi e:1joined c:1joined a:1joined"
	c.pages(c.ctx, &vipkvpb.InboxRequest{User: "ann", LastRecords: true, MaxBytes: 1}, all)
	last := c.pages(c.ctx, &vipkvpb.InboxRequest{User: "ann", LastRecords: true, Limit: 2, Sync: true}, all)
	if last.Total != 5 || last.TotalUnread != 6 {
		t.Errorf("the totals are %d and %d", last.Total, last.TotalUnread)
	}
	var lastSeqs []uint64
	names := [][]byte{[]byte("d"), []byte("b"), []byte("none"), []byte("a"), []byte("d")}
	for _, head := range outcomeOf(vipkvpb.NewStreamsClient(c.conn).BatchHead(c.ctx, &vipkvpb.BatchHeadRequest{Streams: names})).must(t).Heads {
		lastSeqs = append(lastSeqs, head.LastSeq)
	}
	if !slices.Equal(lastSeqs, []uint64{2, 3, 0, 1, 2}) {
		t.Errorf("the streams %s end at %d", names, lastSeqs)
	}
	sync := func(want string) {
		t.Helper()
		last = c.pages(c.ctx, &vipkvpb.InboxRequest{User: "ann", Since: last.Token, Limit: 1}, want)
	}
	outcomeOf(c.MarkRead(c.ctx, &vipkvpb.MarkReadRequest{Stream: []byte("a"), User: "bob", Seq: 1})).must(t)
	sync("")
	c.leave("a", "ann")
	c.leave("e", "ann")
	outcomeOf(c.MarkRead(c.ctx, &vipkvpb.MarkReadRequest{Stream: []byte("c"), User: "ann", Seq: 99})).must(t)
	c.join("f", "ann")
	c.must(c.mergeRange(ranges[len(ranges)-2].Id))
	sync("a:left c:0 e:left f:1")

	// A back end's Replace of a record in another range than the tail reaches the device too.
	before := last.At
	outcomeOf(vipkvpb.NewStreamsClient(c.conn).Replace(c.ctx,
		&vipkvpb.ReplaceRequest{Stream: []byte("b"), Seq: old.Seq, Body: []byte("new"), IfVersion: old.Version})).must(t)
	sync("b:3")
	page := outcomeOf(c.History(c.ctx, &vipkvpb.HistoryRequest{Stream: []byte("b"), User: "ann", ChangedAfter: before})).must(t)
	if len(page.Records) != 1 || string(page.Records[0].Body) != "new" || page.Records[0].Sender != "bob" {
		t.Errorf("the changed records are %v", page.Records)
	}
	_, err := c.Amend(c.ctx, &vipkvpb.AmendRequest{Stream: []byte("b"), User: "ann", Seq: old.Seq, Redact: true})
	c.refuses(err, &rpcerr.NotSenderError{})
	_, err = c.Amend(c.ctx, &vipkvpb.AmendRequest{Stream: []byte("b"), User: "bob", Seq: 99, Redact: true})
	c.must(wantCode(err, codes.NotFound))

	for _, r := range []*vipkvpb.InboxRequest{
		{}, {User: "bob", Since: last.Token}, {User: "ann", Since: last.Token[1:]}, {User: "ann", Page: last.Token}, {User: "ann", WaitMs: 1},
	} {
		_, err := c.Inbox(c.ctx, r)
		c.refuses(err, &rpcerr.InvalidArgumentError{})
	}
}

// A waiting Inbox returns at each kind of change, but not for the cursors of others.
func TestInboxWaits(t *testing.T) {
	c := newChatter(t, 1)
	c.join("a", "ann", "bob")
	token := c.pages(c.ctx, &vipkvpb.InboxRequest{User: "ann", Sync: true}, "a:1").Token
	c.pages(c.ctx, &vipkvpb.InboxRequest{User: "ann", Since: token, WaitMs: 50}, "")
	for _, step := range []struct {
		change func()
		want   string
	}{
		{func() {
			outcomeOf(c.MarkRead(c.ctx, &vipkvpb.MarkReadRequest{Stream: []byte("a"), User: "bob", Seq: 1})).must(t)
			c.post("a", "bob", "hi")
		}, "a:2"},
		{func() {
			outcomeOf(c.MarkRead(c.ctx, &vipkvpb.MarkReadRequest{Stream: []byte("a"), User: "ann", Seq: 2})).must(t)
		}, "a:0"},
		{func() {
			outcomeOf(c.Amend(c.ctx, &vipkvpb.AmendRequest{Stream: []byte("a"), User: "bob", Seq: 2, Redact: true})).must(t)
		}, "a:0"},
		{func() { c.join("b", "ann") }, "b:1"},
		{func() { c.leave("a", "ann") }, "a:left"},
	} {
		var changer sync.WaitGroup
		changer.Go(func() {
			c.wait("the watches of the call", func() error {
				if strings.Contains(c.scrape(1), "\nvipkv_watches 0\n") {
					return errors.New("none")
				}
				return nil
			})
			step.change()
		})
		token = c.pages(c.ctx, &vipkvpb.InboxRequest{User: "ann", Since: token, WaitMs: 30_000}, step.want).Token
		changer.Wait()
	}
}

// A SetMembers that is sent again changes nothing, also after a later one has undone it.
func TestSetMembersIsRepeatable(t *testing.T) {
	c := newChatter(t, 1)
	c.cut(keys.StreamPrefix(c.id, []byte("a")))
	for i, record := range []*vipkvpb.Record{{Body: []byte("made")}, nil} {
		id := reqid.New(time.Now().UnixMilli(), [reqid.Length]byte{15: byte(i)})
		r := &vipkvpb.SetMembersRequest{Stream: []byte("a"), Record: record, RequestId: &vipkvpb.RequestId{Id: id[:]}}
		for n := range 1000 {
			r.Set = append(r.Set, &vipkvpb.Member{User: fmt.Sprint("user", n)})
		}
		first := outcomeOf(c.SetMembers(c.ctx, r)).must(t)
		c.leave("a", "user7")
		if again := outcomeOf(c.SetMembers(c.ctx, r)).must(t); !again.Duplicate || again.Version != first.Version || again.Seq != first.Seq {
			t.Errorf("first %v, and then %v", first, again)
		}
		_, err := c.Send(c.ctx, &vipkvpb.SendRequest{Stream: []byte("a"), User: "user7"})
		c.refuses(err, &rpcerr.NotMemberError{})
		r.Set[0].ReadOnly = true
		_, err = c.SetMembers(c.ctx, r)
		c.refuses(err, &rpcerr.RequestReusedError{})
	}
	_, err := c.SetMembers(c.ctx, &vipkvpb.SetMembersRequest{Stream: []byte("none"), Set: []*vipkvpb.Member{{User: "user7"}}})
	c.refuses(err, &rpcerr.StreamConflictError{})
	c.pages(c.ctx, &vipkvpb.InboxRequest{User: "user7"}, "")
	if items := outcomeOf(vipkvpb.NewKVClient(c.conn).Scan(c.ctx, &vipkvpb.ScanRequest{})).must(t).Items; len(items) > 0 {
		t.Errorf("a scan meets the index: %v", items[0])
	}
}

func TestTokenReachesOnlyItsUser(t *testing.T) {
	c := newChatter(t, 1)
	const member, read = vipkvpb.Action_ACTION_MEMBER, vipkvpb.Action_ACTION_READ
	c.must(c.admin.Admin().SetRole(t.Context(), "acme", &vipkvpb.Role{Name: "user", Allow: grants("room/", member),
		Deny: slices.Concat(grants("room/news", vipkvpb.Action_ACTION_APPEND), grants("room/hidden", read))}))
	for _, name := range []string{"room/a", "room/news", "room/hidden", "other"} {
		c.join(name, "ann", "bob")
	}
	c.join("room/bob", "bob")
	signer := c.signer("acme")
	ann := withCredential(t.Context(), outcomeOf(signer.SignFor("ann", "user", time.Now(), 10*time.Minute)).must(t))
	send := func(ctx context.Context, stream, user string) error {
		_, err := c.Send(ctx, &vipkvpb.SendRequest{Stream: []byte(stream), User: user})
		return err
	}
	c.must(send(ann, "room/a", ""))
	outcomeOf(c.MarkRead(ann, &vipkvpb.MarkReadRequest{Stream: []byte("room/news"), Seq: 1})).must(t)
	if page := c.pages(ann, &vipkvpb.InboxRequest{}, "room/a:0 room/news:0"); page.Total != 2 || page.TotalUnread != 0 {
		t.Errorf("the totals count hidden conversations: %v", page)
	}
	_, members := c.Members(ann, &vipkvpb.MembersRequest{Stream: []byte("room/bob")})
	for _, err := range []error{send(ann, "room/bob", ""), send(ann, "room/none", ""), members} {
		c.refuses(err, &rpcerr.NotMemberError{})
	}
	_, inbox := c.Inbox(ann, &vipkvpb.InboxRequest{User: "bob"})
	_, joins := c.SetMembers(ann, &vipkvpb.SetMembersRequest{Stream: []byte("room/bob"), Set: []*vipkvpb.Member{{User: "ann"}}})
	_, erases := c.EraseUser(ann, &vipkvpb.EraseUserRequest{User: "ann"})
	_, reads := vipkvpb.NewStreamsClient(c.conn).Read(ann, &vipkvpb.ReadRequest{Stream: []byte("room/a")})
	_, hidden := c.History(ann, &vipkvpb.HistoryRequest{Stream: []byte("room/hidden")})
	for i, err := range []error{inbox, joins, erases, reads, hidden, send(ann, "room/a", "bob"), send(ann, "room/news", ""),
		send(ann, "other", ""), send(withCredential(t.Context(), c.sign(signer, "user", 0)), "room/a", "ann")} {
		if wantCode(err, codes.PermissionDenied) != nil || !strings.Contains(err.Error(), `the role "user" may not`) {
			t.Errorf("call %d: %v", i, err)
		}
	}
	c.leave("room/a", "ann")
	c.refuses(send(ann, "room/a", ""), &rpcerr.NotMemberError{})
}

// EraseUser needs several calls here, and each may lose its token. It finds the streams of a restored tenant too.
func TestEraseUser(t *testing.T) {
	c, ctx := newChatter(t, 1), t.Context()
	token := c.pages(c.ctx, &vipkvpb.InboxRequest{User: "ann", Sync: true}, "").Token
	admin, load := c.admin.Admin(), &vipkvpb.LoadRequest{}
	made := outcomeOf(admin.BeginRestore(ctx, &vipkvpb.BeginRestoreRequest{Name: "copy", Origin: &vipkvpb.TenantOrigin{Kind: "import", Input: "test"}})).must(t)
	for i := range 40 {
		s := &vipkvpb.LoadedStream{Name: fmt.Appendf(nil, "%02d", i), Head: &vipkvpb.HeadResponse{FloorSeq: 1, LastSeq: 2},
			Members: []*vipkvpb.Member{{User: "ann", FirstSeq: 1}, {User: "bob", FirstSeq: 1, ReadSeq: 9}}}
		if i == 0 { // ann has left it
			s.Members, s.Head.LastSeq = s.Members[1:], 1200
		}
		for seq := range s.Head.LastSeq {
			s.Records = append(s.Records, &vipkvpb.Record{Seq: seq + 1, Sender: []string{"ann", "bob"}[seq%2], ClientId: "id", Body: []byte("text")})
		}
		load.Streams = append(load.Streams, s)
	}
	load.TenantId = made.Id
	outcomeOf(admin.Load(ctx, load)).must(t)
	outcomeOf(admin.FinishRestore(ctx, made)).must(t)
	c = c.chatterOf("copy")
	_, err := c.Inbox(c.ctx, &vipkvpb.InboxRequest{User: "ann", Since: token})
	c.refuses(err, &rpcerr.GapError{})
	c.cut(keys.StreamRecord(c.id, []byte("00"), 900))
	watches := vipkvpb.NewWatchClient(c.conn)
	watch := &vipkvpb.ChangesRequest{Target: &vipkvpb.WatchTarget{Kind: &vipkvpb.WatchTarget_Stream{Stream: []byte("01")}, Members: true}}
	watch.Token = outcomeOf(watches.Changes(c.ctx, watch)).must(t).Token
	before := outcomeOf(c.Inbox(c.ctx, &vipkvpb.InboxRequest{User: "ann", Sync: true})).must(t)

	r, records, calls := &vipkvpb.EraseUserRequest{User: "ann"}, uint64(0), 0
	for done := false; !done; calls++ {
		step := outcomeOf(c.EraseUser(c.ctx, r)).must(t)
		if done, records, r.ResumeToken = len(step.ResumeToken) == 0, records+step.Records, step.ResumeToken; calls%2 == 1 {
			r.ResumeToken = nil
		}
	}
	if before.Total != 39 || records != 600+39 || calls < 3 {
		t.Errorf("%d calls have erased %d records of a member of %d conversations", calls, records, before.Total)
	}
	c.pages(c.ctx, &vipkvpb.InboxRequest{User: "ann", Since: before.Token}, "")
	page := outcomeOf(c.History(c.ctx, &vipkvpb.HistoryRequest{Stream: []byte("00"), User: "bob", Limit: 2000})).must(t)
	for i, rec := range page.Records {
		if got := rec.Sender + rec.ClientId + string(rec.Body); got != []string{"", "bobidtext"}[i%2] {
			t.Fatalf("record %d is %v", i+1, rec)
		}
	}
	changes := outcomeOf(watches.Changes(c.ctx, watch)).must(t).Changes
	if len(page.Records) != 1200 || page.Member.ReadSeq != 9 || len(changes) != 2 || !changes[1].Erased || changes[0].Record.Sender != "" {
		t.Errorf("bob is %v and sees %d records; the watch has %v", page.Member, len(page.Records), changes)
	}
}
