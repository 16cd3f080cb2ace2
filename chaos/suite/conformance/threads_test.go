package conformance

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

func (t tenant) reply(stream, user string, root uint64, body string, labels ...string) string {
	r := client.Record{Body: []byte(body), Quiet: true, Labels: append(labels, client.ThreadLabel(root))}
	return outcome(t.c.Send(t.Context(), stream, user, r, client.SendOptions{}))
}

// describeThreads returns each thread's root, number of replies and last reply.
func describeThreads(list []client.Thread) string {
	var lines []string
	for _, t := range list {
		lines = append(lines, fmt.Sprintf("%d: %d up to %d", t.Root, t.Replies, t.LastReplySeq))
	}
	return strings.Join(lines, "; ")
}

// threads returns the threads of a page that hides the replies.
func (t tenant) threads(stream, user string, changedAfter uint64) string {
	page, err := t.c.HistoryPage(t.Context(), stream, user,
		client.HistoryOptions{Replies: true, ChangedAfter: changedAfter, Filter: client.HistoryFilter{HideReplies: true}})
	must(t, err)
	return words(describeAll(page.Records), describeThreads(page.Threads))
}

func inThread(root uint64) client.HistoryOptions {
	return client.HistoryOptions{Filter: client.HistoryFilter{Label: client.ThreadLabel(root)}}
}

// A thread shares its room's members, erasures and retention.
func threads(t tenant) {
	const room = "room/1"
	ctx, phone := t.Context(), t
	t.create(room, "ada", "bob", "cy")
	phone.c = t.signIn("ada")
	t.send(room, "ada", "", "question")
	t.expect(t.reply(room, "bob", 2, "one", "photo"), "seq=3")
	t.reply(room, "cy", 2, "two")
	phone.reply(room, "", 2, "three")
	t.expect(t.reply(room, "bob", 6, "early"), "StreamConflict")
	t.expect(t.reply(room, "eve", 2, "hi"), "NotMember")
	t.expect(phone.threads(room, "", 0), "[1 created; 2 ada: question] 2: 3 up to 5")
	t.expect(phone.history(room, "", inThread(2)), "[3 bob: one; 4 cy: two; 5 ada: three]")

	t.set(room, client.Member{User: "late", FirstSeq: 4})
	t.expect(t.history(room, "late", inThread(2)), "[4 cy: two; 5 ada: three]")
	t.expect(t.threads(room, "late", 1), "[]")

	recalled, err := t.c.Recall(ctx, room, "ada", 5)
	must(t, err)
	t.expect(phone.threads(room, "", recalled-1), "[] 2: 2 up to 4")
	t.expect(phone.threads(room, "", recalled), "[]")
	_, err = t.c.EraseUser(ctx, "bob", client.EraseOptions{})
	must(t, err)
	t.expect(phone.threads(room, "", recalled), "[] 2: 1 up to 4")
	page, err := t.c.HistoryPage(ctx, room, "ada", inThread(2))
	must(t, err)
	t.expect(fmt.Sprint(page.Records[0].Labels, page.Records[0].Quiet), "[thread:2] true")

	_, err = t.c.Truncate(ctx, room, 4)
	must(t, err)
	t.expect(phone.history(room, "", client.HistoryOptions{Filter: client.HistoryFilter{Label: "thread:2", Sender: "cy"}}), "[4 cy: two]")
	_, err = t.c.Truncate(ctx, room, 6)
	must(t, err)
	t.expect(phone.history(room, "", inThread(2)), "[]")
}

// A phone filters its history, and jumps to a date.
func filters(t tenant) {
	const room = "room/1"
	day := func(n int) time.Time { return time.Date(2020, 1, n, 0, 0, 0, 0, time.UTC) }
	_, err := t.c.Import(t.Context(), room, []client.Record{
		{Sender: "ada", Body: []byte("a"), OriginalTime: day(1), Labels: []string{"photo"}},
		{Sender: "bob", Body: []byte("b"), OriginalTime: day(2), Labels: []string{"poll", "photo"}},
		{Sender: "ada", Body: []byte("c"), OriginalTime: day(3), Labels: []string{client.ThreadLabel(1)}},
	}, client.AppendOptions{})
	must(t, err)
	t.set(room, client.Member{User: "ada", FirstSeq: 1})
	t.create("room/other", "bob")
	t.c = t.signIn("ada")
	for f, want := range map[client.HistoryFilter]string{
		{Label: "photo"}:                   "[1 ada: a; 2 bob: b]",
		{Label: "phot"}:                    "[]",
		{Label: "photo", Sender: "bob"}:    "[2 bob: b]",
		{Since: day(2)}:                    "[2 bob: b; 3 ada: c]",
		{Since: day(1).Add(1)}:             "[2 bob: b; 3 ada: c]",
		{Until: day(3), Sender: "ada"}:     "[1 ada: a]",
		{Since: time.Now().Add(time.Hour)}: "[]",
		{Until: time.Unix(-5, 0)}:          "[]",
		{HideReplies: true}:                "[1 ada: a; 2 bob: b; 3 ada: c]", // the reply is not quiet
		{Label: "thread:01"}:               "InvalidArgument",
	} {
		t.expect(t.history(room, "", client.HistoryOptions{Filter: f, Limit: 1}), want)
	}
	t.expect(t.history(room, "", client.HistoryOptions{Filter: client.HistoryFilter{Sender: "ada"}, Reverse: true}), "[3 ada: c; 1 ada: a]")
	t.expect(t.history("room/other", "", client.HistoryOptions{Filter: client.HistoryFilter{Since: day(1)}}), "NotMember")
}

func sendOptions(t tenant) {
	send := func(user string, r client.Record, o client.SendOptions) string {
		return outcome(t.c.Send(t.Context(), "room", user, r, o))
	}
	t.create("room", "ada", "bob")
	t.markRead("room", "ada", 1)
	t.expect(send("ada", client.Record{}, client.SendOptions{KeepCursor: true}), "seq=2")
	t.expect(send("bob", client.Record{}, client.SendOptions{KeepCursor: true}), "seq=3")
	t.expect(send("ada", client.Record{Quiet: true}, client.SendOptions{}), "seq=4")
	t.expect(t.members("room", ""), "[ada first=1 read=2; bob first=1]")

	r, after := client.Record{ClientID: "a", Labels: []string{"x"}}, client.SendOptions{ExpectLastSeq: new(uint64(4))}
	t.expect(send("ada", r, client.SendOptions{ExpectLastSeq: new(uint64(3))}), "StreamConflict")
	t.expect(send("eve", r, client.SendOptions{ExpectLastSeq: new(uint64(3))}), "NotMember")
	t.expect(send("ada", r, after), "seq=5")
	t.expect(send("ada", r, after), "seq=5 duplicate")
	t.expect(send("ada", client.Record{ClientID: "a", Labels: []string{"y"}}, client.SendOptions{}), "StreamConflict")
	t.expect(send("ada", client.Record{ClientID: "a", Labels: r.Labels, Quiet: true}, client.SendOptions{}), "StreamConflict")
	t.expect(send("ada", client.Record{Labels: strings.Fields("a b c d e")}, client.SendOptions{}), "TooLarge")

	page, err := t.c.HistoryPage(t.Context(), "room", "ada", client.HistoryOptions{After: 4})
	must(t, err)
	_, err = t.c.Edit(t.Context(), "room", "ada", client.Record{Seq: 5, Version: page.Records[0].Version, Body: []byte("new")})
	must(t, err)
	t.expect(t.history("room", "bob", client.HistoryOptions{Filter: client.HistoryFilter{Label: "x"}}), "[5 ada: #a new (replaced)]")
}

// The numbers of replies reach a device that syncs, and one that is online.
func threadsOnDevices(t tenant) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	t.create("room", "ada", "bob")
	t.reply("room", "bob", 1, "one")
	describe := func(byRoot map[uint64]client.Thread) string {
		return describeThreads(slices.Collect(maps.Values(byRoot)))
	}
	hide := func(seq uint64) {
		_, err := t.c.SetState(ctx, "room", "ada", client.StateChange{Hide: []client.SeqRange{{First: seq, Last: seq}}})
		must(t, err)
	}
	var state client.SyncState
	synced, live := map[uint64]client.Thread{}, map[uint64]client.Thread{}
	steps := []struct {
		want string
		next func()
	}{
		{"1: 1 up to 2", func() { t.reply("room", "bob", 1, "two") }},
		{"1: 2 up to 3", func() { t.reply("room", "ada", 1, "three") }},
		{"1: 3 up to 4", func() { outcome(t.c.Recall(ctx, "room", "ada", 4)) }},
		{"1: 2 up to 3", func() { hide(3); t.reply("room", "bob", 1, "hidden in the first state that the device reads"); hide(5) }},
		{"1: 3 up to 5", func() { outcome(t.c.EraseUser(ctx, "bob", client.EraseOptions{})) }},
		{"1: 0 up to 0", func() {}},
	}
	for u, err := range t.c.FollowInbox(ctx, "ada", &client.FollowState{}, client.FollowOptions{Replies: true}) {
		if err != nil {
			t.Fatalf("the device has %q, want %q: %v", describe(live), steps[0].want, err)
		}
		if u.ApplyThreads(live); describe(live) != steps[0].want {
			continue
		}
		for u, err := range t.c.Sync(ctx, "ada", &state, client.SyncOptions{Replies: true}) {
			must(t, err)
			u.ApplyThreads(synced)
		}
		t.expect(describe(synced), steps[0].want)
		steps[0].next()
		if steps = steps[1:]; len(steps) == 0 {
			return
		}
	}
	t.Fatalf("the device has %q, want %q", describe(live), steps[0].want)
}
