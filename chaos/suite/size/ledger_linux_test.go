package size_test

import (
	"bytes"
	"context"
	"fmt"
	"sync"

	"github.com/vipkv/vipkv/kv/client"
)

// ledger has the acknowledged sends.
type ledger struct {
	mu    sync.Mutex
	sent  map[[2]string][]client.Record // by tenant and conversation
	count int
}

func (l *ledger) send(c *chat, ctx context.Context, room int) error {
	r, err := c.sendNew(ctx, room)
	if err == nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		key := [2]string{c.tenant, c.room(room)}
		l.sent[key], l.count = append(l.sent[key], r), l.count+1
	}
	return err
}

// check reads a chat as its members do, after the last send. It must have each loaded message, and exactly those of the
// acknowledged ones whose version is at most until. No message may be there twice.
func (l *ledger) check(ctx context.Context, c *chat, until uint64) error {
	same := func(a, b client.Record) bool {
		return a.ClientID == b.ClientID && a.Sender == b.Sender && bytes.Equal(a.Body, b.Body)
	}
	return c.eachRoom(ctx, func(room int) error {
		name, seq, later := c.room(room), 0, map[string]client.Record{}
		for r, err := range c.History(ctx, name, c.user(room, room), client.HistoryOptions{Limit: 1000, MaxBytes: 1 << 20}) {
			seq++
			switch _, twice := later[r.ClientID]; {
			case err != nil:
				return fmt.Errorf("read %s: %w", name, err)
			case r.Seq != uint64(seq) || twice || seq <= c.length && !same(r, c.message(room, seq)):
				return fmt.Errorf("message %d of %s is missing, changed or a duplicate", seq, name)
			case seq > c.length:
				later[r.ClientID] = r
			}
		}
		if seq < c.length {
			return fmt.Errorf("%s has %d of its %d loaded messages", name, seq, c.length)
		}
		for _, want := range l.sent[[2]string{c.tenant, name}] {
			if got, found := later[want.ClientID]; found != (want.Version <= until) || found && (got.Seq != want.Seq || !same(got, want)) {
				return fmt.Errorf("%s at version %d: %+v was acknowledged, and %+v is stored", name, until, want, got)
			}
		}
		return nil
	})
}
