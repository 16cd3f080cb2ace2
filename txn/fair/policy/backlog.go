package policy

import "math"

// Protection lowers the rate at which loud tenants are served. Callers that wait for their answers then call less often, and lose
// nothing. But calls that arrive at their own rate pile up, and are lost in the end. Only a trial tells the two apart, because both
// look alike while the gate is open. So protection may change the order of the calls in progress, but not add to them (I2).

const (
	// The calls in progress have grown if they exceed growthFactor times their number without protection, and half a window more.
	growthFactor = 1.5
	// Protection then ends for reliefMin. Each time that recurs soon, the time grows fourfold, up to reliefMax.
	reliefMin, reliefMax = 0.25, 64.0
)

// trial remembers how one kind of protection has failed.
type trial struct{ relief, relievedUntil float64 }

// fail ends or postpones the protection. wasOn is true if it may be the cause.
func (t *trial) fail(now float64, wasOn bool) {
	if now > t.relievedUntil+strainLife {
		t.relief = 0
	}
	if wasOn {
		t.relief = clamp(4*t.relief, reliefMin, reliefMax)
	}
	t.relievedUntil = max(t.relievedUntil, now+max(t.relief, reliefMin))
}

// backlog watches whether protection makes calls pile up, or loses them.
type backlog struct {
	guard, narrow, wide trial  // the mode Guarded, and the two windows of the mode Shared
	on                  *trial // since the last tick; nil: none
	// Another store would take the pile of a failed trial for normal. So until piledUntil, the report ends its trial too.
	piledUntil float64
	// peak is the highest number of calls in about the last two seconds. Their number at one moment says little, because the answers of
	// a whole batch may be on their way. unprotected is the peak when protection began, or the lowest since.
	peak, unprotected float64
	// A trial would take the pile of a stall or of a failed trial for normal, and add to it. So none begins while that reaches new extremes.
	low, high, settledAt float64
}

// tick ends a span of time. w has the calls of all nodes, because callers gather at the slowest one.
func (b *backlog) tick(now, span float64, w *view, p Processors) {
	failed, settling := w.Overrun || w.Calls > growthFactor*b.unprotected+p.windowMin()/2, now < b.settledAt
	if failed && !w.Overrun && b.on != nil {
		b.piledUntil = now + 3*Tick
	}
	b.peak = max(w.Calls, b.peak*math.Exp(-span/(2*memory)))
	if b.on == nil || b.peak < b.unprotected {
		b.unprotected = b.peak
	}
	if chance := w.Calls / 64; failed || settling && w.Calls > b.high+chance {
		b.low, b.high, b.settledAt = w.Calls, w.Calls, now+reliefMin
	} else if settling && w.Calls < b.low-chance {
		b.low, b.peak, b.settledAt = w.Calls, w.Calls, now+reliefMin
	}
	for _, t := range []*trial{&b.guard, &b.narrow, &b.wide} {
		if w.Overrun || failed && t == b.on {
			t.fail(now, t == b.on)
		}
	}
	b.on = nil
}

// begin reports whether there is capacity to spare for the protection, which then counts as on until the next tick.
func (b *backlog) begin(now float64, t *trial) bool {
	if now >= max(t.relievedUntil, b.settledAt) {
		b.on = t
	}
	return b.on == t
}
