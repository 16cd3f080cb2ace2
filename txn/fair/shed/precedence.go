package shed

import "math"

const (
	// A tenant is quiet if fewer than quietCalls of its calls wait or run on average. It may then run twice as many whatever the
	// limit is, which can lie far below the running calls after it has fallen. All such calls take at most quietShare of the limit.
	quietCalls, quietShare = 2, 0.125
	// unitBytes is the size of a write that costs one request unit.
	unitBytes = 1 << 10
	// A node is overrun if its calls take queueTime, and their number has passed growthMin times its peak in growthTicks ticks in a row.
	// A peak fades by peakFade in each tick.
	growthMin, growthTicks, peakFade = 1.03, 5, 0.998
	// Callers that wait for their answers gather at the slowest node, or come back from a pause, but they never become more. So newShare
	// of the node's calls must also exceed the usual number on all nodes: the peak of its mean over levelTime, which fades in usualLife.
	newShare, levelTime, usualLife = 0.5, 2.0, 25.0
	// It is also overrun if it has lost overrunShare of its calls in two sweeps in a row, which one stall does not cause. An SDK
	// sends a refused call again, and reports those that it gives up unsent. So a refusal on a pipe counts only as retriedLoss.
	overrunShare, retriedLoss = 0.02, 0.05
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
	calls, took                  float64 // of the calls that were served since the last tick, with their waits
	mean                         float64 // the time of a call in the last tick
	peak                         float64 // of the calls that run or wait
	elsewhere, level, usual      float64 // the calls of other nodes; see newShare
	isNew                        bool
	lost                         float64 // calls since the last sweep
	growingTicks, sheddingSweeps int
	shown                        bool // see Node.ShowPile
}

func (p *pile) tick(span, present float64) {
	all := present + p.elsewhere
	p.level += (all - p.level) * min(span/levelTime, 1)
	p.usual = max(p.usual*math.Exp(-span/usualLife), p.level)
	p.isNew = all-p.usual > newShare*present
	p.growingTicks, p.peak = streak(p.growingTicks, present > growthMin*p.peak), max(peakFade*p.peak, present)
	p.calls, p.took, p.mean = 0, 0, p.took/max(p.calls, 1)
}

func (p *pile) countRefusal(c *Call) {
	switch {
	case c.isLarge(): // so few of them fit that even callers who wait for their answers are refused
	case c.Window != nil && c.Left >= neededMax:
		p.lost += retriedLoss
	default:
		p.lost++
	}
}

func streak(length int, continues bool) int {
	if continues {
		return length + 1
	}
	return 0
}

// Pile returns how many places the running and waiting calls take.
func (n *Node) Pile() float64 { return float64(n.turns.running + n.turns.waiting) }

// Overrun reports whether small calls pile up at the node, or calls are lost.
func (n *Node) Overrun() bool {
	p := &n.pile
	return p.sheddingSweeps > 1 || p.growingTicks >= growthTicks && p.isNew && p.mean > queueTime
}

// ShowPile says whether excess calls must wait at the node, where Overrun sees them before any is shed, and not in their clients.
// elsewhere is the sum of the other nodes' piles.
func (n *Node) ShowPile(on bool, elsewhere float64) {
	if on && !n.pile.shown {
		n.pile.peak = 0
	}
	n.pile.shown, n.pile.elsewhere = on, elsewhere
}

// SetGated says whether commands wait at the leaders for the sake of a reservation. That hides a shortage of CPU, and the fast
// reserved calls hide the wait of the others. The limit allows for both, or it would start calls that the leaders then refuse.
func (n *Node) SetGated(on bool) { n.limit.gated = on }
