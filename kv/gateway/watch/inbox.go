package watch

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// InboxWatch tells when a user's inbox may have changed.
type InboxWatch struct {
	sub     *Subscription
	user    string
	timer   context.Context
	cancel  context.CancelFunc
	failure error // of a watch that has ended; guarded by sub.feeds.mu
}

// WatchInbox watches a user's list of joined streams and the given streams, for the time d. It misses no change that a
// read which begins after its return can miss. The caller must call Close.
func (h *Hub) WatchInbox(
	ctx context.Context, t proto.TenantID, b Budget, user string, streams [][]byte, d time.Duration,
) (*InboxWatch, error) {
	now, err := h.now(ctx)
	if err != nil {
		return nil, err
	}
	w := &InboxWatch{user: user}
	w.timer, w.cancel = h.cfg.Wait.WithTimeout(ctx, d)
	w.sub = h.Subscribe(t, b, func(err error) *vipkvpb.WatchError {
		w.failure = err
		return &vipkvpb.WatchError{}
	})
	w.sub.limit = len(streams) + 1
	start := func(id int, of source, names span) error {
		w.sub.feeds.mu.Lock()
		defer w.sub.feeds.mu.Unlock()
		return w.sub.startLocked(&vipkvpb.WatchStart{Id: uint64(id), KeysOnly: true}, opening{target: target{of, names}}, now)
	}
	err = start(0, source{index: true}, prefixSpan(string(keys.Joined.Entry(user, nil))))
	for i := 0; err == nil && i < len(streams); i++ {
		err = start(i+1, source{streams: true, members: true, cursors: true}, nameSpan(streams[i]))
	}
	if err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

// Wait returns true after a change, and false when the watch's time is over. It calls check at least once in each
// CheckInterval and before it returns, and fails with its error.
func (w *InboxWatch) Wait(ctx context.Context, check func(context.Context) error) (changed bool, err error) {
	for !changed && err == nil && w.timer.Err() == nil {
		var events []*vipkvpb.WatchEvent
		if events, err = w.sub.Next(w.timer, CheckInterval); w.timer.Err() != nil {
			err = ctx.Err()
		}
		changed = slices.ContainsFunc(events, func(e *vipkvpb.WatchEvent) bool { return slices.ContainsFunc(e.Changes, w.matters) })
		w.sub.feeds.mu.Lock()
		err = cmp.Or(err, w.failure)
		w.sub.feeds.mu.Unlock()
		if err == nil {
			err = check(ctx)
		}
	}
	return changed, err
}

// matters reports whether a change shows in the user's inbox.
func (w *InboxWatch) matters(c *vipkvpb.Change) bool {
	return c.Kind != vipkvpb.ChangeKind_CHANGE_KIND_CURSOR || c.Member.User == w.user
}

// Close ends the watch.
func (w *InboxWatch) Close() {
	w.cancel()
	w.sub.Close()
}
