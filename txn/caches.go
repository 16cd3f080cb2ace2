package txn

import (
	"context"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/rowcache"
	"github.com/vipkv/vipkv/txn/slab"
)

// sweepInterval bounds how long plaintext stays cached after the store has lost its range or its key.
const sweepInterval = 5 * time.Second

// cacheMemory counts what the caches have allocated. Pages save the least for each byte, so they yield to the others.
type cacheMemory struct {
	mu                 sync.Mutex
	all, others, given int64 // given is the most that all has been
}

// newCaches makes the executor's caches.
func (e *Executor) newCaches() {
	cfg, m := &e.cfg, new(cacheMemory)
	config := func(bytesMax int64, pages bool) slab.Config {
		c := slab.Config{BytesMax: bytesMax}
		if cfg.Scheduler != nil {
			c.Weight = cfg.Scheduler.Weight
		}
		c.Grown = func(bytes int) {
			if !pages { // the caller has locked a shard, so only this order is safe
				m.mu.Lock()
				m.others += int64(bytes)
				left := cfg.PageBytes - m.others
				m.mu.Unlock()
				e.rows.LimitPages(left)
			}
			m.mu.Lock()
			defer m.mu.Unlock()
			if m.all += int64(bytes); m.all > m.given && cfg.CacheGrown != nil {
				cfg.CacheGrown(int(m.all - m.given))
				m.given = m.all
			}
		}
		return c
	}
	e.rows = rowcache.New(config(cfg.NewestBytes, false), config(cfg.StreamBytes, false), config(cfg.PageBytes, true))
	e.windows = newWindows(config(cfg.SmallWindowBytes, false), cfg.WindowBytes)
}

// RunSweeps removes the plaintext of ranges and tenants that this store no longer serves from the caches, until ctx ends.
func (e *Executor) RunSweeps(ctx context.Context) error {
	for e.cfg.Wait.Sleep(ctx, sweepInterval) == nil {
		e.turns.Sweep()
		e.rows.Sweep(func(s rowcache.Stamp, t proto.TenantID) bool {
			return e.reignsUnder(ctx, s) && (e.cfg.HasKeys == nil || e.cfg.HasKeys(t))
		})
	}
	return nil
}

// reignsUnder reports whether this store leads a range in the term and the epoch of a stamp.
func (e *Executor) reignsUnder(ctx context.Context, s rowcache.Stamp) bool {
	state, err := e.cfg.Engine.Begin(ctx, s.Range)
	return err == nil && state.Term == s.Term && state.Descriptor.GetEpoch().GetVersion() == s.Epoch
}

// NewestStats returns the statistics of the cache of plain keys, which serves Gets.
func (e *Executor) NewestStats() rowcache.Stats { return e.rows.Stats(mvcc.CachePlain) }

// StreamStats returns the statistics of the cache of heads, members, cursors and inboxes.
func (e *Executor) StreamStats() rowcache.Stats { return e.rows.Stats(mvcc.CacheStreams) }

// PageStats returns the statistics of the cache of latest pages.
func (e *Executor) PageStats() rowcache.Stats { return e.rows.Stats(mvcc.CachePages) }
