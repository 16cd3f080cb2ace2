package main

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/client"
)

// update waits for an update that matches.
func (p page) update(matches func(update) bool) {
	p.t.Helper()
	p.until(func(e event) bool { return slices.ContainsFunc(e.Updates, matches) })
}

func annotatedWith(line string) func(update) bool {
	return func(u update) bool { return slices.Contains(annotationLines(u.Annotations), line) }
}

func titled(title string) func(update) bool { return func(u update) bool { return u.Title == title } }

// plans returns a private room of Ada and Bob, in which message 2 is Ada's.
func (f *fixture) plans() string {
	room := ask[string](f, "create-private", request{User: "Ada", Name: "plans", ID: "1"})
	f.do("invite", request{User: "Ada", Room: room, Name: "Bob"})
	f.say("Ada", room, "hi")
	return room
}

func TestReactionsTitlesAndNoticesArriveUncounted(t *testing.T) {
	f := start(t)
	room, direct := f.plans(), ask[string](f, "direct", request{User: "Ada", Name: "Bob"})
	ada := f.anotherServer().open(request{User: "Ada"})
	ada.update(titled("plans"))
	for _, text := range []string{"👍", "👍", "🎉"} {
		f.do("react", request{User: "Bob", Room: room, Seq: 2, Text: text, On: true})
	}
	ada.update(annotatedWith("Bob [👍 🎉]"))
	f.do("react", request{User: "Bob", Room: room, Seq: 2, Text: "👍"})
	ada.update(annotatedWith("Bob [🎉]"))
	for range 2 {
		f.do("rename", request{User: "Bob", Room: room, Name: "计划"})
	}
	ada.update(func(u update) bool { return u.Title == "计划" && annotatedWith("Bob renamed the room.")(u) })
	f.open(request{User: "Ada"}).update(annotatedWith("Bob [🎉]"))
	f.do("invite", request{User: "Ada", Room: room, Name: "Cy"})
	f.open(request{User: "Cy"}).update(titled("计划"))
	f.expect(http.StatusConflict, "react", request{User: "Cy", Room: room, Seq: 2, Text: "👍", On: true})
	f.expect(http.StatusConflict, "react", request{User: "Bob", Room: room, Seq: 3, Text: "👍", On: true})
	f.expect(http.StatusConflict, "rename", request{User: "Bob", Room: direct, Name: "x"})
	f.sees("Bob", room, "Ada: hi", "Bob renamed the room.", "Ada invited Cy.", "Bob [🎉]")
	f.hasUnread("Ada", map[string]uint64{room: 0, direct: 0})
	f.hasUnread("Bob", map[string]uint64{room: 1, direct: 0})
}

func TestAMessageKeepsItsNewestNotices(t *testing.T) {
	f := start(t)
	room := f.plans()
	for i := range noticesMax + 20 {
		check(t, f.announce(t.Context(), room, fmt.Sprint(f.alias("Ada"), " invited ", f.alias("Bob"), ".", i)))
	}
	got := lines(ask[[]message](f, "history", request{User: "Bob", Room: room}))
	if len(got) != 1+noticesMax || got[1] != "Ada invited Bob.20" {
		t.Errorf("%q", got)
	}
}

func TestConcurrentMutesReachAllPagesOfTheirUser(t *testing.T) {
	f := start(t)
	room := f.plans()
	f.do("enter", request{User: "Bob"})
	bob := f.open(request{User: "Bob"})
	bob.until(isSync)
	var g errgroup.Group
	for _, name := range []string{room, general} {
		g.Go(func() error { return f.mute(t.Context(), "Bob", name, true) })
	}
	check(t, g.Wait())
	for muted := map[string]bool{}; !muted[room] || !muted[general]; {
		for _, u := range bob.until(isSync).Updates {
			muted[u.Room] = u.Muted
		}
	}
	f.do("mute", request{User: "Bob", Room: room})
	f.hasMuted("Bob", general)
	f.hasMuted("Ada")
}

func TestTypingReachesTheOtherMembers(t *testing.T) {
	f := start(t)
	room := f.plans()
	bob := f.open(request{User: "Bob", Room: room})
	f.do("typing", request{User: "Bob", Room: room})
	f.do("typing", request{User: "Ada", Room: room})
	if e := bob.until(func(e event) bool { return e.Typing != "" }); e.Typing != "Ada" {
		t.Errorf("%q is typing", e.Typing)
	}
}

// dump returns all that the tenant stores.
func (f *fixture) dump() string {
	var all strings.Builder
	ctx := f.t.Context()
	for item, err := range f.c.Scan(ctx, client.ScanOptions{}) {
		check(f.t, err)
		fmt.Fprintf(&all, "%s %s\n", item.Key, item.Value)
	}
	for stream, err := range f.c.Streams(ctx, "") {
		check(f.t, err)
		page, err := f.c.Read(ctx, stream.Name, client.ReadOptions{Annotations: true})
		check(f.t, err)
		members, err := f.members(ctx, "", stream.Name)
		check(f.t, err)
		fmt.Fprintf(&all, "%s %s %v\n", stream.Name, page.Annotation.Value, members)
		for _, r := range page.Records {
			fmt.Fprintf(&all, "%s %s %s %v\n", r.Sender, r.ClientID, r.Body, annotationsOf(r.Annotations))
		}
	}
	return all.String()
}

func TestNoNameStaysAfterAnErasure(t *testing.T) {
	f := start(t)
	room, direct := f.plans(), ask[string](f, "direct", request{User: "Bob", Name: "Ada"})
	f.say("Ada", direct, "before")
	for _, action := range []string{"enter", "create", "create-private", "send", "react", "rename", "invite", "mute", "typing", "leave"} {
		f.do(action, request{User: "Bob", Room: room, Name: "Cy", ID: "2", Seq: 2, Text: "👍", On: true})
	}
	f.open(request{User: "Ada"}).update(titled("Bob"))
	before := f.dump()
	_, err := f.c.EraseUser(t.Context(), "Bob", client.EraseOptions{})
	check(t, err)
	if after := f.dump(); !strings.Contains(before, "Bob") || strings.Contains(after, "Bob") {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
	f.sees("Ada", direct, "Deleted user started the conversation.", "Ada: before")
	f.open(request{User: "Ada"}).update(titled(erasedName))

	f.say("Bob", ask[string](f, "direct", request{User: "Bob", Name: "Ada"}), "back")
	f.sees("Bob", direct, "Bob: back")
}

func TestRoomsWithNamesInTheirStreamsStillWork(t *testing.T) {
	f := start(t)
	const private, direct = "private/plans/1", "direct/Ada/Bob"
	for _, room := range []string{private, direct} {
		check(t, f.create(t.Context(), room, "Ada began.", "Ada", "Bob"))
	}
	f.say("Bob", ask[string](f, "direct", request{User: "Bob", Name: "Ada"}), "hi")
	f.sees("Ada", direct, "Ada began.", "Bob: hi")
	f.do("rename", request{User: "Ada", Room: private, Name: "secret"})
	f.open(request{User: "Bob"}).update(titled("secret"))
}
