package upgrade_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
)

const onlineUsers = 4

// chat has users who follow their inboxes while their rooms get messages. User i is in room i from the start, and joins the next
// room when the upgrade is finished.
type chat struct {
	*scenario
	client *client.Client

	stopSending, goOffline context.CancelFunc
	sender, readers        sync.WaitGroup

	mu       sync.Mutex
	firstSeq map[membership]uint64
	lastSeq  map[string]uint64
	got      map[membership][]uint64
}

type membership struct{ user, room string }

func chatUser(i int) string { return fmt.Sprint("user", i%onlineUsers) }
func chatRoom(i int) string { return fmt.Sprint("room", i%onlineUsers) }

// startChat starts the sender and the users, in a tenant of their own.
func (s *scenario) startChat() *chat {
	credential, err := s.c.NewTenant(s.t.Context(), "chat")
	must(s.t, err)
	c := &chat{scenario: s, firstSeq: map[membership]uint64{}, lastSeq: map[string]uint64{}, got: map[membership][]uint64{}}
	c.client, err = s.c.Open(credential)
	must(s.t, err)
	var sending, online context.Context
	online, c.goOffline = context.WithCancel(s.t.Context())
	sending, c.stopSending = context.WithCancel(online)
	s.t.Cleanup(func() { c.goOffline(); c.sender.Wait(); c.readers.Wait() })
	for i := range onlineUsers {
		c.join(i, i)
		// The first user reconnects only if its node stops. The others also do so every few seconds.
		c.readers.Go(func() {
			c.follow(online, chatUser(i), []time.Duration{time.Hour, 2 * time.Second, 3 * time.Second, 7 * time.Second}[i])
		})
	}
	c.sender.Go(func() {
		for i := 0; sending.Err() == nil; i++ {
			sent, err := c.client.Send(online, chatRoom(i), chatUser(i), client.Record{Body: []byte("hi")}, client.SendOptions{})
			if err != nil && online.Err() == nil {
				s.t.Errorf("send to %s: %v", chatRoom(i), err)
			}
			c.mu.Lock()
			c.lastSeq[chatRoom(i)] = max(c.lastSeq[chatRoom(i)], sent.Seq)
			c.mu.Unlock()
			time.Sleep(pace / onlineUsers)
		}
	})
	return c
}

func (c *chat) join(user, room int) {
	m := membership{chatUser(user), chatRoom(room)}
	done, err := c.client.SetMembers(c.t.Context(), m.room, client.MemberChanges{Set: []client.Member{{User: m.user}}, Record: &client.Record{}})
	must(c.t, err)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.firstSeq[m], c.lastSeq[m.room] = done.Seq, max(c.lastSeq[m.room], done.Seq)
}

func (c *chat) joinNextRooms() {
	for i := range onlineUsers {
		c.join(i, i+1)
	}
}

// follow keeps a user online until ctx ends, with a new loop after each stay.
func (c *chat) follow(ctx context.Context, user string, stay time.Duration) {
	for state := new(client.FollowState); ctx.Err() == nil; time.Sleep(pace) {
		visit, leave := context.WithTimeout(ctx, stay)
		for u, err := range c.client.FollowInbox(visit, user, state, client.FollowOptions{}) {
			if err != nil && visit.Err() == nil {
				c.t.Logf("the loop of %s: %v", user, err)
			}
			c.mu.Lock()
			for _, r := range u.Records {
				c.got[membership{user, u.Stream}] = append(c.got[membership{user, u.Stream}], r.Seq)
			}
			c.mu.Unlock()
		}
		leave()
	}
}

// finish requires that each user gets every message of their rooms once and in order.
func (c *chat) finish() {
	c.stopSending()
	c.sender.Wait()
	deliveries := 0
	must(c.t, observe.WaitFor(c.t.Context(), patience, "deliver all messages", func() (string, error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		deliveries = 0
		for m, first := range c.firstSeq {
			var want []uint64
			for seq := first; seq <= c.lastSeq[m.room]; seq++ {
				want = append(want, seq)
			}
			if deliveries += len(want); !slices.Equal(c.got[m], want) {
				return fmt.Sprintf("%v has got %v, and not %d to %d", m, c.got[m], first, c.lastSeq[m.room]), nil
			}
		}
		return "", nil
	}))
	c.goOffline()
	c.readers.Wait()
	c.t.Logf("online users got %d messages", deliveries)
}
