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

// backlog watches whether one kind of protection makes calls pile up, or loses them.
type backlog struct {
	on bool // since the last tick
	// peak is the highest number of calls in about the last two seconds. Their number at one moment says little, because the answers of
	// a whole batch may be on their way. unprotected is the peak when protection began, or the lowest since.
	peak, unprotected     float64
	relief, relievedUntil float64
}

// tick ends a span of time. w has the calls of all nodes, because callers gather at the slowest one.
func (b *backlog) tick(now, span float64, w *view, p Processors) {
	b.peak = max(w.Calls, b.peak*math.Exp(-span/(2*memory)))
	if !b.on || b.peak < b.unprotected {
		b.unprotected = b.peak
	}
	if w.Overrun || w.Calls > growthFactor*b.unprotected+p.windowMin()/2 {
		if now > b.relievedUntil+strainLife {
			b.relief = 0
		}
		if b.on {
			b.relief = clamp(4*b.relief, reliefMin, reliefMax)
		}
		b.relievedUntil = max(b.relievedUntil, now+max(b.relief, reliefMin))
	}
	b.on = false
}

// begin reports whether there is capacity to spare for the protection, which then counts as on until the next tick.
func (b *backlog) begin(now float64) bool {
	b.on = now >= b.relievedUntil
	return b.on
}
