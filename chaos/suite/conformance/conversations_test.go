package conformance

import (
	"crypto/ed25519"
	"crypto/x509"
	"math"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/token"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// create makes a conversation whose first record is "created".
func (t tenant) create(stream string, users ...string) {
	t.Helper()
	m := client.MemberChanges{Record: &client.Record{Body: []byte("created")}}
	for _, user := range users {
		m.Set = append(m.Set, client.Member{User: user})
	}
	_, err := t.c.SetMembers(t.Context(), stream, m)
	must(t, err)
}

func (t tenant) set(stream string, m ...client.Member) string {
	return outcome(t.c.SetMembers(t.Context(), stream, client.MemberChanges{Set: m}))
}

func (t tenant) remove(stream string, users ...string) string {
	return outcome(t.c.SetMembers(t.Context(), stream, client.MemberChanges{Remove: users}))
}

func (t tenant) send(stream, user, id, body string) string {
	return outcome(t.c.Send(t.Context(), stream, user, client.Record{ClientID: id, Body: []byte(body)}, client.SendOptions{}))
}

func (t tenant) markRead(stream, user string, seq uint64) string {
	return outcome(t.c.MarkRead(t.Context(), stream, user, seq, client.MarkReadOptions{}))
}

func (t tenant) history(stream, user string, o client.HistoryOptions) string {
	return all(t.c.History(t.Context(), stream, user, o))
}

func (t tenant) members(stream, user string) string {
	return all(t.c.Members(t.Context(), stream, client.MembersOptions{User: user, Limit: 2}))
}

func members(t tenant) {
	ctx, ada := t.Context(), client.Member{User: "ada"}
	t.expect(t.set("room", ada), "StreamConflict")
	t.expect(t.members("room", ""), "[]")
	t.expect(t.members("room", "ada"), "NotMember")
	id, err := t.c.NewRequestID(ctx)
	must(t, err)
	create := client.MemberChanges{Set: []client.Member{ada, {User: "bob", Data: []byte("owner")}},
		Record: &client.Record{Body: []byte("created")}, ExpectLastSeq: new(uint64(0)), RequestID: id}
	t.expect(outcome(t.c.SetMembers(ctx, "room", create)), "changed seq=1")
	t.expect(outcome(t.c.SetMembers(ctx, "room", create)), "changed seq=1 duplicate")
	create.RequestID = client.RequestID{}
	t.expect(outcome(t.c.SetMembers(ctx, "room", create)), "StreamConflict")

	t.expect(t.send("room", "bob", "", "hello"), "seq=2")
	t.expect(t.set("room", client.Member{User: "cy"}, client.Member{User: "dee", FirstSeq: 1}, client.Member{User: "bob", ReadOnly: true}), "changed")
	t.expect(t.members("room", "cy"), "[ada first=1; bob first=1 read=2 read-only; cy first=3; dee first=1]")
	t.expect(t.remove("room", "bob", "nobody"), "changed")
	t.expect(t.members("room", "bob"), "NotMember")
	t.expect(t.set("room", client.Member{User: "bob"}), "changed")
	t.expect(t.members("room", ""), "[ada first=1; bob first=3; cy first=3; dee first=1]")

	t.expect(t.set("room", client.Member{User: "eve", FirstSeq: 4}), "StreamConflict")
	t.expect(t.set("room"), "InvalidArgument")
	t.expect(t.set("room", ada, ada), "InvalidArgument")
	t.expect(t.set("room", client.Member{}), "InvalidArgument")
	t.expect(t.set("room", client.Member{User: strings.Repeat("u", 129)}), "TooLarge")
	t.expect(t.set("room", client.Member{User: "eve", Data: make([]byte, 257)}), "TooLarge")
	t.expect(outcome(t.c.Head(ctx, "room")), "last=2 floor=1 members=4")

	t.expect(outcome(t.c.DeleteStream(ctx, "room", nil)), "StreamConflict")
	t.expect(t.remove("room", "ada", "bob", "cy", "dee"), "changed")
	t.expect(outcome(t.c.DeleteStream(ctx, "room", nil)), "ok")
	t.create("room", "eve")
	t.expect(t.members("room", ""), "[eve first=3]")
}

func messages(t tenant) {
	ctx := t.Context()
	t.create("room", "ada", "bob")
	t.expect(t.send("room", "ada", "m1", "one"), "seq=2")
	t.expect(t.send("room", "bob", "m1", "two"), "seq=3")
	t.expect(t.send("room", "ada", "m1", "one"), "seq=2 duplicate")
	t.expect(t.send("room", "ada", "m1", "other"), "StreamConflict")
	t.expect(t.send("room", "eve", "", "hi"), "NotMember")
	t.expect(t.send("nowhere", "ada", "", "hi"), "NotMember")
	t.expect(t.send("room", "", "", "hi"), "InvalidArgument")
	t.expect(outcome(t.c.Send(ctx, "room", "ada", client.Record{}, client.SendOptions{Remember: time.Hour})), "InvalidArgument")
	t.expect(t.set("room", client.Member{User: "cy", ReadOnly: true}), "changed")
	t.expect(t.send("room", "cy", "", "hi"), "ReadOnly")
	t.expect(t.send("room", "bob", "", "three"), "seq=4")

	t.expect(t.history("room", "ada", client.HistoryOptions{Limit: 3}), "[1 created; 2 ada: #m1 one; 3 bob: #m1 two; 4 bob: three]")
	t.expect(t.history("room", "ada", client.HistoryOptions{Limit: 1, Reverse: true, After: 1, Before: 4}), "[3 bob: #m1 two; 2 ada: #m1 one]")
	t.expect(t.history("room", "cy", client.HistoryOptions{Reverse: true}), "[4 bob: three]")
	t.expect(t.history("room", "eve", client.HistoryOptions{}), "NotMember")
	t.expect(t.history("room", "ada", client.HistoryOptions{Reverse: true, ChangedAfter: 1}), "InvalidArgument")

	t.expect(t.markRead("room", "ada", 1), "read=2 unread=2")
	t.expect(t.markRead("room", "ada", 3), "read=3 unread=1")
	t.expect(t.markRead("room", "cy", 0), "read=0 unread=1")
	t.expect(t.markRead("room", "cy", math.MaxUint64), "read=4 unread=0")
	t.expect(t.markRead("room", "eve", 1), "NotMember")
	t.expect(outcome(t.c.MarkRead(ctx, "room", "ada", 4, client.MarkReadOptions{ExpectEpoch: make([]byte, 16)})), "StreamConflict")

	t.expect(t.remove("room", "bob"), "changed")
	t.expect(t.send("room", "bob", "m1", "two"), "seq=3 duplicate")
	t.expect(t.send("room", "bob", "m2", "late"), "NotMember")
	t.expect(outcome(t.c.Truncate(ctx, "room", 4)), "ok")
	t.expect(t.history("room", "ada", client.HistoryOptions{After: 1}), "[4 bob: three]")
	t.expect(outcome(t.c.Read(ctx, "room", client.ReadOptions{After: 1})), "BelowFloor")
}

func amendments(t tenant) {
	ctx := t.Context()
	t.create("room", "ada", "bob")
	sent, err := t.c.Send(ctx, "room", "ada", client.Record{ClientID: "m1", Body: []byte("helo")}, client.SendOptions{})
	must(t, err)
	t.expect(t.send("room", "ada", "", "secret"), "seq=3")
	t.expect(t.send("room", "bob", "", "hi"), "seq=4")
	t.expect(t.set("room", client.Member{User: "cy"}), "changed")
	before, err := t.c.InboxPage(ctx, "bob", client.InboxOptions{Sync: true})
	must(t, err)
	edit := func(user string, seq, version uint64) string {
		return outcome(t.c.Edit(ctx, "room", user, client.Record{Seq: seq, Version: version, Body: []byte("hello")}))
	}
	t.expect(edit("eve", 2, sent.Version), "NotMember")
	t.expect(edit("bob", 2, sent.Version), "NotSender")
	t.expect(edit("ada", 1, sent.Version), "NotSender")
	t.expect(edit("cy", 2, sent.Version), "BelowFloor")
	t.expect(edit("ada", 9, sent.Version), "NotFound")
	t.expect(edit("ada", 2, 0), "InvalidArgument")
	t.expect(edit("ada", 2, sent.Version), "ok")
	t.expect(edit("ada", 2, sent.Version), "ConditionFailed")
	t.expect(t.set("room", client.Member{User: "ada", ReadOnly: true}), "changed")
	t.expect(edit("ada", 2, sent.Version), "ReadOnly")
	t.expect(outcome(t.c.Recall(ctx, "room", "bob", 3)), "NotSender")
	t.expect(outcome(t.c.Recall(ctx, "room", "ada", 3)), "ok")
	t.expect(outcome(t.c.Recall(ctx, "room", "ada", 3)), "ok")
	t.expect(t.set("room", client.Member{User: "ada"}), "changed")
	t.expect(edit("ada", 3, sent.Version), "StreamConflict")
	t.expect(t.history("room", "bob", client.HistoryOptions{ChangedAfter: before.At, Limit: 1}), "[2 ada: #m1 hello (replaced); 3 ada: (redacted)]")
}

func inbox(t tenant) {
	ctx := t.Context()
	page := func(user string, o client.InboxOptions) string { return outcome(t.c.InboxPage(ctx, user, o)) }
	t.expect(page("ada", client.InboxOptions{}), "[] total=0 unread=0")
	for _, name := range []string{"a", "b", "c", "d"} {
		t.create(name, "ada", "bob")
	}
	t.create("e", "bob")
	t.expect(t.set("e", client.Member{User: "ada"}), "changed")
	t.expect(t.send("b", "bob", "", "hi"), "seq=2")
	t.expect(t.send("a", "ada", "", "mine"), "seq=2")
	t.expect(all(t.c.Inbox(ctx, "ada", client.InboxOptions{Limit: 2, LastRecords: true})),
		"[a unread=0 2 ada: mine; b unread=2 2 bob: hi; e unread=0; d unread=1 1 created; c unread=1 1 created]")
	t.expect(page("ada", client.InboxOptions{Limit: 1}), "[a unread=0] total=5 unread=4 more")

	listed, err := t.c.InboxPage(ctx, "ada", client.InboxOptions{Sync: true})
	must(t, err)
	since := client.InboxOptions{Since: listed.Token, Limit: 2}
	t.expect(page("ada", since), "[] total=5 unread=4")
	t.expect(page("bob", since), "InvalidArgument")
	t.expect(page("ada", client.InboxOptions{Since: []byte("damaged")}), "InvalidArgument")
	t.expect(page("ada", client.InboxOptions{Since: listed.Token, Wait: time.Minute}), "TooLarge")
	t.expect(t.markRead("e", "bob", 1), "read=1 unread=0")
	t.expect(t.markRead("d", "ada", 1), "read=1 unread=0")
	t.expect(t.remove("c", "ada"), "changed")
	t.expect(outcome(t.c.Recall(ctx, "a", "ada", 2)), "ok")
	t.expect(outcome(t.c.Truncate(ctx, "b", 2)), "ok")
	t.expect(all(t.c.Inbox(ctx, "ada", since)), "[a unread=0; b unread=1; c left; d unread=0]")

	listed, err = t.c.InboxPage(ctx, "ada", client.InboxOptions{Sync: true})
	must(t, err)
	t.expect(page("ada", client.InboxOptions{Since: listed.Token, Wait: 10 * time.Millisecond}), "[] total=4 unread=1")
	woken := make(chan string, 1)
	go func() { woken <- page("ada", client.InboxOptions{Since: listed.Token, Wait: 30 * time.Second}) }()
	t.create("f", "ada")
	t.expect(<-woken, "[f unread=1] total=5 unread=2")
}

func erasure(t tenant) {
	ctx := t.Context()
	for _, name := range []string{"left", "stays"} {
		t.create(name, "ada", "bob")
		t.expect(t.send(name, "ada", "m1", "private"), "seq=2")
		t.expect(t.send(name, "bob", "m1", "public"), "seq=3")
	}
	t.expect(t.remove("left", "ada"), "changed")
	t.expect(outcome(t.c.EraseUser(ctx, "ada", client.EraseOptions{})), "conversations=2 records=2")
	t.expect(outcome(t.c.EraseUser(ctx, "ada", client.EraseOptions{})), "conversations=0 records=0")
	t.expect(outcome(t.c.EraseUser(ctx, "", client.EraseOptions{})), "InvalidArgument")
	for _, name := range []string{"left", "stays"} {
		t.expect(t.history(name, "bob", client.HistoryOptions{After: 1}), "[2 (redacted); 3 bob: #m1 public]")
		t.expect(t.members(name, ""), "[bob first=1 read=3]")
	}
	t.expect(all(t.c.Inbox(ctx, "ada", client.InboxOptions{})), "[]")
}

// signIn returns a client with a token of a user, which may act as a member of the conversations room/*.
func (t tenant) signIn(user string) *client.Client {
	ctx := t.Context()
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	der, err := x509.MarshalPKIXPublicKey(public)
	must(t, err)
	role := &vipkvpb.Role{Name: "user", Allow: []*vipkvpb.Grant{{Action: vipkvpb.Action_ACTION_MEMBER, Prefix: []byte("room/")}}}
	must(t, t.admin.SetRole(ctx, t.name, role))
	key, err := t.admin.AddTokenKey(ctx, t.name, der, "")
	must(t, err)
	text, err := token.Signer{KeyID: key.Key.Id, Authority: key.Authority, Key: private}.SignFor(user, "user", time.Now(), 10*time.Minute)
	must(t, err)
	return t.c.WithCredential(text)
}

func tokens(t tenant) {
	ctx := t.Context()
	t.create("room/ours", "ada", "bob")
	t.create("room/bobs", "bob")
	t.create("staff", "ada")

	t.c = t.signIn("ada")
	t.expect(t.send("room/ours", "", "", "hi"), "seq=2")
	t.expect(t.history("room/ours", "ada", client.HistoryOptions{After: 1}), "[2 ada: hi]")
	t.expect(t.members("room/ours", ""), "[ada first=1 read=2; bob first=1]")
	t.expect(outcome(t.c.InboxPage(ctx, "", client.InboxOptions{})), "[room/ours unread=0] total=1 unread=0")
	t.expect(t.members("room/bobs", ""), "NotMember")
	t.expect(t.send("room/ours", "bob", "", "hi"), "PermissionDenied")
	t.expect(t.send("staff", "", "", "hi"), "PermissionDenied")
	t.expect(t.set("room/bobs", client.Member{User: "ada"}), "PermissionDenied")
	t.expect(outcome(t.c.Read(ctx, "room/ours", client.ReadOptions{})), "PermissionDenied")
	t.expect(all(t.c.Watch(ctx, client.Stream("room/ours"), client.WatchOptions{})), "PermissionDenied")
	t.expect(all(t.c.FollowInbox(ctx, "bob", &client.FollowState{}, client.FollowOptions{})), "PermissionDenied")
	own := t.follow("", &client.FollowState{}, client.FollowOptions{})
	own.expect("room/ours reset unread=0 [1 created; 2 ada: hi]", "live")
	t.send("room/ours", "", "", "again")
	own.expect("room/ours unread=0 [3 ada: again]")

	t.expect(t.annotate("room/ours", "", 3, "x"), "ok")
	t.expect(t.annotate("room/ours", "bob", 3, "x"), "PermissionDenied")
	t.expect(t.annotate("room/ours", "", 0, "x"), "PermissionDenied")
	t.expect(t.annotate("room/bobs", "", 1, "x"), "NotMember")
	t.expect(outcome(t.c.Annotate(ctx, "room/bobs", "", 1, []byte("x"), client.AnnotateOptions{Imported: true})), "PermissionDenied")
	t.expect(t.history("room/ours", "", client.HistoryOptions{After: 2, Annotations: true}), "[3 ada: again [3/ada=x]]")
}
