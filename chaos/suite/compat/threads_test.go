package compat_test

import (
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/version"
)

const threadedRoom = "threaded"

// addThreads makes a conversation with a labelled record, and with replies to it: a present, an edited, a recalled and an erased one.
// It also adds the other data of the gate version.Threads.
func addThreads(t *testing.T, user *client.Client) {
	ctx := t.Context()
	_, err := user.SetMembers(ctx, threadedRoom, client.MemberChanges{Record: &client.Record{},
		Set: []client.Member{{User: "asker"}, {User: "helper"}, {User: "vanished"}}})
	must(t, err)
	_, err = user.Send(ctx, threadedRoom, "asker", client.Record{Labels: []string{"question"}}, client.SendOptions{})
	must(t, err)
	var sent client.Sent
	for _, sender := range []string{"helper", "vanished", "helper", "asker"} {
		reply := client.Record{Body: []byte("reply"), Quiet: true, Labels: []string{"answer", client.ThreadLabel(2)}}
		sent, err = user.Send(ctx, threadedRoom, sender, reply, client.SendOptions{})
		must(t, err)
	}
	_, err = user.Edit(ctx, threadedRoom, "asker", client.Record{Seq: sent.Seq, Version: sent.Version, Body: []byte("thanks")})
	must(t, err)
	_, err = user.Recall(ctx, threadedRoom, "helper", 5)
	must(t, err)
	_, err = user.EraseUser(ctx, "vanished", client.EraseOptions{})
	must(t, err)
	addStates(t, user)
}

// checkThreads reads the conversation of addThreads.
func checkThreads(t *testing.T, user *client.Client) {
	page, err := user.HistoryPage(t.Context(), threadedRoom, "asker", client.HistoryOptions{After: 1, Replies: true})
	must(t, err)
	var got string
	for _, r := range page.Records {
		got += fmt.Sprintf("%q %v %t %d; ", r.Body, r.Labels, r.Quiet, page.Thread(r.Seq).Replies)
	}
	const want = `"" [question] false 2; "reply" [answer thread:2] true 0; "" [thread:2] true 0; "" [thread:2] true 0; ` +
		`"thanks" [answer thread:2] true 0; `
	if got != want {
		t.Errorf("the records are %s, want %s", got, want)
	}
	checkStates(t, user)
}

// checkCopiedThreads is checkThreads for a tenant that was made from a sample's backup or export.
func checkCopiedThreads(t *testing.T, c *cluster, admin *client.Admin, tenant string) {
	if c.Format >= version.Threads {
		made, err := admin.CreateCredential(t.Context(), client.Owner{Tenant: tenant}, "")
		must(t, err)
		checkThreads(t, c.client.WithCredential(made.Credential))
	}
}
