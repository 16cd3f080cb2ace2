package compat_test

import (
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
)

// tickets is enough conversations for their user's list to have a stored count.
const tickets = 40

func ticket(n int) string { return fmt.Sprint("ticket/", n) }

// addTickets gives the user agent many conversations. The agent leaves the first, whose cursor then has a tombstone.
func addTickets(t *testing.T, user *client.Client) {
	for n := range tickets {
		_, err := user.SetMembers(t.Context(), ticket(n), client.MemberChanges{Set: []client.Member{{User: "agent"}}, Record: &client.Record{}})
		must(t, err)
	}
	_, err := user.MarkRead(t.Context(), ticket(0), "agent", 1, client.MarkReadOptions{})
	must(t, err)
	_, err = user.SetMembers(t.Context(), ticket(0), client.MemberChanges{Remove: []string{"agent"}})
	must(t, err)
}

// checkTickets lets the agent join again, which reads the count, and must not revive the cursor.
func checkTickets(t *testing.T, user *client.Client) {
	_, err := user.SetMembersIf(t.Context(), ticket(0), client.MemberChanges{Set: []client.Member{{User: "agent", FirstSeq: 1}}},
		client.MemberCondition{User: "agent"})
	must(t, err)
	if inbox, err := user.InboxPage(t.Context(), "agent", client.InboxOptions{}); err != nil || inbox.Total != tickets || inbox.TotalUnread != tickets {
		t.Errorf("the agent has %d conversations with %d unread: %v", inbox.Total, inbox.TotalUnread, err)
	}
}
