package shed

import "github.com/vipkv/vipkv/txn/fair/policy"

const (
	// A tenant is quiet if fewer than quietCalls of its calls wait or run on average. It may then run twice as many whatever the
	// limit is, which can lie far below the running calls after it has fallen. All such calls take at most quietShare of the limit.
	quietCalls, quietShare = 2, 0.125
	// unitBytes is the size of a write that costs one request unit.
	unitBytes = 1 << 10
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

// Pile returns how many places the running and waiting calls take. A large call that waits counts like those that run.
func (n *Node) Pile() float64 {
	l := n.large
	return float64(n.turns.running + n.turns.waiting + l.turns.running + l.turns.waiting*l.turns.running/max(l.counted, 1))
}

// losses has the share of its calls that a node has shed, and the part of it that lies beyond the most that it has lately served.
type losses struct{ share, excess float64 }

// Losses returns the lower ones of the last two sweeps, which one stall does not raise.
// Refused large calls do not count. So few of them fit that even callers who wait for their answers are refused.
func (n *Node) Losses() (share, excess float64) {
	return min(n.losses[0].share, n.losses[1].share), min(n.losses[0].excess, n.losses[1].excess)
}

// SetGate says why commands wait at the leaders. If that is tentative, excess calls must wait at the node, where Pile counts them,
// and not in their clients. Refusals would end such a trial. So while the gate is closed, the limit stays wide, and no wait is an overload.
// If the wait is promised to a reservation, it hides a shortage of CPU, and the fast reserved calls hide the wait of the others.
// The limit allows for both, or it would start calls that the leaders then refuse.
func (n *Node) SetGate(v *policy.Verdict) {
	n.showsPile, n.limit.onTrial, n.limit.gated = v.Tentative, v.Tentative && v.Mode != policy.Open, v.Promised
}
