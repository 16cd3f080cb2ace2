//go:build linux

package salesday_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
)

const (
	rooms        = 200
	roomMembers  = 4 // the first of them is online
	roomsPerUser = 2
	bodyBytes    = 140
)

func roomName(room int) string { return fmt.Sprintf("room/%03d", room) }

func memberName(room, member int) string {
	return fmt.Sprint("user", room/roomsPerUser*roomMembers+member)
}

// crowd is a tenant whose users send messages to rooms, and of whom some are online.
type crowd struct {
	senders *client.Client
	running sync.WaitGroup // all goroutines
	live    atomic.Int64   // online users who have caught up once

	mu       sync.Mutex
	ledger   ledger
	problems []error // of online users
}

// openCrowd creates the rooms, and returns when the online users follow their inboxes. They do so until the test ends.
func openCrowd(t *testing.T, o client.Options) *crowd {
	open := func() *client.Client {
		c, err := client.Open(t.Context(), o)
		must(t, err)
		t.Cleanup(func() { must(t, c.Close()) })
		return c
	}
	c, gateway := &crowd{senders: open(), ledger: ledger{delivered: map[string]inbox{}}}, open()
	t.Cleanup(c.running.Wait)
	must(t, eachRoom(func(room int) error {
		changes := client.MemberChanges{Record: &client.Record{Body: []byte("welcome")}}
		for m := range roomMembers {
			changes.Set = append(changes.Set, client.Member{User: memberName(room, m), FirstSeq: 1})
		}
		_, err := c.senders.SetMembers(t.Context(), roomName(room), changes)
		return err
	}))
	for room := range rooms {
		user := memberName(room, 0)
		if c.ledger.delivered[user] == nil {
			c.ledger.delivered[user] = inbox{}
		}
		c.ledger.delivered[user][room] = nil
	}
	for user, received := range c.ledger.delivered {
		c.running.Go(func() { c.follow(t.Context(), gateway, user, received) })
	}
	if !observe.Poll(t.Context(), patience, func() bool { return c.live.Load() == rooms/roomsPerUser }) {
		t.Fatalf("only %d users have come online", c.live.Load())
	}
	return c
}

func eachRoom(do func(room int) error) error {
	var g errgroup.Group
	g.SetLimit(16)
	for room := range rooms {
		g.Go(func() error { return do(room) })
	}
	return g.Wait()
}

// follow records what a user receives, until ctx ends.
func (c *crowd) follow(ctx context.Context, gateway *client.Client, user string, received inbox) {
	o := client.FollowOptions{OnLive: sync.OnceFunc(func() { c.live.Add(1) })}
	for update, err := range gateway.FollowInbox(ctx, user, &client.FollowState{}, o) {
		c.mu.Lock()
		if err != nil {
			c.problems = append(c.problems, fmt.Errorf("follow the inbox of %s: %w", user, err))
		} else {
			room, _ := strconv.Atoi(strings.TrimPrefix(update.Stream, "room/"))
			received[room] = appendMessages(received[room], update.Records)
		}
		c.mu.Unlock()
	}
}

// appendMessages appends the records that follow a room's welcome. A body that names no send gets the index -1.
func appendMessages(messages []message, records []client.Record) []message {
	for _, r := range records {
		if r.Seq == 1 {
			continue
		}
		index, err := strconv.Atoi(string(r.Body))
		if err != nil {
			index = -1
		}
		messages = append(messages, message{r.Seq, index})
	}
	return messages
}

// send sends a message from a random member of a random room, and records the outcome.
func (c *crowd) send(ctx context.Context, _ measure.Call) error {
	room := rand.N(rooms)
	c.mu.Lock()
	index := len(c.ledger.sends)
	c.ledger.sends = append(c.ledger.sends, send{})
	c.mu.Unlock()
	record := client.Record{Body: fmt.Appendf(nil, "%0*d", bodyBytes, index)}
	sent, err := c.senders.Send(ctx, roomName(room), memberName(room, rand.N(roomMembers)), record, client.SendOptions{})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ledger.sends[index] = send{room, sent.Seq, err, time.Now()}
	return err
}

// begun returns the number of sends so far.
func (c *crowd) begun() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.ledger.sends)
}

// sends returns a copy of the ledger's sends. None may be in flight.
func (c *crowd) sends() []send {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.ledger.sends)
}

// readBack reads all rooms into the ledger, and returns the number of their messages. No send may be in flight.
func (c *crowd) readBack(ctx context.Context) (messages int, err error) {
	stored := make([][]message, rooms)
	err = eachRoom(func(room int) error {
		for o := (client.ReadOptions{Limit: 10_000}); ; {
			page, err := c.senders.Read(ctx, roomName(room), o)
			if stored[room] = appendMessages(stored[room], page.Records); err != nil || !page.More {
				return err
			}
			o.After = page.Records[len(page.Records)-1].Seq
		}
	})
	for _, room := range stored {
		messages += len(room)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ledger.stored = stored
	return messages, err
}

// caughtUp reports whether each online user has received at least as many messages as readBack has found.
func (c *crowd) caughtUp() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, received := range c.ledger.delivered {
		for room, got := range received {
			if len(got) < len(c.ledger.stored[room]) {
				return false
			}
		}
	}
	return true
}

// violations returns the errors of online users, and what the ledger's check finds.
func (c *crowd) violations() (found []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, err := range c.problems {
		found = append(found, err.Error())
	}
	return append(found, c.ledger.check()...)
}
