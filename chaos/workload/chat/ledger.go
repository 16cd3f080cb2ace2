// Package chat sends numbered messages, and then compares the outcomes of the sends with what is stored and what was delivered.
// It must also build with the SDK of release 0.5.0.
package chat

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/kv/client"
)

// welcome is the body of the record that creates a room.
const welcome = "welcome"

// Send is one call that sends a message.
type Send struct {
	Room       string
	Seq        uint64 // as acknowledged
	Err        error
	Due, Ended time.Time
}

// message is a record of a room. The body of a send is its index in Ledger.sends.
type message struct {
	seq  uint64
	body string
}

// reader is a user's copy of a room.
type reader struct{ user, room string }

// Ledger has what was sent, what was read back afterwards, and what was delivered. It is safe for concurrent use.
type Ledger struct {
	bodyBytes int

	mu        sync.Mutex
	sends     []Send
	stored    map[string][]message // by room
	delivered map[reader][]message // in the order of arrival
}

// NewLedger returns an empty ledger, whose messages have at least the given size.
func NewLedger(bodyBytes int) *Ledger {
	return &Ledger{bodyBytes: bodyBytes, stored: map[string][]message{}, delivered: map[reader][]message{}}
}

// Create makes a room whose members can read all of it.
func (l *Ledger) Create(ctx context.Context, c *client.Client, room string, users ...string) error {
	changes := client.MemberChanges{Record: &client.Record{Body: []byte(welcome)}}
	for _, user := range users {
		changes.Set = append(changes.Set, client.Member{User: user, FirstSeq: 1})
	}
	_, err := c.SetMembers(ctx, room, changes)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stored[room] = nil
	return err
}

// Send sends a message, and records the outcome.
func (l *Ledger) Send(ctx context.Context, c *client.Client, call measure.Call, room, user string) error {
	l.mu.Lock()
	index := len(l.sends)
	l.sends = append(l.sends, Send{})
	l.mu.Unlock()
	sent, err := c.Send(ctx, room, user, client.Record{Body: fmt.Appendf(nil, "%0*d", l.bodyBytes, index)}, client.SendOptions{})
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sends[index] = Send{room, sent.Seq, err, call.Due, time.Now()}
	return err
}

// Sends returns all sends so far. Those in flight are empty.
func (l *Ledger) Sends() []Send {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.sends)
}

// Expect says that a user must receive all messages of a room, and has none yet.
func (l *Ledger) Expect(user, room string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.delivered[reader{user, room}] = nil
}

// Deliver records what a user has received.
func (l *Ledger) Deliver(user string, u client.Update) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range u.Records {
		to := reader{user, u.Stream}
		l.delivered[to] = append(l.delivered[to], message{r.Seq, string(r.Body)})
	}
}

// ReadBack reads all rooms, and returns the number of the messages that were sent to them. No send may be in flight.
func (l *Ledger) ReadBack(ctx context.Context, c *client.Client) (messages int, _ error) {
	l.mu.Lock()
	rooms := slices.Collect(maps.Keys(l.stored))
	l.mu.Unlock()
	var g errgroup.Group
	g.SetLimit(8)
	for _, room := range rooms {
		g.Go(func() error {
			var stored []message
			for r, err := range c.Records(ctx, room, client.ReadOptions{}) {
				if err != nil {
					return fmt.Errorf("read %s: %w", room, err)
				}
				stored = append(stored, message{r.Seq, string(r.Body)})
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			l.stored[room], messages = stored, messages+len(stored)-1
			return nil
		})
	}
	err := g.Wait()
	return messages, err
}

// Violations returns a text for each message that is lost, doubled or misdelivered, or is stored although its send has failed.
// It follows ReadBack.
func (l *Ledger) Violations() []string {
	found := l.Misdelivered()
	l.mu.Lock()
	defer l.mu.Unlock()
	report := func(format string, args ...any) { found = append(found, fmt.Sprintf(format, args...)) }
	seqs := make([][]uint64, len(l.sends))
	for room, messages := range l.stored {
		for _, m := range messages {
			if i, err := strconv.Atoi(m.body); err == nil && i >= 0 && i < len(l.sends) && l.sends[i].Room == room {
				seqs[i] = append(seqs[i], m.seq)
			} else if m != (message{1, welcome}) {
				report("message %d of %s was never sent there", m.seq, room)
			}
		}
	}
	for i, s := range l.sends {
		switch o, at := measure.OutcomeOf(s.Err), seqs[i]; {
		case (o == measure.Shed || o == measure.Failed) && len(at) > 0:
			report("%s send %d has taken effect, as %v of %s: %v", o, i, at, s.Room, s.Err)
		case len(at) > 1:
			report("send %d is doubled, as %v of %s", i, at, s.Room)
		case o == measure.Served && !slices.Contains(at, s.Seq):
			report("send %d is lost: it was acknowledged as %d of %s, and is stored as %v", i, s.Seq, s.Room, at)
		}
	}
	return found
}

// Misdelivered returns those of the Violations that may end when the inboxes have caught up.
func (l *Ledger) Misdelivered() (found []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for to, got := range l.delivered {
		if want := l.stored[to.room]; !slices.Equal(got, want) {
			found = append(found, fmt.Sprintf("the %d messages delivered to %s differ from the %d of %s", len(got), to.user, len(want), to.room))
		}
	}
	return found
}
