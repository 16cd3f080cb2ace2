package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
)

func (f *fixture) hasUnread(user string, want map[string]uint64) {
	f.t.Helper()
	if got := f.unread(user); !maps.Equal(got, want) {
		f.t.Errorf("the rooms of %s: %v, want %v", user, got, want)
	}
}

func TestPublicRoomIsFoundAndReadFromItsBeginning(t *testing.T) {
	f := start(t)
	f.do("enter", request{User: "Bob"})
	room := ask[string](f, "create", request{User: "Ada", Name: "launch"})
	f.say("Ada", room, "one")
	f.hasUnread("Bob", map[string]uint64{general: 1})
	if calls := append(f.cluster.Calls("List"), f.cluster.Calls("Subscribe")...); len(calls) != 1 || !strings.Contains(fmt.Sprint(calls), `inbox:"Bob"`) {
		t.Errorf("a page has listed or watched rooms: %v", calls)
	}
	if d := ask[directory](f, "browse", request{User: "Bob", Name: "l"}); d.More || !slices.Equal(d.Rooms, []listing{{room, 1}}) {
		t.Errorf("the directory: %+v", d)
	}
	f.do("join", request{User: "Bob", Room: room})
	f.hasUnread("Bob", map[string]uint64{general: 1, room: 1})
	f.do("read", request{User: "Bob", Room: room, Seq: 2})
	f.do("create", request{User: "Cy", Name: "launch"}) // it exists, so Cy joins it
	f.say("Cy", room, "two")
	f.sees("Bob", room, "Ada opened the room.", "Ada: one", "Cy: two")
	f.hasUnread("Bob", map[string]uint64{general: 1, room: 1})
	f.hasUnread("Cy", map[string]uint64{room: 0})
	f.do("leave", request{User: "Bob", Room: room})
	f.expect(http.StatusConflict, "leave", request{User: "Bob", Room: general})
	f.expect(http.StatusConflict, "join", request{User: "Bob", Room: "room/none"})
	f.hasUnread("Bob", map[string]uint64{general: 1})
}

func TestDirectorySaysThatThereAreMoreRooms(t *testing.T) {
	f := start(t)
	for i := range directoryRoomsMax {
		f.do("create", request{User: "Ada", Name: fmt.Sprint("r", i)})
	}
	for prefix, more := range map[string]bool{"": true, "r": false} {
		if d := ask[directory](f, "browse", request{User: "Ada", Name: prefix}); len(d.Rooms) != directoryRoomsMax || d.More != more {
			t.Errorf("prefix %q: %d rooms, more: %v", prefix, len(d.Rooms), d.More)
		}
	}
}

func TestPrivateRoomIsForItsMembersOnly(t *testing.T) {
	f := start(t)
	create := request{User: "Ada", Name: "plans", ID: "1"}
	room := ask[string](f, "create-private", create)
	f.say("Ada", room, "before")
	for range 2 { // the page repeats calls
		f.do("create-private", create)
		f.do("invite", request{User: "Ada", Room: room, Name: "Bob"})
	}
	f.say("Bob", room, "after")
	f.sees("Bob", room, "Bob: after")
	f.expect(http.StatusConflict, "recall", request{User: "Bob", Room: room, Seq: 2})
	f.do("leave", request{User: "Bob", Room: room})

	for _, user := range []string{"Bob", "Eve"} {
		q := request{User: user, Room: room, Name: user, Text: "hi", ID: "2", Seq: 3, Root: 2}
		for _, action := range []string{"history", "send", "edit", "recall", "read", "invite", "react", "rename", "mute", "typing", "later", "thread", "read-thread"} {
			f.expect(http.StatusForbidden, action, q)
		}
		f.expect(http.StatusConflict, "join", q)
		f.do("leave", q)
		f.expect(http.StatusForbidden, "create-private", request{User: user, Name: "plans", ID: "1"})
		f.hasUnread(user, nil)
		if d := ask[directory](f, "browse", request{User: user}); len(d.Rooms) != 1 {
			t.Errorf("%s finds %v", user, d.Rooms)
		}
	}
	f.sees("Ada", room, "Ada opened the room.", "Ada: before", "Ada invited Bob.", "Bob: after", "Bob left.")
	if other := ask[string](f, "create-private", request{User: "Eve", Name: "plans", ID: "3"}); other == room {
		t.Error("two private rooms of one name are the same")
	}
}

func TestDirectMessagesAreOneRoomOfTwo(t *testing.T) {
	f := start(t)
	room := ask[string](f, "direct", request{User: "Bob", Name: "Ada"})
	if other := ask[string](f, "direct", request{User: "Ada", Name: "Bob"}); other != room {
		t.Fatalf("%s and %s", room, other)
	}
	f.say("Ada", room, "hi")
	f.say("Bob", room, "hi") // with the same id
	f.say("Bob", room, "hi") // repeated
	f.expect(http.StatusConflict, "invite", request{User: "Ada", Room: room, Name: "Eve"})
	f.expect(http.StatusConflict, "leave", request{User: "Ada", Room: room})
	f.expect(http.StatusConflict, "join", request{User: "Eve", Room: room})
	f.expect(http.StatusForbidden, "history", request{User: "Eve", Room: room})
	f.expect(http.StatusConflict, "direct", request{User: "Ada", Name: "Ada"})
	f.sees("Ada", room, "Bob started the conversation.", "Ada: hi", "Bob: hi")
}

func TestOnlyItsAuthorChangesAMessage(t *testing.T) {
	f := start(t)
	f.do("enter", request{User: "Ada"})
	f.do("enter", request{User: "Bob"})
	f.say("Ada", general, "helo")
	for _, action := range []string{"edit", "recall"} {
		f.expect(http.StatusForbidden, action, request{User: "Bob", Room: general, Seq: 2, Text: "mine"})
		f.expect(http.StatusForbidden, action, request{User: "Bob", Room: general, Seq: 1, Text: "mine"})
		f.expect(http.StatusConflict, action, request{User: "Ada", Room: general, Seq: 3, Text: "none"})
	}
	own := request{User: "Ada", Room: general, Seq: 2, Text: "hello"}
	f.do("edit", own)
	f.do("edit", own)
	f.sees("Bob", general, "assistant: Welcome!", "Ada: hello (edited)")
	f.do("recall", own)
	f.do("recall", own)
	f.expect(http.StatusConflict, "edit", own)
	f.sees("Bob", general, "assistant: Welcome!", "Ada: (recalled)")
	f.hasUnread("Bob", map[string]uint64{general: 1})
}

func TestSenderOutranksTheBody(t *testing.T) {
	for body, want := range map[string]string{`{"user":"Ada","text":"hi","notice":true}`: "Bob: hi", `plain`: "Bob: plain", `{}`: "Bob: {}"} {
		if got := lines(messagesOf([]client.Record{{Sender: "Bob", Body: []byte(body)}})); got[0] != want {
			t.Errorf("%s shows as %q", body, got)
		}
	}
}

func TestPageContinuesFromItsState(t *testing.T) {
	f := start(t)
	f.do("enter", request{User: "Bob"})
	direct := ask[string](f, "direct", request{User: "Ada", Name: "Bob"})
	left := ask[string](f, "create", request{User: "Bob", Name: "left"})
	f.say("Ada", direct, "oops")
	live := f.open(request{User: "Bob"})
	first := live.until(isSync)
	state := client.SyncState{Token: first.Token, Conversations: map[string]client.SyncPosition{}}
	for _, u := range first.Updates {
		state.Conversations[u.Room] = u.Position
	}

	f.do("recall", request{User: "Ada", Room: direct, Seq: 2})
	live.until(func(e event) bool {
		return len(e.Updates) == 1 && slices.Equal(lines(e.Updates[0].Messages), []string{"Ada: (recalled)"}) &&
			e.Updates[0].Preview.Seq == 1
	})
	f.say("Ada", direct, "sorry")
	f.do("leave", request{User: "Bob", Room: left})
	got := f.open(request{User: "Bob", State: state}).until(isSync).Updates
	if len(got) != 2 || got[1].Reset || !slices.Equal(lines(got[1].Messages), []string{"Ada: (recalled)", "Ada: sorry"}) ||
		got[0].Room != left || !got[0].Left {
		t.Errorf("the page has missed %+v", got)
	}

	state.Token = []byte("of another cluster")
	f.open(request{User: "Bob", State: state}).until(func(e event) bool { return e.Error != "" })
}

func TestReceiptsReachMembersOnly(t *testing.T) {
	f := start(t)
	room := ask[string](f, "create-private", request{User: "Ada", Name: "plans", ID: "1"})
	hasReceipts := func(e event) bool { return len(e.Members)+len(e.Cursors) > 0 }
	refused := make(chan struct{}, 1)
	f.cluster.After(func(_ context.Context, call clienttest.Call) error {
		if call.Method == "Members" {
			f.cluster.After(nil)
			refused <- struct{}{}
		}
		return nil
	})
	bob := f.open(request{User: "Bob", Room: room})
	<-refused
	ada := f.open(request{User: "Ada", Room: room})
	ada.until(hasReceipts)
	f.say("Ada", room, "hi")
	ada.until(func(e event) bool { return e.Cursors["Ada"] == 2 })

	f.do("invite", request{User: "Ada", Room: room, Name: "Bob"})
	if e := bob.until(hasReceipts); !maps.Equal(e.Members, map[string]uint64{"Ada": 2, "Bob": 0}) {
		t.Errorf("Bob's first receipts must come with his invitation: %+v", e)
	}
	ada.until(func(e event) bool { return len(e.Members) == 2 })
	f.say("Ada", room, "welcome")
	f.do("read", request{User: "Bob", Room: room, Seq: 3})
	ada.until(func(e event) bool { return e.Cursors["Bob"] == 3 })
}

// storeLegacy stores messages as the chat of release 0.3.0 did.
func (f *fixture) storeLegacy(room string, usersAndTexts ...string) {
	for pair := range slices.Chunk(usersAndTexts, 2) {
		record := client.Record{Body: fmt.Appendf(nil, `{"user":%q,"text":%q}`, pair[0], pair[1])}
		_, err := f.c.Append(f.t.Context(), room, []client.Record{record}, client.AppendOptions{})
		check(f.t, err)
	}
}

func TestRoomsOfTheEarlierReleaseStillShow(t *testing.T) {
	f := start(t)
	const room = "room/launch"
	f.storeLegacy(room, "Ada", "Fryday", "Bob", "ok", "Ada", "oops")
	for _, key := range []string{"read/Ada/launch", "read/Ada/deleted"} {
		_, _, err := f.c.SetMax(t.Context(), []byte(key), 2, client.NumberOptions{})
		check(t, err)
	}
	f.cluster.Before(func(_ context.Context, call clienttest.Call) error {
		if call.Method == "MarkRead" {
			return errors.New("the server ends here")
		}
		return nil
	})
	if res := f.post("enter", request{User: "Ada"}); res.StatusCode == http.StatusOK {
		t.Fatal("the fault had no effect")
	}
	f.cluster.Before(nil)
	f.do("enter", request{User: "Ada"})
	f.hasUnread("Ada", map[string]uint64{general: 1, room: 1})

	f.do("edit", request{User: "Ada", Room: room, Seq: 1, Text: "Friday"})
	f.expect(http.StatusForbidden, "edit", request{User: "Ada", Room: room, Seq: 2, Text: "no"})
	f.expect(http.StatusForbidden, "recall", request{User: "Ada", Room: room, Seq: 2})
	f.do("recall", request{User: "Ada", Room: room, Seq: 3})
	f.do("recall", request{User: "Ada", Room: room, Seq: 3})
	f.do("join", request{User: "Cy", Room: ask[directory](f, "browse", request{User: "Cy", Name: "la"}).Rooms[0].Room})
	f.sees("Cy", room, "Ada: Friday (edited)", "Bob: ok", "?: (recalled)")

	f.do("leave", request{User: "Ada", Room: room})
	f.do("enter", request{User: "Ada"})
	f.hasUnread("Ada", map[string]uint64{general: 1})
}

func TestAssistantReadsWhatTheAskerSees(t *testing.T) {
	f := start(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	ended := make(chan error)
	go func() { ended <- assistant{f.rooms, "cat", slog.New(slog.DiscardHandler)}.run(ctx) }()
	defer func() { cancel(); <-ended }()
	begun := 0 // consumers that have saved their first position
	for batch, err := range f.c.Watch(ctx, client.KeyPrefix([]byte("assistant")), client.WatchOptions{InitialState: true}) {
		check(t, err)
		if begun += len(batch.Changes); begun >= 3 {
			break
		}
	}
	private := ask[string](f, "create-private", request{User: "Ada", Name: "plans", ID: "1"})
	f.say("Ada", private, "secret")
	f.do("invite", request{User: "Ada", Room: private, Name: "Bob"})
	f.say("Bob", private, "@assistant hi")
	direct := ask[string](f, "direct", request{User: "Ada", Name: "Bob"})
	f.say("Bob", direct, "@assistant hi")
	f.storeLegacy("room/old", "Bob", "@assistant hi")
	for _, room := range []string{private, direct, "room/old"} {
	answered:
		for batch, err := range f.c.Watch(ctx, client.Stream(room), client.WatchOptions{InitialState: true}) {
			check(t, err)
			for _, change := range batch.Changes {
				if m := messageOf(change.Record); m.User == assistantName {
					if m.Text != "Bob: @assistant hi" {
						t.Errorf("in %s, the command got %q", room, m.Text)
					}
					break answered
				}
			}
		}
	}
}

func TestBadRequestsReachNoCluster(t *testing.T) {
	f := start(t)
	before := len(f.cluster.Calls(""))
	for _, c := range []struct {
		action string
		q      request
	}{
		{"enter", request{}},
		{"enter", request{User: "Assistant"}},
		{"events", request{User: "a/b"}},
		{"create", request{User: "Ada", Name: strings.Repeat("x", 33)}},
		{"create-private", request{User: "Ada", Name: "x", ID: "a/b"}},
		{"direct", request{User: "Ada", Name: "Bob/Cy"}},
		{"invite", request{User: "Ada", Room: general, Name: "assistant"}},
		{"history", request{User: "Ada", Room: "orders"}},
		{"send", request{User: "Ada", Room: general, Text: "hi"}},
		{"send", request{User: "Ada", Room: general, ID: "1", Text: " "}},
		{"send", request{User: "Ada", Room: general, ID: "1", Text: strings.Repeat("x", textBytesMax+1)}},
		{"recall", request{User: "Ada", Room: general}},
		{"thread", request{User: "Ada", Room: general}},
		{"react", request{User: "Ada", Room: general, Seq: 1, Text: "a b"}},
		{"history", request{User: "Ada", Room: selfPrefix + f.alias("Ada")}},
	} {
		f.expect(http.StatusBadRequest, c.action, c.q)
	}
	if calls := f.cluster.Calls(""); len(calls) != before {
		t.Errorf("%v", calls[before:])
	}
}
