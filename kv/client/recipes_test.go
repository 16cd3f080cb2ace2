package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const recipeRoom = "chat/group/1"

// recipeTest is a tenant in which ada, bob and cy are members of recipeRoom.
type recipeTest struct {
	t       *testing.T
	cluster *clienttest.Cluster
	c       *client.Client
}

func startRecipe(t *testing.T) (recipeTest, *client.Client, context.Context) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	cluster := clienttest.Start(t, 1)
	r := recipeTest{t, cluster, open(t, cluster, client.Options{})}
	r.ok(enrol(ctx, r.c, recipeRoom, client.Member{User: "ada"}, client.Member{User: "bob"}, client.Member{User: "cy"}))
	return r, r.c, ctx
}

// ok takes the results of a call, of which the last is its error.
func (r recipeTest) ok(results ...any) {
	r.t.Helper()
	if err := results[len(results)-1]; err != nil {
		r.t.Fatal(err)
	}
}

func (r recipeTest) is(what string, got any, want string) {
	r.t.Helper()
	if fmt.Sprint(got) != want {
		r.t.Fatalf("%s: %v, want %s", what, got, want)
	}
}

func (r recipeTest) send(user, body string) client.Record {
	sent, err := r.c.Send(r.t.Context(), recipeRoom, user, client.Record{Body: []byte(body)}, client.SendOptions{})
	r.ok(err)
	return client.Record{Seq: sent.Seq, Version: sent.Version}
}

func (r recipeTest) remove(user string) {
	r.ok(r.c.SetMembers(r.t.Context(), recipeRoom, client.MemberChanges{Remove: []string{user}}))
}

func (r recipeTest) inbox(user string) client.InboxPage {
	page, err := r.c.InboxPage(r.t.Context(), user, client.InboxOptions{})
	r.ok(err)
	return page
}

// run runs a worker until the test ends.
func (r recipeTest) run(worker func(context.Context, *client.Client) error) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := worker(r.t.Context(), r.c); r.t.Context().Err() == nil {
			r.t.Errorf("the worker has ended: %v", err)
		}
	}()
	r.t.Cleanup(func() { <-ended })
}

// awaitKeys waits until n keys with a prefix were written.
func (r recipeTest) awaitKeys(ctx context.Context, prefix string, n int) {
	for batch, err := range r.c.Watch(ctx, client.KeyPrefix([]byte(prefix)), client.WatchOptions{InitialState: true}) {
		r.ok(err)
		if n -= len(batch.Changes); n <= 0 {
			return
		}
	}
}

func (r recipeTest) receive(ctx context.Context, from <-chan string, want ...string) {
	r.t.Helper()
	for _, w := range want {
		select {
		case got := <-from:
			r.is("received", got, w)
		case <-ctx.Done():
			r.t.Fatalf("%q has not arrived", w)
		}
	}
}

func (r recipeTest) keys(start string) (all []string) {
	for item, err := range r.c.Scan(r.t.Context(), client.ScanOptions{Start: []byte(start)}) {
		r.ok(err)
		all = append(all, fmt.Sprintf("%s=%s", item.Key, item.Value))
	}
	return all
}

func TestRecipeTyping(t *testing.T) {
	r, c, ctx := startRecipe(t)
	shown := make(chan string, 10)
	r.run(func(ctx context.Context, c *client.Client) error {
		return watchTyping(ctx, c, func(room, user string, until time.Time) { shown <- fmt.Sprint(room, " ", user, " ", !until.IsZero()) })
	})
	r.is("a stranger is refused", failedWith[*rpcerr.NotMemberError](setTyping(ctx, c, recipeRoom, "eve")), "true")
	r.ok(setTyping(ctx, c, recipeRoom, "ada"))
	r.receive(ctx, shown, recipeRoom+" ada true")
	r.cluster.SetAhead(time.Minute)
	r.is("keys after a minute", r.keys(""), "[]")
}

func TestRecipePresence(t *testing.T) {
	r, c, ctx := startRecipe(t)
	r.ok(errors.Join(setOnline(ctx, c, "ada"), setOnline(ctx, c, "bob")))
	shown := make(chan string, 10)
	r.run(func(ctx context.Context, c *client.Client) error {
		return watchPresence(ctx, c, func(user string, online bool) { shown <- fmt.Sprint(user, " ", online) })
	})
	r.receive(ctx, shown, "ada true", "bob true")
	r.cluster.SetAhead(30 * time.Second)
	r.ok(setOnline(ctx, c, "ada"))
	r.cluster.SetAhead(61 * time.Second)
	r.receive(ctx, shown, "bob false") // without any write
	r.ok(setOnline(ctx, c, "bob"))
	r.receive(ctx, shown, "bob true")
}

func TestRecipePush(t *testing.T) {
	r, c, ctx := startRecipe(t)
	r.ok(c.SetState(ctx, recipeRoom, "bob", client.StateChange{Muted: new(true)}))
	r.ok(c.MarkRead(ctx, recipeRoom, "cy", r.send("ada", "read").Seq, client.MarkReadOptions{}))
	r.ok(c.Recall(ctx, recipeRoom, "ada", r.send("ada", "recalled").Seq))
	r.send("ada", "four")
	r.send("ada", `{"mentions":["bob"]}`)
	pushed := make(chan string, 10_000)
	r.run(func(ctx context.Context, c *client.Client) error {
		return pushMessages(ctx, c, func(user, _ string, seq uint64) error { pushed <- fmt.Sprint(user, " ", seq); return nil })
	})
	r.receive(ctx, pushed, "cy 4", "bob 5", "cy 5")
	r.is("lists of members", len(r.cluster.Calls("Members")), "1")

	// Changes of members may arrive after later messages, but they do arrive.
	r.ok(c.SetState(ctx, recipeRoom, "bob", client.StateChange{Muted: new(false)}))
	r.ok(enrol(ctx, c, recipeRoom, client.Member{User: "bea"}))
	for users := []string{}; !slices.Equal(users, []string{"bea", "bob", "cy"}); {
		r.send("ada", "more")
		for users = nil; !slices.Contains(users, "cy"); {
			select {
			case p := <-pushed:
				users = append(users, strings.Fields(p)[0])
			case <-ctx.Done():
				t.Fatal("the caches are stale")
			}
		}
	}
}

func TestRecipeShowsAMessageOnlyToMembers(t *testing.T) {
	r, c, ctx := startRecipe(t)
	sent := r.send("ada", "photo.jpg")
	m, err := messageAt(ctx, c, recipeRoom, "bob", sent.Seq)
	r.ok(err)
	r.is("a member's message", string(m.Body), "photo.jpg")
	r.remove("bob")
	_, err = messageAt(ctx, c, recipeRoom, "bob", sent.Seq)
	r.is("a former member's error", err, client.ErrNotFound.Error())
}
