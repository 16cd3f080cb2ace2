package compat_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
)

const roomsTenant = "rooms"

// conversations describes the tenant from addMembers.
type conversations struct {
	Credential string
	Seen       []string         // by describeRooms
	Device     client.SyncState // of ada, from before bob's edit
}

// fillRooms makes the conversation room/1, with each kind of member and of sender. ada is left with one unread message.
func fillRooms(t *testing.T, user *client.Client) {
	ctx := t.Context()
	_, err := user.SetMembers(ctx, "room/1", client.MemberChanges{Record: &client.Record{Body: []byte("made")},
		Set: []client.Member{{User: "ada", Data: []byte("owner")}, {User: "bob"}, {User: "erased"}, {User: "former"}}})
	must(t, err)
	for _, sender := range []string{"ada", "erased", "former", "bob"} {
		_, err = user.Send(ctx, "room/1", sender, client.Record{ClientID: "first", Body: []byte("hello")}, client.SendOptions{})
		must(t, err)
	}
	_, err = user.SetMembers(ctx, "room/1", client.MemberChanges{Set: []client.Member{{User: "guest", ReadOnly: true}}, Remove: []string{"former"}})
	must(t, err)
	_, err = user.EraseUser(ctx, "erased", client.EraseOptions{})
	must(t, err)
	_, err = user.MarkRead(ctx, "room/1", "ada", 4, client.MarkReadOptions{})
	must(t, err)
}

// describeRooms returns the members and records of room/1, and the inboxes of its users.
func describeRooms(t *testing.T, user *client.Client) (seen []string) {
	for m, err := range user.Members(t.Context(), "room/1", client.MembersOptions{}) {
		must(t, err)
		seen = append(seen, fmt.Sprintf("member %s: %d %d %t %q %d", m.User, m.FirstSeq, m.ReadSeq, m.ReadOnly, m.Data, m.Version))
	}
	for r, err := range user.Records(t.Context(), "room/1", client.ReadOptions{}) {
		must(t, err)
		seen = append(seen, fmt.Sprintf("record %d: %q %q %q %d", r.Seq, r.Sender, r.ClientID, r.Body, r.Version))
	}
	for _, name := range []string{"ada", "bob", "erased", "former", "guest"} {
		inbox, err := user.InboxPage(t.Context(), name, client.InboxOptions{})
		must(t, err)
		seen = append(seen, fmt.Sprintf("inbox of %s: %d %d", name, inbox.Total, inbox.TotalUnread))
	}
	return seen
}

// syncDevice brings ada's device up to date, and returns the bodies that it got.
func syncDevice(t *testing.T, user *client.Client, device *client.SyncState) (bodies []string) {
	for u, err := range user.Sync(t.Context(), "ada", device, client.SyncOptions{}) {
		must(t, err)
		for _, r := range u.Records {
			bodies = append(bodies, string(r.Body))
		}
	}
	return bodies
}

// addMembers makes a tenant with a conversation, and a device that has missed an edit. other lends its connections.
func addMembers(t *testing.T, admin *client.Admin, other *client.Client) *conversations {
	_, credential, err := admin.CreateTenant(t.Context(), roomsTenant)
	must(t, err)
	c, user := &conversations{Credential: credential}, other.WithCredential(credential)
	fillRooms(t, user)
	syncDevice(t, user, &c.Device)
	last, err := user.Read(t.Context(), "room/1", client.ReadOptions{Reverse: true, Limit: 1})
	must(t, err)
	last.Records[0].Body = []byte("edited")
	_, err = user.Edit(t.Context(), "room/1", "bob", last.Records[0])
	must(t, err)
	c.Seen = describeRooms(t, user)
	return c
}

func checkMembers(t *testing.T, user *client.Client, c *conversations) {
	if got := describeRooms(t, user); !slices.Equal(got, c.Seen) {
		t.Errorf("the conversation is %q, want %q", got, c.Seen)
	}
	if got := syncDevice(t, user, &c.Device); !slices.Equal(got, []string{"edited"}) {
		t.Errorf("the device gets %q from its token", got)
	}
	again, err := user.Send(t.Context(), "room/1", "former", client.Record{ClientID: "first", Body: []byte("hello")}, client.SendOptions{})
	if err != nil || !again.Duplicate || again.Seq != 4 {
		t.Errorf("the retry of a former member is answered %+v, %v", again, err)
	}
	if erased, err := user.EraseUser(t.Context(), "former", client.EraseOptions{}); err != nil || erased.Records != 1 {
		t.Errorf("the erasure of a former member has found %+v, %v", erased, err)
	}
}
