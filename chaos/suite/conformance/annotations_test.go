package conformance

import (
	"fmt"
	"strings"
	"sync"

	"github.com/vipkv/vipkv/kv/client"
)

func (t tenant) annotate(stream, user string, seq uint64, value string) string {
	return outcome(t.c.Annotate(t.Context(), stream, user, seq, []byte(value), client.AnnotateOptions{}))
}

func annotations(t tenant) {
	ctx, with := t.Context(), client.HistoryOptions{Annotations: true}
	t.create("room", "ada", "bob")
	t.send("room", "ada", "", "hi")
	t.set("room", client.Member{User: "cy", FirstSeq: 2, ReadOnly: true})
	t.create("newer", "bob")
	before, err := t.c.InboxPage(ctx, "bob", client.InboxOptions{Sync: true})
	must(t, err)
	var plain, opted client.WatchOptions
	t.expect(t.drain(client.Stream("room"), &plain)+t.drain(client.Stream("room"), &opted), "[][]")

	for _, user := range []string{"cy", "bob", ""} {
		t.expect(t.annotate("room", user, 2, "x"), "ok")
	}
	t.expect(t.annotate("room", "", 0, "title"), "ok")
	t.expect(t.annotate("room", "eve", 2, "x"), "NotMember")
	t.expect(t.annotate("room", "cy", 1, "x"), "BelowFloor")
	t.expect(t.annotate("room", "bob", 3, "x"), "NotFound")
	t.expect(t.annotate("nowhere", "", 0, "x"), "NotFound")
	t.expect(t.annotate("room", "bob", 0, "x"), "InvalidArgument")
	t.expect(t.annotate("room", "bob", 2, strings.Repeat("x", 257)), "TooLarge")
	t.expect(t.annotate("room", "", 2, strings.Repeat("x", 4097)), "TooLarge")

	t.expect(t.history("room", "ada", client.HistoryOptions{}), "[1 created; 2 ada: hi]")
	t.expect(t.history("room", "ada", with), "[1 created; 2 ada: hi [2/=x; 2/bob=x; 2/cy=x]]")
	t.expect(all(t.c.Records(ctx, "room", client.ReadOptions{Annotations: true, Reverse: true, Limit: 1})), "[2 ada: hi [2/=x; 2/bob=x; 2/cy=x]; 1 created]")
	t.expect(t.history("room", "ada", client.HistoryOptions{ChangedAfter: before.At}), "[]")
	t.expect(all(t.c.Inbox(ctx, "bob", client.InboxOptions{})), "[newer unread=1; room unread=2]")
	t.expect(all(t.c.Inbox(ctx, "bob", client.InboxOptions{Annotations: true})), "[newer unread=1; room unread=2 0/=title]")

	t.expect(t.annotate("room", "", 2, ""), "ok")
	t.expect(t.drain(client.Stream("room"), &plain), "[]")
	t.expect(t.drain(client.Stream("room").WithAnnotations().WithMembers(), &opted),
		"[annotation room 2/cy=x; annotation room 2/bob=x; annotation room 2/=x; annotation room 0/=title; annotation room 2/= deleted]")
	t.expect(outcome(t.c.Recall(ctx, "room", "ada", 2)), "ok")
	t.remove("room", "cy")
	t.expect(t.history("room", "ada", with), "[1 created; 2 ada: (redacted) [2/bob=x; 2/cy=x]]")
	_, err = t.c.EraseUser(ctx, "cy", client.EraseOptions{})
	must(t, err)
	t.expect(t.history("room", "ada", with), "[1 created; 2 ada: (redacted) [2/bob=x]]")
}

func conditionalAnnotations(t tenant) {
	ctx := t.Context()
	users := make([]string, 50)
	for i := range users {
		users[i] = fmt.Sprint("u", i)
	}
	t.create("room", users...)
	absent := client.AnnotateOptions{IfVersion: new(uint64)}
	var calls sync.WaitGroup
	for _, user := range users { // users never conflict
		calls.Go(func() { t.expect(outcome(t.c.Annotate(ctx, "room", user, 1, []byte("a"), absent)), "ok") })
	}
	calls.Wait()
	page, err := t.c.HistoryPage(ctx, "room", "u0", client.HistoryOptions{Annotations: true})
	must(t, err)
	t.expect(fmt.Sprint(len(page.Records[0].Annotations)), "50")

	write := func(value string, o client.AnnotateOptions) string {
		return outcome(t.c.Annotate(ctx, "room", "u0", 1, []byte(value), o))
	}
	asRead := client.AnnotateOptions{IfVersion: &page.Records[0].Annotations[0].Version}
	retried := asRead
	retried.RequestID, err = t.c.NewRequestID(ctx)
	must(t, err)
	t.expect(write("b", absent), "ConditionFailed")
	t.expect(write("b", retried), "ok")
	t.expect(write("c", asRead), "ConditionFailed")
	t.expect(write("", client.AnnotateOptions{}), "ok")
	t.expect(write("b", retried), "ok duplicate")
	t.expect(write("c", retried), "RequestReused")
	t.expect(write("c", absent), "ok")
}

func followingAnnotations(t tenant) {
	state, with := &client.FollowState{}, client.FollowOptions{Annotations: true}
	t.create("room", "ada", "bob")
	t.annotate("room", "bob", 1, "a")
	t.annotate("room", "", 0, "title")
	f := t.follow("ada", state, client.FollowOptions{})
	f.expect("room reset unread=1 [1 created]", "live")
	t.annotate("room", "bob", 1, "b")
	t.send("room", "bob", "", "hi")
	f.expect("room unread=2 [2 bob: hi]")
	f.stop()

	state = stored(t, state)
	f = t.follow("ada", state, with)
	f.expect("room reset unread=2 [1 created; 2 bob: hi] 0/=title sets [1 [1/bob=b]]", "live")
	t.set("room", client.Member{User: "cy", FirstSeq: 2})
	late := t.follow("cy", &client.FollowState{}, client.FollowOptions{Annotations: true, FromNow: true})
	late.expect("room reset unread=1 0/=title", "live")
	t.annotate("room", "bob", 1, "")
	f.expect("room unread=2 0/=title [1/bob=]")
	t.annotate("room", "", 0, "")
	f.expect("room unread=2")
	late.expect("room unread=1")
	t.annotate("room", "ada", 2, "c")
	f.expect("room unread=2 [2/ada=c]")
	late.expect("room unread=1 [2/ada=c]")
	f.stop()

	t.annotate("room", "bob", 1, "d")
	t.annotate("room", "ada", 2, "")
	t.follow("ada", stored(t, state), with).expect("room unread=2 sets [1 [1/bob=d]; 2 []]", "live")
}
