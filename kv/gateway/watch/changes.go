package watch

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	waitMillisMax  = 30_000
	changesDefault = 1000
	changesMax     = 10_000
	// commandsMax bounds the ranges that one call reads.
	commandsMax = 64
	// CheckInterval is how often the caller of a watch is checked again.
	CheckInterval = time.Second
	// envelopeBytes is the room for the token in an answer, which clients accept up to mvcc.MaxPageBytes.
	envelopeBytes = resyncTokenBytesMax + tokenBytesMax
)

// Changes carries out Watch.Changes. While it waits, and before it answers after a wait, it calls check, whose error
// ends the call.
func (h *Hub) Changes(
	ctx context.Context, tenant proto.TenantID, req *vipkvpb.ChangesRequest, room Room, check func(context.Context) error,
) (*vipkvpb.ChangesResponse, error) {
	switch {
	case req.WaitMs > waitMillisMax:
		return nil, rpcerr.TooLarge("wait_ms", int(req.WaitMs), waitMillisMax)
	case req.Limit > changesMax:
		return nil, rpcerr.TooLarge("limit", int(req.Limit), changesMax)
	case req.MaxBytes > mvcc.MaxPageBytes:
		return nil, rpcerr.TooLarge("max_bytes", int(req.MaxBytes), mvcc.MaxPageBytes)
	}
	o, err := h.parse(ctx, tenant, req)
	if err != nil {
		return nil, err
	}
	q := query{tenant: tenant, target: o.target, keysOnly: req.KeysOnly, limit: int(cmp.Or(req.Limit, changesDefault)),
		maxBytes: int(min(cmp.Or(req.MaxBytes, mvcc.MaxPageBytes), mvcc.MaxPageBytes-envelopeBytes))}
	if len(o.seen) > 0 { // what a resync leaves out is not billed
		q.maxBytes = min(q.maxBytes, pageBytes)
	}
	resp := &vipkvpb.ChangesResponse{}
	if len(req.Token) == 0 && !req.InitialState {
		o.cursor.from, err = h.now(ctx)
	} else {
		resp.More = o.cursor.to != 0 // a round that began earlier ends before the present
		resp.Changes, o.cursor, err = h.fill(ctx, q, o.cursor)
	}
	if len(o.seen) > 0 {
		resp.Changes = unseen(resp.Changes, tenant, o.seen)
	}
	if o.cursor.from != 0 { // a resync ends with the initial state
		o.seen = nil
	}
	if err == nil && req.WaitMs > 0 && len(resp.Changes) == 0 && o.cursor.to == 0 && !resp.More {
		room.Pause(ctx)
		if err = h.await(ctx, tenant, o, time.Duration(req.WaitMs)*time.Millisecond, check); err == nil {
			err = room.Resume(ctx)
		}
		if err == nil {
			resp.Changes, o.cursor, err = h.fill(ctx, q, o.cursor)
		}
		err = cmp.Or(err, check(ctx))
	}
	if err != nil {
		return nil, err
	}
	resp.Token, resp.Resolved, resp.More = o.header.token(o.cursor, o.seen...), uint64(o.cursor.from), resp.More || o.cursor.to != 0
	return resp, nil
}

// Room is a call's place among those that run on the node.
type Room struct {
	// Pause gives up the call's room on the node before a wait. Resume gets it back, or fails if the node is overloaded.
	Pause  func(context.Context)
	Resume func(context.Context) error
}

// fill reads from range after range, until the page is full or the round has ended.
func (h *Hub) fill(ctx context.Context, q query, at cursor) (changes []*vipkvpb.Change, next cursor, err error) {
	for range commandsMax {
		p, err := h.fetch(ctx, q, at)
		if err != nil {
			return nil, at, err
		}
		q.limit, q.maxBytes = q.limit-len(p.changes), q.maxBytes-sizeOf(p.changes)
		if q.maxBytes < 0 && len(changes) > 0 { // a range returns one change even if it is too large
			break
		}
		changes, at = append(changes, p.changes...), p.next
		if !p.rangeEnded || at.to == 0 || q.limit == 0 || q.maxBytes <= 0 {
			break
		}
	}
	return changes, at, nil
}

func sizeOf(changes []*vipkvpb.Change) (n int) {
	for _, c := range changes {
		n += mvcc.ChangeBytes(c)
	}
	return n
}

// unmetered is the Budget of a call that waits, whose watch pauses after its first change.
type unmetered struct{}

func (unmetered) AddWatch(int) error { return nil }
func (unmetered) RemoveWatch(int)    {}
func (unmetered) Take(int) error     { return nil }
func (unmetered) Release(int)        {}

// await returns when the target may have a change after the cursor, or after d.
func (h *Hub) await(ctx context.Context, t proto.TenantID, o opening, d time.Duration, check func(context.Context) error) error {
	now, err := h.now(ctx)
	if err != nil {
		return err
	}
	var failure error
	s := h.Subscribe(t, unmetered{}, func(err error) *vipkvpb.WatchError {
		failure = err
		return &vipkvpb.WatchError{}
	})
	defer s.Close()
	s.feeds.mu.Lock()
	err = s.startLocked(&vipkvpb.WatchStart{KeysOnly: true, WindowBytes: 1}, o, now)
	s.feeds.mu.Unlock()
	timer, cancel := h.cfg.Wait.WithTimeout(ctx, d)
	defer cancel()
	for err == nil && timer.Err() == nil {
		var events []*vipkvpb.WatchEvent
		if events, err = s.Next(timer, CheckInterval); timer.Err() != nil {
			return ctx.Err()
		}
		if slices.ContainsFunc(events, func(e *vipkvpb.WatchEvent) bool { return e.Error != nil }) {
			return failure
		}
		if slices.ContainsFunc(events, func(e *vipkvpb.WatchEvent) bool { return len(e.Changes) > 0 }) {
			return nil
		}
		if err == nil {
			err = check(ctx)
		}
	}
	return err
}
