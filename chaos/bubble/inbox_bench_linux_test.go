package bubble_test

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
)

// The inbox of the benchmarks has benchRooms conversations, each with benchMessages unread messages.
const benchRooms, benchMessages = 50, 6

// benchInbox fills bob's inbox with send, and measures its first page. The CPU time is that of the client and the node together.
func benchInbox(b *testing.B, o client.InboxOptions, send func(c *client.Client, room string) error) client.InboxPage {
	cluster, err := bubble.New(b.Context(), 1, bubble.Options{Dir: b.TempDir(), UntrackedDisks: true}) // in real time
	if err != nil {
		b.Fatal(err)
	}
	defer cluster.Close()
	c, err := cluster.Tenant(b.Context(), "acme")
	if err != nil {
		b.Fatal(err)
	}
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
	cpuNanos := func() int64 {
		var used syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
			b.Fatal(err)
		}
		return used.Utime.Nano() + used.Stime.Nano()
	}
	b.ReportAllocs()
	var page client.InboxPage
	before := cpuNanos()
	for b.Loop() {
		if page, err = c.InboxPage(b.Context(), "bob", o); err != nil || len(page.Conversations) != benchRooms {
			b.Fatal(page.Total, err)
		}
	}
	b.ReportMetric(float64(cpuNanos()-before)/float64(b.N), "cpu-ns/op")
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
