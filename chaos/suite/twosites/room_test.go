package twosites

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// room is a conversation with a sender, a device that follows its inbox, and a consumer that copies it to another stream.
// None of them is ever restarted.
type room struct {
	c           *client.Client
	stopSending func()

	mu     sync.Mutex
	sent   []uint64 // the versions of the acknowledged messages, whose bodies are their indexes
	device []string
	resets int // of a device that had messages
}

const roomName, roomCopy = "lobby", "copy-of-lobby"

func startRoom(t *testing.T, c *client.Client) *room {
	ctx, r := t.Context(), &room{c: c}
	_, err := c.SetMembers(ctx, roomName, client.MemberChanges{Set: []client.Member{{User: "sender"}, {User: "reader"}},
		Record: &client.Record{Body: []byte("created")}})
	must(t, err)
	var sender, readers sync.WaitGroup
	t.Cleanup(sender.Wait)
	t.Cleanup(readers.Wait)
	report := func(who string, err error) {
		if err != nil && ctx.Err() == nil {
			t.Errorf("the %s has ended: %v", who, err)
		}
	}
	sending, stop := context.WithCancel(ctx)
	r.stopSending = func() {
		stop()
		sender.Wait()
	}
	sender.Go(func() {
		for i := 0; sending.Err() == nil; i++ {
			sent, err := c.Send(ctx, roomName, "sender", client.Record{Body: fmt.Append(nil, i)}, client.SendOptions{})
			if report("sender", err); err != nil {
				return
			}
			r.mu.Lock()
			r.sent = append(r.sent, sent.Version)
			r.mu.Unlock()
			time.Sleep(20 * time.Millisecond)
		}
	})
	readers.Go(func() {
		for u, err := range c.FollowInbox(ctx, "reader", &client.FollowState{}, client.FollowOptions{}) {
			report("device", err)
			r.show(u)
		}
	})
	readers.Go(func() {
		o := client.ConsumeOptions{Cursor: []byte("lobby-cursor"), InitialState: true}
		report("consumer", c.Consume(ctx, client.Stream(roomName), o, func(tx *client.Tx, changes []client.Change) error {
			for _, change := range changes {
				if len(change.Record.Body) > 0 {
					tx.Append(roomCopy, client.Record{Body: change.Record.Body})
				}
			}
			return nil
		}))
	})
	return r
}

func (r *room) show(u client.Update) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if (u.Reset || u.Left) && len(r.device) > 0 {
		r.device, r.resets = nil, r.resets+1
	}
	for _, record := range u.Records {
		r.device = append(r.device, string(record.Body))
	}
}

func (r *room) snapshot() (sent []uint64, device []string, resets int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.sent), slices.Clone(r.device), r.resets
}

func (r *room) read(t *testing.T, stream string) (bodies []string) {
	for record, err := range r.c.Records(t.Context(), stream, client.ReadOptions{}) {
		must(t, err)
		bodies = append(bodies, string(record.Body))
	}
	return bodies
}

// checkContinuity checks that the device has got each message once, and has never had to load the conversation again.
func (r *room) checkContinuity(t *testing.T) {
	stored := r.read(t, roomName)
	until(t, "the device has all messages", func() bool {
		_, device, resets := r.snapshot()
		if n := min(len(device), len(stored)); resets > 0 || !slices.Equal(device[:n], stored[:n]) {
			t.Fatalf("the device was reset %d times, and has %v instead of %v", resets, device, stored)
		}
		return len(device) >= len(stored)
	})
}

// checkPromotion checks that exactly the former primary's messages after a timestamp are lost, and that the device and the
// consumer arrive at what is left.
func (r *room) checkPromotion(t *testing.T, lostAfter uint64) {
	before, _, _ := r.snapshot()
	until(t, "the sender has followed", func() bool {
		sent, _, _ := r.snapshot()
		return len(sent) > len(before)+10
	})
	r.stopSending()
	stored, want := r.read(t, roomName), []string{"created"}
	lost := len(r.sent) + 1 - len(stored)
	first := slices.IndexFunc(r.sent, func(version uint64) bool { return version > lostAfter })
	for i := range r.sent {
		if i < first || i >= min(first+lost, len(before)) {
			want = append(want, fmt.Sprint(i))
		}
	}
	if !slices.Equal(stored, want) {
		t.Fatalf("message %d is the first after the printed time, and the conversation has %v", first, stored)
	}
	until(t, "the device has the conversation", func() bool {
		_, device, _ := r.snapshot()
		return slices.Equal(device, stored)
	})
	until(t, "the consumer has copied each message once", func() bool { return slices.Equal(r.read(t, roomCopy), stored) })
	t.Logf("%d of %d messages are lost", lost, len(r.sent))
}
