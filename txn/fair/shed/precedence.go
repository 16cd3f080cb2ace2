package shed

const (
	// A tenant is quiet if fewer than quietCalls of its calls wait or run on average. It may then run twice as many whatever the
	// limit is, which can lie far below the running calls after it has fallen. All such calls take at most quietShare of the limit.
	quietCalls, quietShare = 2, 0.125
	// unitBytes is the size of a write that costs one request unit.
	unitBytes = 1 << 10
	// A node is overrun if its calls have taken overrunTime on average in overrunTicks ticks in a row, which one stall does not
	// cause, or if it sheds overrunShare of them.
	overrunTime, overrunTicks, overrunShare = 0.3, 3, 0.02
	// It is overrun from queueTime on if that time has grown by growthMin in each of growthTicks ticks.
	growthMin, growthTicks = 0.008, 6
)

func (c *Call) units() float64 { return max(1, float64(c.Bytes)/unitBytes) }

// account returns the tenant of a call in the Node that keeps the reservations.
func (n *Node) account(c *Call) *tenant {
	if n.whole == n {
		return c.tenant
	}
	return n.whole.tenant(c.Tenant)
}

// passesAsQuiet reports whether a call may start beyond the limit because its tenant is quiet.
func (n *Node) passesAsQuiet(c *Call) bool {
	t := c.tenant
	return !t.loud && !t.greedy && !c.isLarge() && t.running < 2*quietCalls && float64(n.beyond) < quietShare*n.room()
}

// pile measures whether calls pile up.
type pile struct {
	calls, took             float64 // of the calls that were served since the last tick, with their waits
	mean                    float64 // the time of a call in the last tick
	slowTicks, growingTicks int
	shedding                bool // in the last sweep
	shown                   bool // see Node.ShowPile
}

func (p *pile) tick() {
	mean := p.took / max(p.calls, 1)
	p.slowTicks, p.growingTicks = streak(p.slowTicks, mean > overrunTime), streak(p.growingTicks, mean > p.mean+growthMin)
	p.calls, p.took, p.mean = 0, 0, mean
}

func streak(length int, continues bool) int {
	if continues {
		return length + 1
	}
	return 0
}

// Overrun reports whether small calls pile up at the node, or calls are shed.
func (n *Node) Overrun() bool {
	p := &n.pile
	return p.shedding || p.slowTicks >= overrunTicks || p.growingTicks >= growthTicks && p.mean > queueTime
}

// ShowPile says whether excess calls must wait at the node, where Overrun sees them before any is shed, and not in their clients.
func (n *Node) ShowPile(on bool) { n.pile.shown = on }
