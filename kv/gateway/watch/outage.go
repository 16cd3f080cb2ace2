package watch

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// This file lets an OrderedWatch outlast a range that is unavailable. It serves all users of a tenant, most of whom need
// other ranges. So the range's loop keeps its cursor and tries again, and gives the later ranges to a new loop.

const (
	// outagePause is the wait before a loop tries an unavailable range again.
	outagePause = 250 * time.Millisecond
	// A node that gets no timestamp within cutOffTimeout counts as cut off from the cluster.
	cutOffTimeout = 2 * time.Second
)

// isOutage reports whether a round has failed because its range cannot serve for now. It returns false if this node is cut
// off, because its clients would miss what is written elsewhere, and must go to another node.
func (h *Hub) isOutage(ctx context.Context, err error) bool {
	if _, ofTenant := errors.AsType[*rpcerr.KeyUnavailableError](err); err == nil || ofTenant || rpcerr.RetryOf(err) == rpcerr.Final {
		return false
	}
	ctx, cancel := h.cfg.Wait.WithTimeout(ctx, cutOffTimeout)
	defer cancel()
	_, err = h.now(ctx)
	return err == nil
}

// rangeEnd returns the end of the range that has the page at a cursor, in routing form. It returns "" if that is unknown, or
// if the query's span ends in that range.
func (h *Hub) rangeEnd(ctx context.Context, q query, at cursor) string {
	lo, hi := mvcc.RoundSpan(q.tenant, &internalpb.RoundRequest{Streams: q.streams, Start: []byte(q.lo), End: []byte(q.hi)})
	if at.key > string(keys.Routing(lo)) {
		lo = keys.FromRouting(q.tenant, []byte(at.key))
	}
	ctx, cancel := h.cfg.Wait.WithTimeout(ctx, roundTimeout)
	defer cancel()
	d, err := h.cfg.Range(ctx, lo)
	if err != nil || len(d.End) == 0 || bytes.Compare(d.End, hi) >= 0 {
		return ""
	}
	return string(keys.Routing(d.End))
}
