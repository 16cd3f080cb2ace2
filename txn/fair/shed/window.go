package shed

import "math"

const (
	// waitTarget is how long the calls of a client with a window should wait at the node. That queue keeps the node busy
	// while answers and new calls travel. It is well below queueTime, so that none is refused.
	waitTarget = 0.075
	// A window has room for at least windowMin calls. From windowMax on, which is what a pipe holds, it is lifted.
	windowMin, windowMax = 8, 1024
	// windowLife is the time without calls after which a window is lifted.
	windowLife = 2.0
)

// Window finds how many calls a client should have in progress on one connection, so that its other calls wait in the client
// and cost the node nothing. It follows the waits of this connection's calls only: a tenant that asks for less than its
// share gets no window, however many others there are. The zero value is a connection without one.
type Window struct {
	size, inProgress float64 // when it was last set; size 0: none

	// The calls that have ended since the size was last set: their number, and the sums of their times.
	since, calls, waited, took float64
	refused                    bool
}

// Size returns the number of calls, or 0 if the client need not hold any back.
func (w *Window) Size() int { return int(math.Ceil(w.size)) }

// HoldsBack reports whether the connection's client has a cause to make calls wait. Only then can it be believed that they do.
func (w *Window) HoldsBack(now float64) bool {
	return w != nil && now < w.since+windowLife && (w.size > 0 || w.inProgress > windowMax/4)
}

// observe adds a call that was served or refused. w may be nil.
func (w *Window) observe(now, waited, took float64, refused bool) {
	if w == nil {
		return
	}
	if now-w.since > windowLife+waited+took {
		*w = Window{since: now}
	}
	if w.refused = w.refused || refused; !refused {
		w.calls, w.waited, w.took = w.calls+1, w.waited+waited, w.took+took
	}
	// A change shows its effect only after the time of a call.
	if span := now - w.since; span >= Tick && span*w.calls >= w.waited+w.took {
		*w = Window{size: w.next(span), inProgress: (w.waited + w.took) / span, since: now}
	}
}

// next returns the size for the time after a span.
func (w *Window) next(span float64) float64 {
	inProgress, factor := (w.waited+w.took)/span, 1.0
	if w.calls > 0 {
		factor = (w.took + waitTarget*w.calls) / (w.took + w.waited + 1e-9)
	}
	if w.refused {
		factor = min(factor, 0.7)
	}
	size := w.size
	switch {
	case size == 0 && factor >= 1:
		return 0
	case size == 0:
		size = inProgress * factor
	case factor < 1: // the node sees only a part of the window, because the network holds calls too
		size = min(size, 2*inProgress+windowMin) * math.Sqrt(max(factor, 0.25))
	default:
		size *= math.Sqrt(min(factor, 4))
	}
	// Growing by the same amount makes the windows of busy clients equal over time.
	if size++; size >= windowMax && factor >= 1 {
		return 0
	}
	return min(max(size, windowMin), windowMax)
}
