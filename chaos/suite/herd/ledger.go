package herd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/kv/client"
)

// firstBody is that of the record which creates a conversation.
const firstBody = "created"

// write is one message, as its sender saw it.
type write struct {
	due  time.Time
	took time.Duration
	err  error
}

// Period is a span of time.
type Period struct{ From, To time.Time }

func (p Period) has(t time.Time) bool { return !t.Before(p.From) && t.Before(p.To) }

// Figures describes the messages that were due in a period, so a backlog from before does not count.
type Figures struct {
	Offered, Served, Shed, Unknown int
	P50, P99                       time.Duration
	Connections                    int // that were made
}

// Share returns the share of the offered load that was served.
func (f Figures) Share() float64 { return float64(f.Served) / float64(f.Offered) }

// Figures follows Stop.
func (c *Clients) Figures(p Period, f *Figures) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var t measure.Tally
	for _, w := range c.writes {
		if p.has(w.due) {
			t.Record(w.took, w.err)
		}
	}
	*f = Figures{Offered: t.Calls, Served: t.Served, Shed: t.Shed, Unknown: t.Unknown, P50: t.Latency(0.5), P99: t.Latency(0.99)}
	for _, at := range c.connects {
		if p.has(at) {
			f.Connections++
		}
	}
	return nil
}

// Check follows Stop. It fails if a message is lost or doubled, in the store or in an inbox.
func (c *Clients) Check(_ struct{}, checked *int) error {
	copies := map[string]int{}
	err := c.each(func(ctx context.Context, u *user) error {
		bodies, err := u.settle(ctx, c.direct)
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, body := range bodies {
			copies[body]++
		}
		return err
	})
	if *checked = len(c.writes); err != nil {
		return err
	}
	return checkCopies(c.writes, copies)
}

// settle returns the bodies in the user's conversation, once its inbox has got just these.
func (u *user) settle(ctx context.Context, direct *client.Client) ([]string, error) {
	for end := time.Now().Add(patience); ; time.Sleep(time.Second) {
		var stored []string
		for r, err := range direct.Records(ctx, u.name, client.ReadOptions{}) {
			if err != nil {
				return nil, err
			}
			stored = append(stored, string(r.Body))
		}
		u.mu.Lock()
		received := u.received
		u.mu.Unlock()
		if !u.follows || slices.Equal(received, stored) {
			return stored, nil
		} else if time.Now().After(end) {
			return nil, fmt.Errorf("%s has received %v, but the store has %v", u.name, received, stored)
		}
	}
}

// checkCopies requires one copy of each acknowledged message, at most one if the outcome is unknown, and otherwise none.
func checkCopies(writes []write, copies map[string]int) error {
	for i, w := range writes {
		n, outcome := copies[strconv.Itoa(i)], measure.OutcomeOf(w.err)
		if n > 1 || outcome != measure.Unknown && (n == 1) != (outcome == measure.Served) {
			return fmt.Errorf("message %d is stored %d times, but its outcome was: %s (%v)", i, n, outcome, w.err)
		}
	}
	return nil
}
