//go:build linux

package isolation_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/kv/client"
)

// rooms is the number of each tenant's conversations. Each has a sender, and a reader who is online.
const rooms = 10

// openChat brings the readers online. Its operation sends a message, and waits until the reader has it.
func openChat(ctx context.Context, t tenants) (measure.Op, error) {
	online, fail := context.WithCancelCause(ctx)
	var awaited sync.Map // from a message's body to a channel that its delivery closes
	follow := func(cl *client.Client, user string, onLive func()) {
		for update, err := range cl.FollowInbox(online, user, &client.FollowState{}, client.FollowOptions{OnLive: onLive}) {
			if err != nil {
				fail(fmt.Errorf("follow the inbox of %s: %w", user, err))
			}
			for _, r := range update.Records {
				if delivered, ok := awaited.LoadAndDelete(string(r.Body)); ok {
					close(delivered.(chan struct{}))
				}
			}
		}
	}
	await := func(event <-chan struct{}) error {
		select {
		case <-event:
			return nil
		case <-online.Done():
			return context.Cause(online)
		case <-time.After(deadline):
			return errors.New("a reader's inbox did not catch up before the deadline")
		}
	}
	for _, cl := range t.clients {
		for n := range rooms {
			reader, live := fmt.Sprint("reader", n), make(chan struct{})
			members := client.MemberChanges{Set: []client.Member{{User: "sender"}, {User: reader}}, Record: &client.Record{}}
			if _, err := cl.SetMembers(ctx, fmt.Sprint("room/", n), members); err != nil {
				return nil, err
			}
			go follow(cl, reader, sync.OnceFunc(func() { close(live) })) // ends with the process
			if err := await(live); err != nil {
				return nil, err
			}
		}
	}
	return func(ctx context.Context, c measure.Call) error {
		body, delivered := fmt.Sprintf("%0140d", rand.Uint64()), make(chan struct{})
		awaited.Store(body, delivered)
		_, err := t.of(c).Send(ctx, fmt.Sprint("room/", rand.N(rooms)), "sender", client.Record{Body: []byte(body)}, client.SendOptions{})
		if err != nil {
			return err
		}
		return await(delivered)
	}, nil
}
