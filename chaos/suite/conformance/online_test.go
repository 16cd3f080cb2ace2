package conformance

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// follower is a FollowInbox loop that advances only while the test asks for its updates.
type follower struct {
	t     tenant
	lines chan string // its updates, and "live" after each catch-up
	stop  func()
}

func (t tenant) follow(user string, state *client.FollowState, o client.FollowOptions) *follower {
	ctx, cancel := context.WithCancel(t.Context())
	f := &follower{t: t, lines: make(chan string)}
	report := func(line string) {
		select {
		case f.lines <- line:
		case <-ctx.Done():
		}
	}
	o.OnLive = func() { report("live") }
	go func() {
		defer close(f.lines)
		for u, err := range t.c.FollowInbox(ctx, user, state, o) {
			if err != nil {
				report(err.Error())
			} else if u.Left {
				report(u.Stream + " left")
			} else {
				report(words(u.Stream, when(u.Reset, "reset"), fmt.Sprint("unread=", u.Unread), when(u.Head.FloorSeq > 1, "floor=", u.Head.FloorSeq),
					string(u.Member.Data), when(len(u.Records) > 0, describeAll(u.Records)), describe(u.Annotation),
					when(len(u.AnnotationSets) > 0, "sets ", describeAll(u.AnnotationSets)), when(len(u.Annotations) > 0, describeAll(u.Annotations))))
			}
		}
	}()
	f.stop = func() {
		cancel()
		for range f.lines {
		}
	}
	t.Cleanup(f.stop)
	return f
}

func (f *follower) next() string {
	f.t.Helper()
	select {
	case line := <-f.lines:
		return line
	case <-time.After(patience):
		f.t.Fatal("no update arrives")
		return ""
	}
}

func (f *follower) expect(lines ...string) {
	f.t.Helper()
	for _, want := range lines {
		if got := f.next(); got != want {
			f.t.Fatalf("\n got %.300s\nwant %s", got, want)
		}
	}
}

func following(t tenant) {
	ctx, state := t.Context(), &client.FollowState{}
	t.create("room", "ada", "bob")
	t.create("other", "bob")
	ada := t.follow("ada", state, client.FollowOptions{})
	ada.expect("room reset unread=1 [1 created]", "live")
	phone := t.follow("ada", &client.FollowState{}, client.FollowOptions{FromNow: true})
	phone.expect("room reset unread=1", "live")

	t.send("other", "bob", "", "not for ada")
	sent, err := t.c.Send(ctx, "room", "bob", client.Record{Body: []byte("one")}, client.SendOptions{})
	must(t, err)
	ada.expect("room unread=2 [2 bob: one]")
	phone.expect("room unread=2 [2 bob: one]")
	_, err = t.c.Edit(ctx, "room", "bob", client.Record{Seq: 2, Version: sent.Version, Body: []byte("uno")})
	must(t, err)
	ada.expect("room unread=2 [2 bob: uno (replaced)]")
	_, err = t.c.Recall(ctx, "room", "bob", 2)
	must(t, err)
	ada.expect("room unread=2 [2 bob: (redacted)]")
	t.markRead("room", "ada", 1)
	ada.expect("room unread=1")
	t.send("room", "ada", "", "two")
	ada.expect("room unread=0 [3 ada: two]")
	t.set("room", client.Member{User: "cy"}, client.Member{User: "ada", Data: []byte("owner")})
	ada.expect("room unread=0 owner")
	_, err = t.c.Truncate(ctx, "room", 3)
	must(t, err)
	ada.expect("room unread=0 floor=3 owner")

	t.create("other", "ada") // appends a record
	ada.expect("other reset unread=1 [3 created]")
	_, err = t.c.Recall(ctx, "other", "bob", 2) // from before the join
	must(t, err)
	_, err = t.c.SetMembers(ctx, "other", client.MemberChanges{Remove: []string{"ada"}, Record: &client.Record{Body: []byte("ada is out")}})
	must(t, err)
	ada.expect("other left")
	t.send("other", "bob", "", "after the removal")
	t.send("room", "bob", "", "three")
	ada.expect("room unread=1 floor=3 owner [4 bob: three]")

	ada.stop()
	t.send("room", "bob", "", "while away")
	ada = t.follow("ada", stored(t, state), client.FollowOptions{})
	ada.expect("room unread=2 floor=3 owner [5 bob: while away]", "live")

	// The loop is held up by one update, so it reads of the join only after the removal.
	t.send("room", "bob", "", "holds the loop")
	t.create("brief", "ada", "bob")
	t.send("brief", "bob", "", "inside")
	t.remove("brief", "ada")
	t.send("brief", "bob", "", "outside")
	t.send("brief", "bob", "", "outside")
	ada.expect("room unread=3 floor=3 owner [6 bob: holds the loop]",
		"brief reset unread=0", "brief unread=1 [1 created]", "brief unread=2 [2 bob: inside]", "brief left")

	// A state that is stored with the first page goes on after it, and reads nothing that Recent has left out.
	_, err = t.c.Recall(ctx, "room", "bob", 4)
	must(t, err)
	t.send("room", "bob", "", "newest")
	recent := &client.FollowState{}
	for u, err := range t.c.FollowInbox(ctx, "ada", recent, client.FollowOptions{Recent: 1}) {
		t.expect(outcome(u.Conversation, err)+describeAll(u.Records), "room unread=4[7 bob: newest]")
		break
	}
	t.follow("ada", stored(t, recent), client.FollowOptions{}).expect("live")

	for user, want := range map[string]string{"": "InvalidArgument", "\xff": "InvalidArgument", strings.Repeat("u", 129): "TooLarge"} {
		t.expect(all(t.c.FollowInbox(ctx, user, &client.FollowState{}, client.FollowOptions{})), want)
	}
}

// followingImports checks that a user's own record stays unread if it was imported, as it does in the inbox.
func followingImports(t tenant) {
	t.create("room", "ada", "bob")
	ada := t.follow("ada", &client.FollowState{}, client.FollowOptions{})
	ada.expect("room reset unread=1 [1 created]", "live")
	_, err := t.c.Import(t.Context(), "room", []client.Record{{Sender: "ada", Body: []byte("one")}, {Sender: "ada", Body: []byte("two")}},
		client.AppendOptions{})
	must(t, err)
	ada.expect("room unread=2 [2 ada: one]", "room unread=3 [3 ada: two]")
	t.markRead("room", "ada", 2)
	ada.expect("room unread=1")
	t.send("room", "ada", "", "three")
	ada.expect("room unread=0 [4 ada: three]")
}

// followingSince begins a loop at a token of Inbox.
func followingSince(t tenant) {
	for _, name := range []string{"busy", "gone", "quiet"} {
		t.create(name, "ada", "bob")
		t.send(name, "bob", "", "before")
	}
	page, err := t.c.InboxPage(t.Context(), "ada", client.InboxOptions{Sync: true})
	must(t, err)
	t.send("busy", "bob", "", "after")
	_, err = t.c.Recall(t.Context(), "busy", "bob", 2)
	must(t, err)
	t.remove("gone", "ada")
	t.create("new", "ada")

	state, o := &client.FollowState{}, client.FollowOptions{Since: page.Token}
	ada := t.follow("ada", state, o)
	ada.expect("gone left", "new unread=1 [1 created]", "busy unread=3 [2 bob: (redacted); 3 bob: after]", "live")
	t.send("quiet", "bob", "", "live")
	ada.expect("quiet unread=3 [3 bob: live]")
	ada.stop()
	t.follow("ada", stored(t, state), o).expect("live") // the state prevails

	t.expect(all(t.c.FollowInbox(t.Context(), "bob", &client.FollowState{}, o)), "InvalidArgument")
	o.FromNow = true
	t.expect(all(t.c.FollowInbox(t.Context(), "ada", &client.FollowState{}, o)), "InvalidArgument")
}

// stored returns a state as a device would read it back.
func stored(t tenant, state *client.FollowState) *client.FollowState {
	text, err := json.Marshal(state)
	must(t, err)
	back := &client.FollowState{}
	must(t, json.Unmarshal(text, back))
	return back
}

// followers starts and stops a loop again and again while messages are sent and edited. It must yield each record once and
// in order, and the versions of a record in order.
func followers(t tenant) {
	const messages = 150
	ctx, random := t.Context(), rand.New(rand.NewPCG(3, 4))
	t.create("room", "ada", "bob")
	failed := make(chan error, 1)
	go func() {
		var err error
		for i := 2; err == nil && i <= messages; i++ {
			var sent client.Sent
			if sent, err = t.c.Send(ctx, "room", "bob", client.Record{Body: []byte("sent")}, client.SendOptions{}); err == nil && i%3 == 1 {
				_, err = t.c.Edit(ctx, "room", "bob", client.Record{Seq: sent.Seq, Version: sent.Version, Body: []byte("edited")})
			}
		}
		failed <- err
	}()
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var got []client.Record
	for state := new(client.FollowState); len(got) < messages; state = stored(t, state) {
		for u, err := range t.c.FollowInbox(limited, "ada", state, client.FollowOptions{}) {
			must(t, err)
			for _, r := range u.Records {
				if n := uint64(len(got)); r.Seq == n+1 {
					got = append(got, r)
				} else if r.Seq > n || r.Version <= got[r.Seq-1].Version {
					t.Fatalf("after %d records: %s", n, describe(r))
				} else {
					got[r.Seq-1] = r
				}
			}
			if len(got) == messages || random.IntN(4) == 0 {
				break
			}
		}
	}
	must(t, <-failed)
	t.expect(describeAll(got), t.history("room", "ada", client.HistoryOptions{}))
}

// slowFollower lets a loop fall behind by more than its window, while another one of the same client goes on.
func slowFollower(t tenant) {
	t.create("room", "ada", "bob")
	slow, quick := t.follow("ada", &client.FollowState{}, client.FollowOptions{}), t.follow("bob", &client.FollowState{}, client.FollowOptions{})
	slow.expect("room reset unread=1 [1 created]", "live")
	quick.expect("room reset unread=1 [1 created]", "live")
	body := strings.Repeat("x", 200<<10)
	for seq := 2; seq <= 10; seq++ {
		t.send("room", "bob", "", body)
		quick.expect(fmt.Sprintf("room unread=0 [%d bob: %s]", seq, body))
	}
	var lines []string
	for line := ""; line != "live"; {
		line = strings.ReplaceAll(slow.next(), " bob: "+body, "")
		lines = append(lines, line[strings.LastIndex(line, "=")+1:])
	}
	t.expect(strings.Join(lines, ", "), "2 [2], 3 [3], 4 [4], 5 [5], 6 [6], 7 [7], 10 [8; 9; 10], live")
}
