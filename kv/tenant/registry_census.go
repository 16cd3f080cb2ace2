package tenant

import (
	"context"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// censusBlock is the number of consecutive tenant ids that are counted together.
const censusBlock = 1000

// census remembers how many tenants each block of ids has, so that Count reads only the blocks that may have changed. A
// creation changes the allocator's record, and the start of a deletion changes revisionKey. Its end does
// not, so a block is counted again as long as one of its tenants is being deleted.
type census struct {
	turn chan struct{} // capacity 1; whoever has sent to it owns the other fields

	counts   map[uint64]int // by block; a block that is missing must be counted
	revision uint64         // counts includes all deletions up to this version of revisionKey, except for those in deleting
	deleting []deletion
	nextID   uint64 // counts includes all tenants below this id
}

// Count returns the number of tenants. If it fails, the next call continues its work.
func (r *Registry) Count(ctx context.Context) (int, error) {
	n, err := r.census.count(ctx, r.cfg.KV)
	if err != nil {
		return 0, fmt.Errorf("count tenants: %w", err)
	}
	return n, nil
}

// censusInterval is the time between two updates of the census by KeepCount.
const censusInterval = 20 * time.Second

// KeepCount updates the census until ctx ends, so that a call of Count has little to read, even after a restart or
// after many creations. While no tenant changes, an update makes three small reads.
func (r *Registry) KeepCount(ctx context.Context) error {
	for pause := time.Second; (wait.Real{}).Sleep(ctx, pause) == nil; pause = censusInterval {
		limited, cancel := context.WithTimeout(ctx, censusInterval)
		_, _ = r.Count(limited) // the next update continues after an error
		cancel()
	}
	return nil
}

func (c *census) count(ctx context.Context, kv SystemKV) (total int, err error) {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	if err := c.forgetChanged(ctx, kv); err != nil {
		return 0, err
	}
	for block := uint64(0); block*censusBlock < c.nextID; block++ {
		if _, known := c.counts[block]; !known {
			first, end := block*censusBlock, min((block+1)*censusBlock, c.nextID)
			items, err := kv.ScanSpan(ctx,
				Span{Start: idKey(proto.TenantID(first)), End: idKey(proto.TenantID(end)), KeysOnly: true})
			if err != nil {
				return 0, err
			}
			c.counts[block] = len(items)
		}
		total += c.counts[block]
	}
	return total, nil
}

// forgetChanged drops the counts of the blocks that may have changed since its last call.
func (c *census) forgetChanged(ctx context.Context, kv SystemKV) error {
	changes, revision, _, err := kv.Get(ctx, revisionKey)
	if err != nil {
		return err
	}
	alloc := new(internalpb.AllocatorRecord)
	if _, err := getRecord(ctx, kv, allocKey, alloc); err != nil {
		return err
	}
	deleting, err := listDeletions(ctx, kv)
	if err != nil {
		return err
	}
	changed, known := changedSince(changes, c.revision)
	if c.counts == nil || revision != c.revision && !known {
		c.counts = map[uint64]int{}
	}
	for _, t := range changed {
		delete(c.counts, uint64(t)/censusBlock)
	}
	for _, d := range c.deleting {
		delete(c.counts, uint64(d.tenant)/censusBlock)
	}
	if alloc.Next != c.nextID {
		delete(c.counts, c.nextID/censusBlock)
	}
	c.revision, c.nextID, c.deleting = revision, alloc.Next, deleting
	return nil
}
