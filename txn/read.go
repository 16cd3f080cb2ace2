package txn

import (
	"context"
	"errors"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/phase"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/rowcache"
)

// readLatest reads the newest state. If the value has an expiry, readLatest takes a timestamp, waits for writers again,
// and takes a new view. The old view cannot be reused: a write may have replaced the value after that view was taken
// but before the value expired. The read would then wrongly report the key as absent.
func (c *command) readLatest(ctx context.Context) (*mvcc.Response, error) {
	now := proto.Timestamp(0)
	for {
		if err := c.awaitWriters(ctx); err != nil {
			return nil, err
		}
		if err := c.confirm(ctx); err != nil {
			return nil, err
		}
		resp, err := c.read(ctx, now)
		if errors.Is(err, mvcc.ErrNeedTimestamp) && now == 0 {
			if now, err = c.timestamps(ctx, 1); err != nil {
				return nil, err
			}
			continue
		}
		return resp, err
	}
}

// awaitWriters waits for the writes in the command's spans that may already have a timestamp (I3, I12). Such a write
// holds its latches until it is applied. All other writes will get a timestamp above those handed out so far.
func (c *command) awaitWriters(ctx context.Context) error {
	if c.e.groupsInFlight.Load() == 0 { // only groups in flight have timestamps
		return nil
	}
	defer c.times.Stop(phase.Latch, c.times.Start())
	l := c.e.findLane(laneID{c.Range, c.Tenant})
	if l == nil {
		return nil
	}
	if c.Round != nil {
		return l.WaitUpTo(ctx, c.Spans, uint64(c.readTS))
	}
	return l.Wait(ctx, c.Spans)
}

// confirm returns nil if this store has applied all entries that were committed before the call.
func (c *command) confirm(ctx context.Context) error {
	defer c.times.Stop(phase.Confirm, c.times.Start())
	return c.e.cfg.Engine.Confirm(ctx, c.Range, c.state.Term)
}

// readAt reads the state at a timestamp: a fresh one, or the caller's.
func (c *command) readAt(ctx context.Context) (*mvcc.Response, error) {
	if c.readTS == 0 {
		var err error
		if c.readTS, err = c.readTimestamp(ctx); err != nil {
			return nil, err
		}
	}
	var search *gapSearch
	if c.UsesGaps {
		l := c.e.lane(laneID{c.Range, c.Tenant})
		defer c.e.releaseLane(l, 1)
		search = c.beginSearch(l)
		defer c.endSearch(l, search)
	}
	if err := c.awaitWriters(ctx); err != nil {
		return nil, err
	}
	c.knownGaps = search.known()
	if err := c.confirm(ctx); err != nil {
		return nil, err
	}
	if c.Round != nil {
		c.findRecent()
	}
	return c.read(ctx, c.readTS)
}

// readTimestamp returns the timestamp to read at. It refuses a timestamp that the oracle has not reached yet.
func (c *command) readTimestamp(ctx context.Context) (proto.Timestamp, error) {
	at := c.ReadAt
	if c.HasTimestamp || at != 0 && at <= c.e.maxSeenTS.Load() {
		return proto.Timestamp(at), nil
	}
	fresh, err := c.timestamps(ctx, 1)
	if err != nil {
		return 0, err
	}
	if at == 0 {
		return fresh, nil
	}
	if at > uint64(fresh) {
		return 0, rpcerr.Invalid("at", "lies in the future")
	}
	return proto.Timestamp(at), nil
}

// read evaluates a read on a fresh view. now becomes mvcc.Env.Now.
func (c *command) read(ctx context.Context, now proto.Timestamp) (*mvcc.Response, error) {
	defer c.times.Stop(phase.Evaluate, c.times.Start())
	var res *mvcc.Result
	err := c.withView(ctx, c.cache(), func(view storage.View) (err error) {
		if err = c.checkEpoch(); err == nil {
			cached, _ := view.(*rowcache.View)
			res, err = c.evaluate(view, cached, now)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	c.foundGaps = res.Gaps
	return res.Response, nil
}
