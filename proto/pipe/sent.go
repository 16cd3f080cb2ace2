package pipe

import (
	"context"
	"time"
)

type arrivalKey struct{}

// WithArrival returns the context for a stream whose Recv can delay a message, for example to wait for memory. Recv
// must set *at to the time at which it has read the message's header. The server then counts the delay towards the
// timeouts of the calls (I7). Without WithArrival, the arrival time is the time at which Recv returns.
func WithArrival(ctx context.Context, at *time.Time) context.Context {
	return context.WithValue(ctx, arrivalKey{}, at)
}

// sendTime estimates, on the server's clock, when the client sent a message (I7). previous is the estimate for the
// previous message, and gapNs is the time between the two messages on the client's clock, or 0 if unknown. ready is
// when the server began to wait for the message, and arrived is when it read the message's header.
//
// arrived alone would be too late for a message that was queued behind others. The estimate is therefore the sum of
// previous, the gap and the server's idle time (arrived - ready), but never later than arrived.
//
// Adding the idle time corrects for a client's clock that runs slow, or that stops while the machine sleeps. Such a
// clock reports gaps that are too short. Uncorrected, the estimates would drift into the past until all calls expired.
func sendTime(previous time.Time, gapNs uint64, ready, arrived time.Time) time.Time {
	behind := ready.Sub(previous)
	if gapNs == 0 || previous.IsZero() || gapNs >= uint64(max(behind, 0)) {
		return arrived
	}
	return arrived.Add(time.Duration(gapNs) - behind)
}
