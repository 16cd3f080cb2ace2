package bubble_test

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func failure[T any](_ T, err error) error { return err }

// yields fails unless an iteration has want elements.
func yields[T any](want int, all iter.Seq2[T, error]) error {
	got := 0
	for _, err := range all {
		if got++; err != nil {
			return err
		}
	}
	if got != want {
		return fmt.Errorf("got %d elements, want %d", got, want)
	}
	return nil
}

func chatName(i int) string { return fmt.Sprintf("chat/%04d", i) }

func joinChat(ctx context.Context, cl *client.Client, name string) error {
	return failure(cl.SetMembers(ctx, name, client.MemberChanges{Set: []client.Member{{User: "ada"}, {User: "bob"}}, Record: &client.Record{}}))
}

// A waiting sync answers from the node's copy of the inbox. Right after any write, that must equal what the ranges have, even
// if the node's feed has not got the write yet.
func TestAWaitingSyncEqualsAPlainOne(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: it splits and merges ranges")
	}
	inBubble(t, func(t *testing.T) {
		const chats = 80
		w, acme, _ := quiet(t, 3)
		defer func() { must(t, w.Close()) }()
		ctx, r := t.Context(), rand.New(rand.NewPCG(1, 1))
		for i := range chats {
			must(t, joinChat(ctx, acme, chatName(i)))
		}
		for a := range 9 {
			w.Net.Delay(w.Addr(1+a/3), w.Addr(1+a%3), time.Duration(a)*3*time.Millisecond)
		}
		last, err := acme.InboxPage(ctx, "ada", client.InboxOptions{Sync: true})
		must(t, err)
		for step := range 90 {
			if step == 30 {
				w.splitAndMergeRooms([]*busyRoom{{name: chatName(5)}, {name: chatName(40)}, {name: chatName(60)}})
			}
			name := chatName(r.IntN(chats))
			switch r.IntN(7) {
			case 0:
				err = failure(acme.SetMembers(ctx, name, client.MemberChanges{Remove: []string{"ada"}}))
			case 1:
				err = joinChat(ctx, acme, chatName(r.IntN(2*chats)))
			case 2:
				err = failure(acme.SetMembers(ctx, name, client.MemberChanges{Set: []client.Member{{User: fmt.Sprint("guest", step)}}}))
			case 3:
				err = failure(acme.MarkRead(ctx, name, "bob", 99, client.MarkReadOptions{}))
			case 4:
				newest, listErr := acme.InboxPage(ctx, "ada", client.InboxOptions{Limit: 1})
				must(t, listErr)
				err = failure(acme.MarkRead(ctx, newest.Conversations[0].Stream, "ada", 99, client.MarkReadOptions{}))
			case 5:
				err = failure(acme.Redact(ctx, name, 1))
			default:
				err = failure(acme.Send(ctx, name, "bob", client.Record{}, client.SendOptions{}))
			}
			must(t, err)
			got, err := acme.InboxPage(ctx, "ada", client.InboxOptions{Since: last.Token, Wait: time.Millisecond})
			must(t, err)
			want, err := acme.InboxPage(ctx, "ada", client.InboxOptions{Since: last.Token})
			must(t, err)
			if want.Token, want.At, last = got.Token, got.At, got; !reflect.DeepEqual(got, want) {
				t.Fatalf("step %d:\n got %+v\nwant %+v", step, got, want)
			}
		}
	})
}

// A node cannot tell whether a token from within a lease precedes the lease's edit, so it must not hold that back for long.
func TestAWaitingSyncEndsWithALease(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, acme, _ := quiet(t, 1)
		defer func() { must(t, w.Close()) }()
		ctx := t.Context()
		for range 25 { // a short stream is not split
			must(t, failure(acme.Append(ctx, "long", make([]client.Record, 100), client.AppendOptions{})))
		}
		must(t, joinChat(ctx, acme, "long"))
		admin, err := w.Admin(ctx)
		must(t, err)
		tenant, err := admin.GetTenant(ctx, "acme")
		must(t, err)
		must(t, failure(admin.SplitRange(ctx, keys.StreamRecord(proto.TenantID(tenant.Id), []byte("long"), 1500))))
		w.sleep(5 * time.Second)
		must(t, failure(acme.Redact(ctx, "long", 1)))
		first, err := acme.InboxPage(ctx, "ada", client.InboxOptions{Sync: true})
		must(t, err)
		began := time.Now()
		page, err := acme.InboxPage(ctx, "ada", client.InboxOptions{Since: first.Token, Wait: 30 * time.Second})
		if must(t, err); len(page.Conversations) != 1 || time.Since(began) > 10*time.Second {
			t.Errorf("after %v: %+v", time.Since(began), page.Conversations)
		}
	})
}

// Later pages take their order from the node's memory, but not their conversations.
func TestLaterPagesOfAnInboxAreCurrent(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const chats = 70
		w, acme, _ := quiet(t, 1)
		defer func() { must(t, w.Close()) }()
		ctx, unread := t.Context(), map[string]uint64{}
		empty, err := acme.InboxPage(ctx, "ada", client.InboxOptions{Sync: true})
		must(t, err)
		for i := range chats {
			must(t, joinChat(ctx, acme, chatName(i)))
		}
		page := client.InboxPage{Next: &client.InboxOptions{Limit: 2, Sync: true}}
		for n := 0; page.Next != nil; n++ {
			if n == 3 { // empties a whole page
				must(t, failure(acme.SetMembers(ctx, chatName(10), client.MemberChanges{Remove: []string{"ada"}})))
				must(t, failure(acme.Send(ctx, chatName(11), "bob", client.Record{}, client.SendOptions{})))
				must(t, failure(acme.MarkRead(ctx, chatName(12), "ada", 1, client.MarkReadOptions{})))
			}
			if page, err = acme.InboxPage(ctx, "ada", *page.Next); err != nil || len(page.Conversations) != 2 {
				t.Fatalf("page %d: %+v, %v", n, page, err)
			}
			for _, c := range page.Conversations {
				unread[c.Stream] += c.Unread
			}
		}
		if len(unread) != chats-2 || unread[chatName(10)]+unread[chatName(11)]+unread[chatName(12)] != 0 {
			t.Errorf("the pages have %v", unread)
		}
		must(t, yields(3, acme.Inbox(ctx, "ada", client.InboxOptions{Since: page.Token})))
		must(t, yields(chats, acme.Inbox(ctx, "ada", client.InboxOptions{Since: empty.Token, Limit: 3, LastRecords: true})))
	})
}

// Three devices are away, waiting and following while a role hides one conversation and reveals another.
func TestARoleThatSwapsConversationsReachesDevices(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, acme, _ := quiet(t, 3)
		defer func() { must(t, w.Close()) }()
		ctx := t.Context()
		admin, err := w.Admin(ctx)
		must(t, err)
		allow := func(prefix string) {
			must(t, admin.SetRole(ctx, "acme", &vipkvpb.Role{Name: "app", Allow: []*vipkvpb.Grant{
				{Prefix: []byte(prefix), Action: vipkvpb.Action_ACTION_READ}, {Prefix: []byte(prefix), Action: vipkvpb.Action_ACTION_WATCH}}}))
		}
		must(t, joinChat(ctx, acme, "a"))
		must(t, joinChat(ctx, acme, "b"))
		allow("a")
		made, err := admin.CreateLimitedCredential(ctx, client.Owner{Tenant: "acme"}, "", client.CredentialLimits{Role: "app"})
		must(t, err)
		app := acme.WithCredential(made.Credential)
		var away, waiting, following client.FollowState
		must(t, yields(1, app.Sync(ctx, "ada", &away.SyncState, client.SyncOptions{})))
		online, cancel := context.WithTimeout(ctx, 15*time.Second)
		defer cancel()
		var loops sync.WaitGroup
		loops.Go(func() {
			for online.Err() == nil {
				for range app.Sync(online, "ada", &waiting.SyncState, client.SyncOptions{Wait: 30 * time.Second}) {
				}
				time.Sleep(10 * time.Millisecond)
			}
		})
		loops.Go(func() {
			for range app.FollowInbox(online, "ada", &following, client.FollowOptions{}) {
			}
		})
		time.Sleep(time.Second)
		allow("b")
		loops.Wait()
		for _, err := range app.Sync(ctx, "ada", &away.SyncState, client.SyncOptions{}) {
			must(t, err)
		}
		for name, d := range map[string]client.FollowState{"away": away, "waiting": waiting, "following": following} {
			if got := slices.Sorted(maps.Keys(d.Conversations)); !slices.Equal(got, []string{"b"}) {
				t.Errorf("the device that was %s has %q", name, got)
			}
		}
	})
}

func TestASyncOfManyConversationsTakesFewRoundTrips(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: it makes 2,000 conversations")
	}
	inBubble(t, func(t *testing.T) {
		const chats, roundTrip = 2000, 100 * time.Millisecond
		w, _, _ := quiet(t, 1)
		defer func() { must(t, w.Close()) }()
		cl := w.loadChats(chats)
		w.Net.Delay(w.ClientAddr(), w.Addr(1), roundTrip/2)
		w.Net.Delay(w.Addr(1), w.ClientAddr(), roundTrip/2)
		began := time.Now()
		must(t, yields(chats, cl.Sync(t.Context(), "ada", &client.SyncState{}, client.SyncOptions{})))
		trips := time.Since(began) / roundTrip
		if t.Logf("%d round trips", trips); trips < 2 || trips > 100 {
			t.Error("want at most 100")
		}
	})
}

// loadChats imports a tenant in which ada has n conversations.
func (w *world) loadChats(n int) *client.Client {
	ctx := w.t.Context()
	admin, err := w.Admin(ctx)
	must(w.t, err)
	tenant, err := admin.BeginRestore(ctx, &vipkvpb.BeginRestoreRequest{Name: "chats", Origin: &vipkvpb.TenantOrigin{Kind: "import", Input: "test"}})
	must(w.t, err)
	var streams []*vipkvpb.LoadedStream
	for i := range n {
		streams = append(streams, &vipkvpb.LoadedStream{Name: []byte(chatName(i)), Head: &vipkvpb.HeadResponse{FloorSeq: 1, LastSeq: 1},
			Members: []*vipkvpb.Member{{User: "ada", FirstSeq: 1}}, Records: []*vipkvpb.Record{{Seq: 1}}})
	}
	for part := range slices.Chunk(streams, 250) {
		must(w.t, failure(admin.Load(ctx, &vipkvpb.LoadRequest{TenantId: tenant.Id, Streams: part})))
	}
	must(w.t, failure(admin.FinishRestore(ctx, tenant)))
	made, err := admin.CreateLimitedCredential(ctx, client.Owner{Tenant: "chats"}, "", client.CredentialLimits{})
	must(w.t, err)
	cl, err := w.Open(made.Credential)
	must(w.t, err)
	return cl
}
