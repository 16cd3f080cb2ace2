package coordinator

import (
	"context"
	"sync"

	"github.com/vipkv/vipkv/proto"
)

// stockSize is the number of timestamps that one call puts into the stock.
const stockSize = 4096

// stock has timestamps that were taken in advance, so that a commit need not wait for a far oracle before its prewrites. They
// are unique but not fresh: they can name a transaction, but nothing may be read at them (C10).
type stock struct {
	mu        sync.Mutex
	next      proto.Timestamp
	left      int   // unused timestamps, from next on
	takenMs   int64 // Config.MonotonicMs before the call that brought them
	refilling bool
}

// beginning is the start of an attempt.
type beginning struct {
	start   proto.Timestamp // the transaction's id
	beganMs int64           // the cluster's time, from which the time limit counts; later than start if that is from the stock
}

// beginAttempt begins an attempt. Unless onlyNames is true, its start timestamp is fresh.
func (c *Coordinator) beginAttempt(ctx context.Context, tenant proto.TenantID, onlyNames bool) (beginning, error) {
	if onlyNames && c.cfg.OracleIsFar != nil && c.cfg.OracleIsFar() {
		if b, ok := c.takeFromStock(); ok && (c.cfg.PrimarySince == nil || b.start >= c.cfg.PrimarySince(tenant)) { // (C9)
			return b, nil
		}
	}
	start, err := c.Begin(ctx)
	return beginning{start, start.Physical()}, err
}

// takeFromStock returns false if the stock is empty or too old. It refills the stock in the background well before either
// happens, so only a coordinator without commits lets its stock expire.
func (c *Coordinator) takeFromStock() (b beginning, ok bool) {
	s, now, ageMaxMs := &c.stock, c.cfg.MonotonicMs(), c.cfg.StockAgeMax.Milliseconds()
	s.mu.Lock()
	defer s.mu.Unlock()
	ageMs := max(0, now-s.takenMs)
	if !s.refilling && (s.left < stockSize/2 || ageMs >= ageMaxMs/4) {
		s.refilling = true
		c.goroutines.Add(1)
		c.cfg.Wait.Go(c.refillStock)
	}
	if s.left == 0 || ageMs >= ageMaxMs {
		return beginning{}, false
	}
	b = beginning{s.next, s.next.Physical() + ageMs}
	s.next, s.left = s.next+1, s.left-1
	return b, true
}

// refillStock replaces the stock. If that fails, the next commit tries again.
func (c *Coordinator) refillStock() {
	defer c.goroutines.Done()
	ctx, cancel := c.cfg.Wait.WithTimeout(c.lifetime, c.cfg.Deadline)
	defer cancel()
	s, now := &c.stock, c.cfg.MonotonicMs()
	first, err := c.cfg.Oracle.Timestamps(ctx, stockSize)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refilling = false; err == nil {
		s.next, s.left, s.takenMs = first, stockSize, now
	}
}
