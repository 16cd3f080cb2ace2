package bubble_test

import (
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
)

// BenchmarkMentions reads an inbox with 300 mentions, and the same messages without them. After a recall, the node must check
// each mention against its record.
func BenchmarkMentions(b *testing.B) {
	for _, place := range []string{"room", "thread", "room-with-recall"} {
		for _, mentions := range []int{0, benchRooms * benchMessages} {
			b.Run(fmt.Sprint(place, "/mentions=", mentions), func(b *testing.B) {
				r, o := client.Record{Body: make([]byte, 100)}, client.SendOptions{}
				if place == "thread" {
					r.Labels, r.Quiet = []string{client.ThreadLabel(1)}, true
				}
				if mentions > 0 {
					o.Notify = &client.Notify{Mentioned: []string{"bob"}}
				}
				page := benchInbox(b, client.InboxOptions{Badges: true}, func(c *client.Client, room string) (err error) {
					for i := 0; i < benchMessages && err == nil; i++ {
						_, err = c.Send(b.Context(), room, "ada", r, o)
					}
					if err != nil || place != "room-with-recall" {
						return err
					}
					sent, err := c.Send(b.Context(), room, "ada", r, o)
					if err == nil {
						_, err = c.Recall(b.Context(), room, "ada", sent.Seq)
					}
					return err
				})
				if page.TotalMentions != mentions {
					b.Fatalf("the inbox counts %d mentions", page.TotalMentions)
				}
			})
		}
	}
}
