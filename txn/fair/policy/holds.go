package policy

const (
	// holdMax is the longest hold.
	holdMax = 0.02
	// On up to two processors, holds take at most holdShare of the time. What they leave unused is saved for holdSavings.
	holdShare, holdSavings = 0.67, 0.15
)

// Holds decides when loud work stops. A hold stops all processors, and a large server always has a quiet command in flight. So
// the more processors there are, the smaller is the share of the time that holds may take (I7).
type Holds struct {
	Processors Processors

	current, last    uint64 // the numbers of holds; current is 0 between two
	commands         int    // of the current hold
	saved, countedAt float64
}

func (h *Holds) count(now float64) {
	span, share := max(0, now-h.countedAt), holdShare*h.Processors.scarcity()
	if h.current != 0 {
		h.saved -= min(span, 2*holdMax) // anything longer is a pause of the process
	}
	h.saved, h.countedAt = min(h.saved+share*span, share*holdSavings), now
}

// Join adds a quiet command to the current hold, or begins one. It returns the hold's number, or 0 if holds have used up their
// time. If begins is true, the caller must call End after Limit at the latest.
func (h *Holds) Join(now float64) (hold uint64, begins bool) {
	h.count(now)
	if begins = h.current == 0 && h.saved > 0; begins {
		h.last++
		h.current, h.commands = h.last, 0
	}
	h.commands++
	return h.current, begins
}

// Limit returns how long a hold may last.
func (h *Holds) Limit() float64 { return holdMax * h.Processors.scarcity() }

// Leave removes a command from its hold, and reports whether that has made the current hold idle.
func (h *Holds) Leave(hold uint64) bool {
	if hold != h.current {
		return false
	}
	h.commands--
	return h.Idle()
}

// Idle reports whether all commands of the current hold have ended.
func (h *Holds) Idle() bool { return h.commands == 0 }

// End ends the current hold.
func (h *Holds) End(now float64) {
	h.count(now)
	h.current = 0
}
