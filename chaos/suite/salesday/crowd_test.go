//go:build linux

package salesday_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/workload/chat"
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
	ledger  *chat.Ledger
	running sync.WaitGroup // all goroutines
	live    atomic.Int64   // online users who have caught up once

	mu       sync.Mutex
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
	c, gateway := &crowd{senders: open(), ledger: chat.NewLedger(bodyBytes)}, open()
	t.Cleanup(c.running.Wait)
	var g errgroup.Group
	g.SetLimit(16)
	for room := range rooms {
		var users []string
		for m := range roomMembers {
			users = append(users, memberName(room, m))
		}
		c.ledger.Expect(users[0], roomName(room))
		g.Go(func() error { return c.ledger.Create(t.Context(), c.senders, roomName(room), users...) })
	}
	must(t, g.Wait())
	for room := 0; room < rooms; room += roomsPerUser {
		c.running.Go(func() { c.follow(t.Context(), gateway, memberName(room, 0)) })
	}
	if !observe.Poll(t.Context(), patience, func() bool { return c.live.Load() == rooms/roomsPerUser }) {
		t.Fatalf("only %d users have come online", c.live.Load())
	}
	return c
}

// follow records what a user receives, until ctx ends.
func (c *crowd) follow(ctx context.Context, gateway *client.Client, user string) {
	o := client.FollowOptions{OnLive: sync.OnceFunc(func() { c.live.Add(1) })}
	for update, err := range gateway.FollowInbox(ctx, user, &client.FollowState{}, o) {
		if c.ledger.Deliver(user, update); err != nil {
			c.mu.Lock()
			c.problems = append(c.problems, fmt.Errorf("follow the inbox of %s: %w", user, err))
			c.mu.Unlock()
		}
	}
}

// send sends a message from a random member of a random room.
func (c *crowd) send(ctx context.Context, call measure.Call) error {
	room := rand.N(rooms)
	return c.ledger.Send(ctx, c.senders, call, roomName(room), memberName(room, rand.N(roomMembers)))
}

// violations returns the errors of online users, and what the ledger's check finds.
func (c *crowd) violations() (found []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, err := range c.problems {
		found = append(found, err.Error())
	}
	return append(found, c.ledger.Violations()...)
}
