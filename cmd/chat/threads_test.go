package main

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

func (f *fixture) hasMuted(user string, want ...string) {
	f.t.Helper()
	var got []string
	for _, u := range f.open(request{User: user}).until(isSync).Updates {
		if u.Muted {
			got = append(got, u.Room)
		}
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("%s has muted %q, want %q", user, got, want)
	}
}

func (f *fixture) hasAlerts(user string, want ...alert) {
	f.t.Helper()
	var got []alert
	for _, u := range f.open(request{User: user}).until(isSync).Updates {
		got = append(got, u.Alerts...)
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("%s has the alerts %v, want %v", user, got, want)
	}
}

func TestRepliesStayInTheirThreadAndAlertItsAuthors(t *testing.T) {
	f := start(t)
	room := f.plans()
	f.do("invite", request{User: "Ada", Room: room, Name: "Cy"})
	for range 2 { // the page repeats calls
		f.do("send", request{User: "Bob", Room: room, Root: 2, ID: "1", Text: "one"})
	}
	f.do("send", request{User: "Ada", Room: room, Root: 2, ID: "2", Text: "two, @cy"})
	f.do("rename", request{User: "Ada", Room: room, Name: "x"})
	f.sees("Bob", room, "Ada: hi", "Ada invited Cy.", "Ada renamed the room.")
	if got := ask[[]message](f, "history", request{User: "Bob", Room: room})[0].Thread; got == nil || got.Replies != 2 {
		t.Errorf("the thread: %+v", got)
	}
	for user, want := range map[string][]string{"Bob": {"hi", "one", "two, @cy"}, "Cy": {"one", "two, @cy"}} {
		got := ask[[]message](f, "thread", request{User: user, Room: room, Root: 2})
		if !slices.EqualFunc(got, want, func(m message, text string) bool { return m.Text == text }) {
			t.Errorf("%s sees %q", user, lines(got))
		}
	}
	f.hasUnread("Cy", map[string]uint64{room: 0})
	f.hasAlerts("Ada") // her own reply has ended hers
	f.hasAlerts("Bob", alert{4, 2, false})
	f.hasAlerts("Cy", alert{4, 2, true})
	f.do("read-thread", request{User: "Bob", Room: room, Root: 2, Seq: 4})
	f.hasAlerts("Bob")
	f.do("recall", request{User: "Ada", Room: room, Seq: 4})
	f.hasAlerts("Cy")
	for _, root := range []uint64{3, 9} {
		f.expect(http.StatusConflict, "send", request{User: "Bob", Room: room, Root: root, ID: "3", Text: "no"})
	}
}

func TestMentionsIn(t *testing.T) {
	for text, want := range map[string]string{
		"@ada, (@Bob) @bob": "Ada,Bob", "@Ada Lovelace!": "Ada Lovelace", "@Ada Lovelaces": "Ada", "@小明 好": "小明",
		"ada@bob.example https://a.example/@bob @Adam @": "",
	} {
		if got := strings.Join(mentionsIn(text, "Ada", "Ada Lovelace", "Bob", "小明"), ","); got != want {
			t.Errorf("%q mentions %q, want %q", text, got, want)
		}
	}
}

func FuzzMentionsIn(f *testing.F) {
	f.Add("hi @ada.", "Ada")
	f.Fuzz(func(t *testing.T, text, name string) {
		if len(mentionsIn(text, name)) > 0 && !strings.Contains(text, "@") {
			t.Errorf("%q mentions %q", text, name)
		}
		if validName.MatchString(name) && len(mentionsIn(text+" @"+name, name)) != 1 {
			t.Errorf("%q is not found after %q", name, text)
		}
	})
}

func TestMistypedNameOpensNoChat(t *testing.T) {
	f := start(t)
	f.do("enter", request{User: "Bob"})
	room := f.plans()
	before := f.dump()
	for name, advice := range map[string]string{"bob": "Did you mean Bob?", "Bbo": "open the chat once"} {
		for _, action := range []string{"direct", "invite"} {
			if got := f.expect(http.StatusConflict, action, request{User: "Ada", Room: room, Name: name}); !strings.Contains(string(got), advice) {
				t.Errorf("%s %s: %s", action, name, got)
			}
		}
	}
	if after := f.dump(); after != before {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
}

func TestMutesOfTheEarlierReleaseAreKept(t *testing.T) {
	f := start(t)
	room := f.plans()
	record, err := f.ownRecord(t.Context(), "Bob")
	check(t, err)
	record.Body = fmt.Appendf(nil, `{"muted":["room/left",%q]}`, room)
	_, err = f.c.Edit(t.Context(), selfPrefix+f.alias("Bob"), "Bob", record)
	check(t, err)
	f.do("enter", request{User: "Bob"})
	f.hasMuted("Bob", room)
	f.do("mute", request{User: "Bob", Room: room})
	f.do("enter", request{User: "Bob"})
	f.hasMuted("Bob")
}

func TestAssistantWithoutACommandSaysHowToConnectOne(t *testing.T) {
	f := start(t)
	room := f.plans()
	f.do("send", request{User: "Bob", Room: room, Root: 2, ID: "1", Text: "@Assistant hi"})
	f.say("Bob", room, "@assistant hi")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	questions, err := f.c.Read(ctx, room, client.ReadOptions{After: 2})
	check(t, err)
	for _, r := range questions.Records {
		_, err := f.c.Txn(ctx, func(tx *client.Tx) error {
			return assistant{f.rooms, "", slog.New(slog.DiscardHandler)}.react(ctx, tx, client.Change{Kind: client.ChangeAppend, Stream: room, Record: r})
		})
		check(t, err)
	}
	f.sees("Bob", room, "Ada: hi", "Bob: @assistant hi", "assistant: "+notConnected)
	if got := lines(ask[[]message](f, "thread", request{User: "Ada", Room: room, Root: 2})); len(got) != 3 || got[2] != "assistant: "+notConnected {
		t.Errorf("the thread: %q", got)
	}
	f.hasAlerts("Bob", alert{5, 2, false})
}
