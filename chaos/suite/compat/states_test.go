package compat_test

import (
	"fmt"
	"math"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
)

const privateRoom = "private"

// addStates makes a conversation in which a member has each part of a private state, and another has left with one.
func addStates(t *testing.T, user *client.Client) {
	ctx := t.Context()
	_, err := user.SetMembers(ctx, privateRoom, client.MemberChanges{Record: &client.Record{},
		Set: []client.Member{{User: "writer"}, {User: "reader"}, {User: "leaver"}}})
	must(t, err)
	reply, both := client.Record{Quiet: true, Labels: []string{client.ThreadLabel(1)}}, []string{"reader", "leaver"}
	for _, n := range []client.Notify{{Mentioned: both}, {Followers: both}, {Mentioned: both}} {
		_, err = user.Send(ctx, privateRoom, "writer", reply, client.SendOptions{Notify: &n})
		must(t, err)
	}
	_, err = user.Recall(ctx, privateRoom, "writer", 4)
	must(t, err)
	_, err = user.MarkRead(ctx, privateRoom, "reader", math.MaxUint64, client.MarkReadOptions{})
	must(t, err)
	_, err = user.SetState(ctx, privateRoom, "reader", client.StateChange{Muted: new(true), UnreadFrom: new(uint64(2)), Data: []byte("draft"),
		Hide: []client.SeqRange{{First: 1, Last: 1}}})
	must(t, err)
	_, err = user.SetMembers(ctx, privateRoom, client.MemberChanges{Remove: []string{"leaver"}})
	must(t, err)
}

// checkStates reads the state of addStates.
func checkStates(t *testing.T, user *client.Client) {
	page, err := user.HistoryPage(t.Context(), privateRoom, "reader", client.HistoryOptions{Badge: true})
	must(t, err)
	s, b := page.Member.State, page.Badge
	got := fmt.Sprintf("%t %d %v %s %v; %d records; badge %d %d %d", s.Muted, s.UnreadFrom, s.Hidden, s.Data, s.Notices, len(page.Records),
		b.Count, b.Mentions, b.Replies)
	if want := "true 2 [{1 1}] draft [{2 1 true} {3 1 false}]; 3 records; badge 0 1 1"; got != want {
		t.Errorf("the state is %s, want %s", got, want)
	}
}
