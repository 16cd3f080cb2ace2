package herd

import (
	"context"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
)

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
	for _, s := range c.ledger.Sends() {
		if p.has(s.Due) {
			t.Record(s.Ended.Sub(s.Due), s.Err)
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
	*checked = len(c.ledger.Sends())
	// Inboxes may still be catching up, and a send with an unknown outcome may still take effect.
	for end := time.Now().Add(patience); ; time.Sleep(time.Second) {
		if _, err := c.ledger.ReadBack(context.Background(), c.direct); err != nil {
			return err
		}
		if len(c.ledger.Misdelivered()) == 0 || time.Now().After(end) {
			break
		}
	}
	if found := c.ledger.Violations(); len(found) > 0 {
		return fmt.Errorf("%d violations, such as: %s", len(found), found[0])
	}
	return nil
}
