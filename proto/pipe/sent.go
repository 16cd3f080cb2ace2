package pipe

import (
	"context"
	"time"
)

type arrivalKey struct{}

// WithArrival returns the context for a stream whose Recv can delay a message, for example to wait for memory. Recv
// must set *at to the time at which it has read the message's header. The server then counts the delay towards the
// timeouts of the calls (I7). On other streams, a message arrives when Recv returns.
func WithArrival(ctx context.Context, at *time.Time) context.Context {
	return context.WithValue(ctx, arrivalKey{}, at)
}

// sendTime estimates, on the server's clock, when the client sent a message (I7). previous is the estimate for the
// previous message, and gapNs is the message's Calls.GapNs. The server began to wait for the message at ready, and saw
// its header at arrived.
//
// A message that was queued behind others arrives late, so the estimate is previous + gap + idle time (arrived -
// ready), but never later than arrived. Without the idle time, a client's clock that is slow, or stops while its
// machine sleeps, would move the estimates further and further into the past, until all calls failed.
func sendTime(previous time.Time, gapNs uint64, ready, arrived time.Time) time.Time {
	behind := ready.Sub(previous)
	if gapNs == 0 || previous.IsZero() || gapNs >= uint64(max(behind, 0)) {
		return arrived
	}
	return arrived.Add(time.Duration(gapNs) - behind)
}
