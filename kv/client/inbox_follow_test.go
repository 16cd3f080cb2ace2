package client_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
)

// The first catch-ups of many users hang. A user who is live still gets a new conversation.
func TestAStormOfStartsHoldsUpNoLiveLoop(t *testing.T) {
	const storm, startsMax = 100, 32
	cluster := clienttest.Start(t, 1)
	c := open(t, cluster, client.Options{Timeout: time.Hour})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var loops sync.WaitGroup
	defer loops.Wait()
	defer cancel()
	events := make(chan string, storm+2)
	follow := func(user string) {
		loops.Go(func() {
			for u, err := range c.FollowInbox(ctx, user, &client.FollowState{}, client.FollowOptions{OnLive: func() { events <- "live" }}) {
				if err == nil {
					events <- u.Stream
				}
			}
		})
	}
	expect := func(want string) {
		t.Helper()
		select {
		case got := <-events:
			if got != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		case <-ctx.Done():
			t.Fatalf("%q does not arrive", want)
		}
	}
	follow("ada")
	expect("live")

	var hanging atomic.Int32
	release := make(chan struct{})
	cluster.Before(func(_ context.Context, call clienttest.Call) error {
		if call.Method == "Inbox" {
			if hanging.Add(1) == startsMax {
				events <- "full"
			}
			select {
			case <-release:
			case <-ctx.Done():
			}
		}
		return nil
	})
	for i := range storm {
		follow(fmt.Sprint("user", i))
	}
	expect("full")
	createRoom(t, c, "room")
	expect("room")
	if n := hanging.Load(); n != startsMax {
		t.Errorf("%d users start at a time", n)
	}
	close(release)
	for range storm {
		expect("live")
	}
}
