package client_test

import (
	"context"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
)

// phones returns a client for each user, with that user's token.
func (r recipeTest) phones(users ...string) (all []*client.Client) {
	signer := chatSigner(r.t, r.c.WithCredential(r.cluster.AdminCredential()).Admin())
	for _, user := range users {
		jwt, err := signIn(signer, user)
		r.ok(err)
		all = append(all, r.c.WithCredential(jwt))
	}
	return all
}

// follow runs FollowInbox with badges until the test ends. The result waits for an update that looks like want.
func (r recipeTest) follow(ctx context.Context, phone *client.Client) (await func(want string)) {
	shown, live := make(chan string, 1000), make(chan struct{}, 100)
	r.run(func(ctx context.Context, _ *client.Client) error {
		o := client.FollowOptions{Badges: true, OnLive: func() { live <- struct{}{} }}
		for u, err := range phone.FollowInbox(ctx, "", &client.FollowState{}, o) {
			if err != nil {
				return err
			}
			shown <- showBadge(u.Conversation)
		}
		return nil
	})
	select {
	case <-live:
	case <-ctx.Done():
	}
	return func(want string) {
		r.t.Helper()
		for got := ""; got != want; {
			select {
			case got = <-shown:
			case <-ctx.Done():
				r.t.Fatalf("the device shows %q, want %q", got, want)
			}
		}
	}
}

func showBadge(v client.Conversation) string {
	return fmt.Sprintf("%d unread, %d mentions, %d replies, muted %t", v.Badge.Count, v.Badge.Mentions, v.Badge.Replies, v.Member.State.Muted)
}

func TestAMentionInAThreadReachesAMemberWhoDoesNotFollowIt(t *testing.T) {
	r, c, ctx := startRecipe(t)
	phones := r.phones("bob", "cy")
	bob, cy := phones[0], phones[1]
	await := r.follow(ctx, cy)
	shows := func(want, totals string) {
		t.Helper()
		await(want)
		page, err := cy.InboxPage(ctx, "", client.InboxOptions{Badges: true})
		r.ok(err)
		r.is("the inbox", showBadge(page.Conversations[0]), want)
		r.is("the totals", fmt.Sprint(page.TotalBadge, page.TotalMentions, page.TotalReplies), totals)
	}
	mention := client.SendOptions{Notify: &client.Notify{Mentioned: []string{"cy", "stranger"}}}
	root, err := c.Send(ctx, recipeRoom, "ada", client.Record{Body: []byte("ask Cy")}, mention)
	r.ok(err)
	reply := client.Record{Body: []byte("yes, Cy"), Labels: []string{client.ThreadLabel(root.Seq)}, Quiet: true}
	inThread, err := bob.Send(ctx, recipeRoom, "", reply, mention)
	r.ok(err)
	shows("1 unread, 2 mentions, 0 replies, muted false", "1 2 0")

	r.ok(cy.MarkRead(ctx, recipeRoom, "", math.MaxUint64, client.MarkReadOptions{}))
	r.ok(bob.Send(ctx, recipeRoom, "", reply, client.SendOptions{Notify: &client.Notify{Followers: []string{"ada", "cy"}}}))
	shows("0 unread, 1 mentions, 1 replies, muted false", "0 1 1")
	r.ok(bob.Recall(ctx, recipeRoom, "", inThread.Seq))
	shows("0 unread, 0 mentions, 1 replies, muted false", "0 0 1")
	r.ok(cy.SetState(ctx, recipeRoom, "", client.StateChange{Muted: new(true), UnreadFrom: &root.Seq}))
	shows("1 unread, 0 mentions, 1 replies, muted true", "0 0 1")
	r.ok(cy.MarkThreadRead(ctx, recipeRoom, "", root.Seq, math.MaxUint64))
	r.ok(cy.MarkRead(ctx, recipeRoom, "", root.Seq, client.MarkReadOptions{}))
	shows("0 unread, 0 mentions, 0 replies, muted true", "0 0 0")
}

func TestNoOtherMemberLearnsOfAState(t *testing.T) {
	r, c, ctx := startRecipe(t)
	phones := r.phones("ada", "bob")
	ada, bob := phones[0], phones[1]
	token := func(phone *client.Client) []byte {
		page, err := phone.InboxPage(ctx, "", client.InboxOptions{Sync: true})
		r.ok(err)
		return page.Token
	}
	watched := client.Stream(recipeRoom).WithMembers().WithCursors()
	watch, err := c.Changes(ctx, watched, client.ChangesOptions{})
	r.ok(err)
	adaSince, bobSince, waited := token(ada), token(bob), make(chan client.InboxPage)
	go func() {
		page, _ := bob.InboxPage(ctx, "", client.InboxOptions{Since: bobSince, Wait: 30 * time.Second})
		waited <- page
	}()
	r.ok(bob.SetState(ctx, recipeRoom, "", client.StateChange{Data: []byte("draft")}))
	if page := <-waited; len(page.Conversations) != 1 || string(page.Conversations[0].Member.State.Data) != "draft" {
		t.Errorf("bob's other device gets %+v", page)
	}

	synced, err := ada.InboxPage(ctx, "", client.InboxOptions{Since: adaSince, Wait: 50 * time.Millisecond})
	r.ok(err)
	r.is("ada's sync", synced.Conversations, "[]")
	watch, err = c.Changes(ctx, watched, client.ChangesOptions{WatchOptions: client.WatchOptions{Token: watch.Token}})
	r.ok(err)
	r.is("a watch's changes", watch.Changes, "[]")
	watch, err = c.Changes(ctx, watched, client.ChangesOptions{WatchOptions: client.WatchOptions{InitialState: true}})
	r.ok(err)
	members, err := ada.MembersPage(ctx, recipeRoom, client.MembersOptions{})
	r.ok(err)
	for _, change := range watch.Changes {
		r.is("a change of the state in an initial state", change.Kind == client.ChangeState, "false")
		members.Members = append(members.Members, change.Member)
	}
	r.is("a state among the members", slices.ContainsFunc(members.Members, func(m client.Member) bool { return m.State.Changed != 0 }), "false")

	errOf := func(_ any, err error) error { return err }
	for i, err := range []error{errOf(ada.MembersPage(ctx, recipeRoom, client.MembersOptions{States: true})),
		errOf(ada.HistoryPage(ctx, recipeRoom, "bob", client.HistoryOptions{})), errOf(ada.InboxPage(ctx, "bob", client.InboxOptions{})),
		errOf(ada.SetState(ctx, recipeRoom, "bob", client.StateChange{Muted: new(true)})), ada.MarkThreadRead(ctx, recipeRoom, "bob", 0, 1),
	} {
		r.is(fmt.Sprint("ada's call ", i), status.Code(err), codes.PermissionDenied.String())
	}
	members, err = c.MembersPage(ctx, recipeRoom, client.MembersOptions{States: true})
	r.ok(err)
	r.is("the back end's view", string(members.Members[1].State.Data), "draft")
}

func TestHistoryJumpsOverHiddenRecords(t *testing.T) {
	r, c, ctx := startRecipe(t)
	r.ok(c.Append(ctx, recipeRoom, make([]client.Record, 999), client.AppendOptions{}))
	hide := []client.SeqRange{{First: 600, Last: math.MaxUint64}, {First: 1, Last: 499}, {First: 502, Last: 598}}
	r.ok(c.SetState(ctx, recipeRoom, "bob", client.StateChange{Hide: hide}))
	for reverse, want := range map[bool]string{false: "[[500 501] [599]]", true: "[[599] [501 500]]"} {
		var pages [][]uint64
		for o := (&client.HistoryOptions{Limit: 2, Reverse: reverse}); o != nil; {
			page, err := c.HistoryPage(ctx, recipeRoom, "bob", *o)
			r.ok(err)
			var seqs []uint64
			for _, record := range page.Records {
				seqs = append(seqs, record.Seq)
			}
			pages, o = append(pages, seqs), page.Next
		}
		r.is("the pages", pages, want)
	}
}

// Together the states are larger than a range's answer, and than the pages that the caller asks for.
func TestAnInboxOfLargeStatesIsComplete(t *testing.T) {
	const rooms = 1100
	r, c, ctx := startRecipe(t)
	var writers errgroup.Group
	writers.SetLimit(16)
	for i := range rooms {
		writers.Go(func() error {
			room := fmt.Sprint("large/", i)
			_, err := c.SetMembers(ctx, room, client.MemberChanges{Set: []client.Member{{User: "dan"}}, Record: &client.Record{}})
			if err == nil {
				_, err = c.SetState(ctx, room, "dan", client.StateChange{Data: make([]byte, 1024)})
			}
			return err
		})
	}
	r.ok(writers.Wait())
	for _, badges := range []bool{false, true} {
		bytes := 0
		for v, err := range c.Inbox(ctx, "dan", client.InboxOptions{Limit: 10_000, MaxBytes: 1 << 20, Badges: badges}) {
			r.ok(err)
			bytes += len(v.Member.State.Data)
		}
		r.is("the KiB of data", bytes>>10, fmt.Sprint(rooms))
	}
}
