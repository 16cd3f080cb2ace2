package bubble_test

import (
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
)

// The inbox of the benchmarks has benchRooms conversations, each with benchMessages unread messages.
const benchRooms, benchMessages = 50, 6

// benchInbox fills bob's inbox with send, and measures its first page.
func benchInbox(b *testing.B, o client.InboxOptions, send func(c *client.Client, room string) error) client.InboxPage {
	c := benchTenant(b)
	for i := range benchRooms {
		room, members := fmt.Sprint("chat/", i), []client.Member{{User: "ada"}, {User: "bob"}}
		_, err := c.SetMembers(b.Context(), room, client.MemberChanges{Set: members, Record: &client.Record{}})
		if err == nil {
			err = send(c, room)
		}
		if err != nil {
			b.Fatal(err)
		}
	}
	var page client.InboxPage
	benchCPU(b, func() {
		var err error
		if page, err = c.InboxPage(b.Context(), "bob", o); err != nil || len(page.Conversations) != benchRooms {
			b.Fatal(page.Total, err)
		}
	})
	return page
}

// BenchmarkInbox reads an inbox without private states.
func BenchmarkInbox(b *testing.B) {
	for _, badges := range []bool{false, true} {
		b.Run(fmt.Sprint("badges=", badges), func(b *testing.B) {
			benchInbox(b, client.InboxOptions{Badges: badges}, func(c *client.Client, room string) (err error) {
				for i := 0; i < benchMessages && err == nil; i++ {
					_, err = c.Send(b.Context(), room, "ada", client.Record{Body: make([]byte, 100)}, client.SendOptions{})
				}
				return err
			})
		})
	}
}
