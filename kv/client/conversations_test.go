package client_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func createRoom(t *testing.T, c *client.Client, name string) {
	t.Helper()
	m := client.MemberChanges{Set: []client.Member{{User: "ada"}}, Record: &client.Record{}}
	if _, err := c.SetMembers(t.Context(), name, m); err != nil {
		t.Fatal(err)
	}
}

func TestConversationWritesHappenOnceAtTheLeader(t *testing.T) {
	cluster := clienttest.Start(t, 3)
	cluster.Lead(2, false)
	c, ctx := open(t, cluster, client.Options{}), t.Context()
	var calls atomic.Int32
	cluster.After(func(_ context.Context, call clienttest.Call) error {
		if call.RequestID != "" && calls.Add(1)%2 == 1 {
			return status.Error(codes.Unavailable, "the answer is lost")
		}
		return nil
	})
	createRoom(t, c, "room")
	sent, err := c.Send(ctx, "room", "ada", client.Record{Body: []byte("helo")}, client.SendOptions{})
	if err != nil || sent.Seq != 2 || !sent.Duplicate {
		t.Fatalf("%+v, %v", sent, err)
	}
	if _, err := c.Edit(ctx, "room", "ada", client.Record{Seq: 2, Version: sent.Version, Body: []byte("hello")}); err != nil {
		t.Fatal(err)
	}
	for _, method := range []string{"SetMembers", "Send", "Amend"} {
		calls := cluster.Calls(method)
		if last := calls[len(calls)-1]; len(calls) < 2 || last.RequestID != calls[0].RequestID || last.Node != 2 {
			t.Errorf("%s: %+v", method, calls)
		}
	}
}

// A refusal after an unanswered attempt proves nothing, because that attempt may still arrive after the user has joined.
func TestRefusedSendAfterALostAttemptIsAmbiguous(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	c := open(t, cluster, client.Options{})
	var lost atomic.Bool
	cluster.Before(func(_ context.Context, call clienttest.Call) error {
		if call.Method == "Send" && !lost.Swap(true) {
			return status.Error(codes.Unavailable, "lost")
		}
		return nil
	})
	for _, want := range []bool{true, false} {
		_, err := c.Send(t.Context(), "room", "eve", client.Record{}, client.SendOptions{})
		_, ambiguous := errors.AsType[*rpcerr.AmbiguousError](err)
		if _, refused := errors.AsType[*rpcerr.NotMemberError](err); !refused || ambiguous != want {
			t.Error(err)
		}
	}
}

func TestTextThatIsNotUTF8IsRefusedAndNotAmbiguous(t *testing.T) {
	for _, cluster := range []*clienttest.Cluster{clienttest.Start(t, 1), clienttest.StartUnary(t, 1)} {
		c, ctx := open(t, cluster, client.Options{}), t.Context()
		_, sendErr := c.Send(ctx, "room", "\xff", client.Record{}, client.SendOptions{})
		_, inboxErr := c.InboxPage(ctx, "\xff", client.InboxOptions{})
		_, appendErr := c.Append(ctx, "room", []client.Record{{ClientID: "\xff"}}, client.AppendOptions{})
		_, batchErr := c.BatchAppend(ctx, []client.Append{{Stream: "room", Records: []client.Record{{ClientID: "\xff"}}}}, client.BatchAppendOptions{})
		for _, err := range []error{sendErr, inboxErr, appendErr, batchErr} {
			_, ambiguous := errors.AsType[*rpcerr.AmbiguousError](err)
			if _, invalid := errors.AsType[*rpcerr.InvalidArgumentError](err); !invalid || ambiguous {
				t.Error(err)
			}
		}
	}
}

// syncAll returns the updates of one Sync, by stream.
func syncAll(t *testing.T, c *client.Client, state *client.SyncState, o client.SyncOptions) map[string]string {
	t.Helper()
	got := map[string]string{}
	for u, err := range c.Sync(t.Context(), "ada", state, o) {
		if err != nil {
			t.Fatal(err)
		}
		got[u.Stream] += fmt.Sprintf("(left=%t reset=%t records=%d)", u.Left, u.Reset, len(u.Records))
	}
	return got
}

func TestSyncLoadsEverythingAnewAfterARestore(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	c, ctx, state := open(t, cluster, client.Options{}), t.Context(), new(client.SyncState)
	createRoom(t, c, "gone")
	createRoom(t, c, "long")
	if _, err := c.Append(ctx, "long", make([]client.Record, 1200), client.AppendOptions{}); err != nil {
		t.Fatal(err)
	}
	if got := syncAll(t, c, state, client.SyncOptions{Recent: 5})["long"]; got != "(left=false reset=true records=5)" {
		t.Error(got)
	}
	if _, err := c.SetMembers(ctx, "gone", client.MemberChanges{Remove: []string{"ada"}}); err != nil {
		t.Fatal(err)
	}
	cluster.Before(func(_ context.Context, call clienttest.Call) error {
		if r, ok := call.Request.(*vipkvpb.InboxRequest); ok && len(r.Since) > 0 {
			return &rpcerr.GapError{Gap: &vipkvpb.Gap{}}
		}
		return nil
	})
	const want = "map[gone:(left=true reset=false records=0) long:(left=false reset=true records=1000)(left=false reset=false records=201)]"
	if got := fmt.Sprint(syncAll(t, c, state, client.SyncOptions{})); got != want {
		t.Error(got)
	}
}

// A change of the role changes no conversation, so only the inbox's total tells of it.
func TestSyncFollowsTheRole(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	c, state := open(t, cluster, client.Options{}), new(client.SyncState)
	admin := c.WithCredential(cluster.AdminCredential()).Admin()
	jwt, err := signIn(chatSigner(t, admin), "ada")
	if err != nil {
		t.Fatal(err)
	}
	createRoom(t, c, "chat/1")
	createRoom(t, c, "news")
	phone := c.WithCredential(jwt)
	syncAll(t, phone, state, client.SyncOptions{})
	for _, step := range [][2]string{{"", "(left=false reset=true records=1)"}, {"chat/", "(left=true reset=false records=0)"}} {
		role := &vipkvpb.Role{Name: "phone", Allow: []*vipkvpb.Grant{{Action: vipkvpb.Action_ACTION_MEMBER, Prefix: []byte(step[0])}}}
		if err := admin.SetRole(t.Context(), "t", role); err != nil {
			t.Fatal(err)
		}
		if got := syncAll(t, phone, state, client.SyncOptions{})["news"]; got != step[1] {
			t.Errorf("with the prefix %q: %q, want %q", step[0], got, step[1])
		}
	}
}

func TestSyncKeepsAConversationThatMovesDuringThePaging(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	c, state := open(t, cluster, client.Options{}), new(client.SyncState)
	for i := range 1002 {
		createRoom(t, c, fmt.Sprint(i))
	}
	state.Conversations = map[string]client.SyncPosition{"0": {}} // left by an interrupted first sync
	cluster.Before(func(_ context.Context, call clienttest.Call) (err error) {
		if r, ok := call.Request.(*vipkvpb.InboxRequest); ok && len(r.Page) > 0 {
			_, err = c.Append(t.Context(), "0", make([]client.Record, 1), client.AppendOptions{})
		}
		return err
	})
	if got := syncAll(t, c, state, client.SyncOptions{}); len(got) != 1002 || got["0"] != "(left=false reset=true records=2)" {
		t.Error(len(got), got["0"])
	}
}

func TestSyncDropsAnUnreportedConversationWhileAnotherIsLeft(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	c, state := open(t, cluster, client.Options{}), new(client.SyncState)
	syncAll(t, c, state, client.SyncOptions{})
	state.Conversations["unreported"] = client.SyncPosition{}
	createRoom(t, c, "brief")
	cluster.Before(func(_ context.Context, call clienttest.Call) (err error) {
		if _, ok := call.Request.(*vipkvpb.HistoryRequest); ok {
			_, err = c.SetMembers(t.Context(), "brief", client.MemberChanges{Remove: []string{"ada"}})
		}
		return err
	})
	if got := syncAll(t, c, state, client.SyncOptions{}); len(state.Conversations) != 0 {
		t.Errorf("after the updates %v, the device has %v", got, state.Conversations)
	}
}
