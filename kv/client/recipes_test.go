package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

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

func TestRecipePrivateSettings(t *testing.T) {
	r, c, ctx := startRecipe(t)
	jwt, err := signIn(chatSigner(t, c.WithCredential(r.cluster.AdminCredential()).Admin()), "bob")
	r.ok(errors.Join(err, createPreferences(ctx, c, "bob"), createPreferences(ctx, c, "ada")))
	bob, away := c.WithCredential(jwt), device{messages: map[string]map[uint64]client.Record{}}
	r.ok(away.sync(ctx, bob))
	var g errgroup.Group
	for i := range 5 {
		g.Go(func() error { return setMuted(ctx, bob, "bob", fmt.Sprint("room", i), true) })
	}
	r.ok(errors.Join(g.Wait(), away.sync(ctx, bob), createPreferences(ctx, c, "bob")))
	r.is("mutes on another device", strings.Count(string(away.messages["chat/me/bob"][2].Body), "true"), "5")
	p, _, err := loadPreferences(ctx, bob, "bob")
	r.ok(err)
	r.is("mutes after a repeated sign-up", len(p), "5")
	r.is("unread", r.inbox("bob").TotalUnread, "0")
	_, err = bob.HistoryPage(ctx, "chat/me/ada", "", client.HistoryOptions{})
	r.is("ada's settings are refused", failedWith[*rpcerr.NotMemberError](err), "true")
}

func TestRecipeMentions(t *testing.T) {
	r, c, ctx := startRecipe(t)
	r.run(indexMentions)
	r.send("ada", `{"mentions":["`+strings.Repeat("x", 20_000)+`",5]}`)
	var sent []client.Record
	for _, user := range []string{"ada", "ada", "ada", "cy", "ada"} {
		sent = append(sent, r.send(user, `{"mentions":["bob","bob"]}`))
	}
	r.awaitKeys(ctx, "mention/bob/", 5)
	count := func() int {
		found, err := unreadMentions(ctx, c, r.inbox("bob").Conversations[0])
		r.ok(err)
		return len(found)
	}
	r.is("mentions", count(), "5")
	r.ok(c.MarkRead(ctx, recipeRoom, "bob", sent[0].Seq, client.MarkReadOptions{}))
	r.ok(c.Recall(ctx, recipeRoom, "ada", sent[1].Seq))
	r.ok(c.Edit(ctx, recipeRoom, "ada", sent[2]))
	r.ok(c.EraseUser(ctx, "cy", client.EraseOptions{}))
	r.is("after one is read, recalled, edited and erased", count(), "1")
}

func TestRecipeThreads(t *testing.T) {
	r, c, ctx := startRecipe(t)
	r.run(pruneThreads)
	r.awaitKeys(ctx, "cursors/threads", 1)
	root := r.send("ada", "root").Seq
	var g errgroup.Group
	for _, user := range []string{"ada", "bob", "ada", "bob"} {
		g.Go(func() error {
			return replyInThread(ctx, c, recipeRoom, user, root, client.Record{Body: []byte("reply")})
		})
	}
	r.ok(g.Wait())
	m, err := messageAt(ctx, c, recipeRoom, "cy", root)
	r.ok(err)
	r.is("the root's annotation", string(m.Annotations[0].Value), `{"replies":4}`)
	r.is("unread without following", r.inbox("cy").TotalUnread, "1")
	r.is("a follower's conversations", r.inbox("bob").Total, "2")
	r.remove("bob")
	r.is("a stranger's reply", replyInThread(ctx, c, recipeRoom, "bob", root, client.Record{}), client.ErrNotFound.Error())
	for _, err := range c.Watch(ctx, client.StreamPrefix("chat/").WithMembers(), client.WatchOptions{}) {
		if r.ok(err); r.inbox("bob").Total == 0 {
			break
		}
	}
	r.is("the other follower's conversations", r.inbox("ada").Total, "2")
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
	r.ok(errors.Join(createPreferences(ctx, c, "bob"), setMuted(ctx, c, "bob", recipeRoom, true)))
	r.ok(c.MarkRead(ctx, recipeRoom, "cy", r.send("ada", "read").Seq, client.MarkReadOptions{}))
	r.ok(c.Recall(ctx, recipeRoom, "ada", r.send("ada", "recalled").Seq))
	r.send("ada", "four")
	r.send("ada", "five")
	pushed := make(chan string, 10_000)
	r.run(func(ctx context.Context, c *client.Client) error {
		return pushMessages(ctx, c, func(user, _ string, seq uint64) error { pushed <- fmt.Sprint(user, " ", seq); return nil })
	})
	r.receive(ctx, pushed, "cy 4", "cy 5")
	r.is("lists of members", len(r.cluster.Calls("Members")), "1")

	// Changes of members and settings may arrive after later messages, but they do arrive.
	r.ok(errors.Join(setMuted(ctx, c, "bob", recipeRoom, false), enrol(ctx, c, recipeRoom, client.Member{User: "bea"})))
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
