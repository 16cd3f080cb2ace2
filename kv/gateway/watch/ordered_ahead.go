package watch

import (
	"context"
	"slices"
	"sort"
	"time"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// An OrderedWatch is always somewhat behind the present, most of all in idle ranges. This file closes that distance for a
// caller who cannot wait.

const (
	// aheadStreamsMin is the number of streams in one range from which a round is cheaper than reading their heads.
	aheadStreamsMin = 16
	aheadRoundsMax  = 16 // of one call, at a time
	// aheadTimeout is short, because a round also waits for the intents of streams that the caller does not need.
	aheadTimeout = time.Second
)

// lookAhead is the share of one range in a call of LookAhead.
type lookAhead struct {
	streams  [][]byte
	after    proto.Timestamp
	changes  []*vipkvpb.Change
	complete bool
}

// LookAhead returns the changes in (after, upTo] that the reader of Next may not have dealt with, without bodies. The reader
// has dealt with a change when it calls Next again. streams must be sorted; changes of other streams may be returned too.
//
// unknown has the streams for which it cannot tell, or not cheaply. Any goroutine may call it, also after Close.
func (w *OrderedWatch) LookAhead(
	ctx context.Context, streams [][]byte, after, upTo proto.Timestamp,
) (changes []*vipkvpb.Change, unknown [][]byte) {
	var shares []*lookAhead
	var rounds []func()
	w.sub.feeds.mu.Lock()
	for len(streams) > 0 {
		p := w.watcher.partAt(streams[0])
		n := sort.Search(len(streams), func(i int) bool { return !p.endsAfter(string(streams[i])) })
		share := lookAhead{streams: streams[:n], after: max(after, p.handled)}
		if streams = streams[n:]; p.handled == 0 { // the watch has just begun
			unknown = append(unknown, share.streams...)
		} else if share.after < upTo {
			shares = append(shares, new(share))
		}
	}
	w.sub.feeds.mu.Unlock()
	scheduler := w.sub.feeds.hub.cfg.Wait
	ctx, cancel := scheduler.WithTimeout(ctx, aheadTimeout)
	defer cancel()
	for _, share := range shares {
		if len(share.streams) >= aheadStreamsMin {
			rounds = append(rounds, func() { w.readAhead(ctx, share, upTo) })
		}
	}
	for some := range slices.Chunk(rounds, aheadRoundsMax) {
		wait.All(scheduler, some...)
	}
	for _, share := range shares {
		if changes = append(changes, share.changes...); !share.complete {
			unknown = append(unknown, share.streams...)
		}
	}
	return changes, unknown
}

// readAhead reads the round of a share. It gives up after an error, and once reading the streams themselves is cheaper.
func (w *OrderedWatch) readAhead(ctx context.Context, share *lookAhead, upTo proto.Timestamp) {
	n := len(share.streams)
	q := query{tenant: w.sub.feeds.tenant, keysOnly: true, limit: min(n, changesMax), maxBytes: pageBytes, target: target{
		source{streams: true, members: true, cursors: true, states: true, annotations: true},
		nameSpan(share.streams[0]).hull(nameSpan(share.streams[n-1]))}}
	for at, work := (cursor{from: share.after, to: upTo}), 0; !share.complete && work < n; {
		p, err := w.sub.feeds.hub.fetch(ctx, q, at)
		if err != nil {
			return
		}
		at, work = p.next, work+aheadStreamsMin+len(p.changes)
		share.changes, share.complete = append(share.changes, p.changes...), at.from >= upTo
	}
}
