package inmemory

import (
	"context"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto"
)

// setUpMs is the time of the timestamps from before the first call: a day after the start of 1970. Timestamps never go
// back, so if creating a tenant took a current one, a test could not put the cluster into the past afterwards.
const setUpMs = 24 * 60 * 60 * 1000

// clock is the cluster's clock and its timestamp oracle.
type clock struct {
	mu struct {
		sync.Mutex
		started bool          // timestamps follow the clock, instead of staying at setUpMs
		ahead   time.Duration // of the machine's clock
		next    proto.Timestamp
	}
}

func (c *clock) start() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.started = true
}

func (c *clock) setAhead(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.ahead = d
}

// now returns the time by which credentials and tokens expire. It may go back.
func (c *clock) now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Add(c.mu.ahead)
}

// timestampMs returns the time of the next timestamp, by which the executor judges request ids.
func (c *clock) timestampMs() int64 { return c.take(0).Physical() }

// Timestamps implements txn.Oracle.
func (c *clock) Timestamps(_ context.Context, count int) (proto.Timestamp, error) {
	return c.take(count), nil
}

func (c *clock) take(count int) (first proto.Timestamp) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ms := int64(setUpMs)
	if c.mu.started {
		ms = max(ms, time.Now().Add(c.mu.ahead).UnixMilli())
	}
	first = max(c.mu.next, proto.MakeTimestamp(ms, 0))
	c.mu.next = first + proto.Timestamp(count)
	return first
}
