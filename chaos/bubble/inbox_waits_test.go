package bubble_test

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// More calls of Inbox wait than one connection carries. They begin before, during and after the messages for which they
// wait. In virtual time none of them can run out of time, so an empty page would be a lost wake-up.
func TestWaitingInboxesAllWakeUp(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: 1,100 users wait twice")
	}
	inBubble(t, func(t *testing.T) {
		const rooms, members = 22, 50
		w, acme, _ := quiet(t, 3)
		defer func() { must(t, w.Close()) }()
		ctx := t.Context()
		room := func(user int) string { return fmt.Sprint("room", user/members) }
		for first := 0; first < rooms*members; first += members {
			change := client.MemberChanges{Record: &client.Record{}}
			for user := first; user < first+members; user++ {
				change.Set = append(change.Set, client.Member{User: onlineUser(user)})
			}
			_, err := acme.SetMembers(ctx, room(first), change)
			must(t, err)
		}
		w.splitAndMergeRooms([]*busyRoom{{name: "room1"}, {name: "room2"}, {name: "room5"}})
		tokens := make([][]byte, rooms*members)
		for user := range tokens {
			page, err := acme.InboxPage(ctx, onlineUser(user), client.InboxOptions{Sync: true})
			must(t, err)
			tokens[user] = page.Token
		}
		for _, sendAfter := range []time.Duration{2 * time.Second, 0} {
			var calls sync.WaitGroup
			for user := range tokens {
				calls.Go(func() {
					time.Sleep(rand.N(20 * time.Millisecond))
					page, err := acme.InboxPage(ctx, onlineUser(user), client.InboxOptions{Since: tokens[user], Wait: 30 * time.Second})
					if err != nil || len(page.Conversations) != 1 {
						t.Errorf("user %d: %d conversations, %v", user, len(page.Conversations), err)
					}
				})
			}
			for first := 0; first < len(tokens); first += members {
				calls.Go(func() {
					time.Sleep(sendAfter + rand.N(20*time.Millisecond))
					if _, err := acme.Send(ctx, room(first), onlineUser(first), client.Record{}, client.SendOptions{}); err != nil {
						t.Error(err)
					}
				})
			}
			calls.Wait()
			for user := range tokens { // a page's token is from before its read, so it may repeat the message
				page, err := acme.InboxPage(ctx, onlineUser(user), client.InboxOptions{Since: tokens[user]})
				must(t, err)
				tokens[user] = page.Token
			}
		}
	})
}
