package shed

import (
	"math"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/fair/policy"
)

// Tick is the time between two calls of Node.Tick on a node that is in use.
const Tick = 0.1

const (
	// A node is overloaded once a call has waited for burstTime, or in vain for queueTime. It then refuses the calls that would
	// wait for longer than queueTime, until none has come for overloadLife.
	burstTime, queueTime, overloadLife = 0.5, 0.2, 1.0
	// A call waits for at most patienceShare of the time until its deadline, and for at most waitMax.
	patienceShare, waitMax = 0.5, 10.0
	// On an overloaded node, a call that hides its deadline waits for at most hiddenWaitMax. A client of HTTP/1.1 that gives a call
	// up loses its connection, and the handshake of a new one costs the node as much as ten calls.
	hiddenWaitMax = 0.1
	// On a busy node, a call needs spreadFactor times the mean time that load adds to its tenant's calls, but at most
	// neededMax. The latter is well below the time of an SDK's attempt.
	spreadFactor, neededMax = 2.5, 0.5
	// Tenants below half of their share may exceed the limit by this factor (I4).
	overdraft = 1.5
	// A refusal asks for a pause of pauseFactor times the refused calls for each one that starts, within these bounds. So
	// the retries of clients without a window cannot take the node's time.
	pauseMin, pauseMax, pauseFactor = 0.1, 5.0, 2
)

// Call is a call of a tenant. The caller sets the exported fields, except State, before the call arrives.
type Call struct {
	Tenant proto.TenantID
	Writes bool
	State  policy.State
	// Bytes is the size of the call, in bytes of a write. It must not change while the call waits or runs.
	Bytes int
	// HidesDeadline is true if the caller may give up long before Left has passed.
	HidesDeadline bool
	// User is the user of the caller's token, if any.
	User string
	// Window is that of the call's connection, if the call has come on a pipe.
	Window *Window
	// Age is how long the call has been delayed before it arrives, and Left the time until its deadline, which may be +Inf.
	Age, Left float64
	// Unsent is the number of calls that the client reports to have shed before this one.
	Unsent uint32
	// Wake is for the caller.
	Wake chan struct{}

	tenant     *tenant
	at         float64 // when it arrived, or started
	until      float64 // when its wait ends
	crowd      int     // how many places were taken when it started, with its own
	beyond     bool    // it has started only because its tenant is quiet
	reserved   bool    // it is within its tenant's reserved rate
	prev, next *Call   // in Node.running; nil if it does not count
}

// kinds is the number of values of Call.kind. Reads and writes take such different times that one mean would hide either.
const kinds = 2

func (c *Call) kind() int {
	if c.Writes {
		return 1
	}
	return 0
}

// Node has the calls of one node. It must not be copied.
type Node struct {
	weight, reserved func(proto.TenantID) float64
	limit            limit
	tenants          map[proto.TenantID]*tenant
	turns            turns
	showsPile        bool // see SetGate
	beyond           int  // the calls with Call.beyond that count
	running          Call // the head of a ring of the calls that count, in the order in which they started
	counted          int  // their number
	// The Node from NewNode has large, and is the whole of both.
	large, whole *Node

	tickedAt, overloadedUntil float64
	// progressAt is when a call was last served, or started on an idle node. stalledAt is when isStalled was last true.
	progressAt, stalledAt float64
	nextUntil             float64 // at or before the until of all waiting calls
	nextHidden            float64 // at or before the end of any waiting call's hiddenWaitMax
	// starts and refusals are the sums of the recent ticks, and span is their time. All three fade.
	starts, refusals, span float64

	all     demand
	sweptAt float64
	load    *Load
	counts  Counts
	lost    float64    // calls since the last sweep
	losses  [2]losses  // of the last sweeps
	peaks   [2]float64 // the highest Load.Served in the last and in the current span of peakTime
}

// NewNode returns an idle node. weight returns a tenant's weight, which must be positive, and reserved its reserved
// request units per second.
func NewNode(weight, reserved func(proto.TenantID) float64) *Node {
	n, large := newNode(weight, reserved), newNode(weight, reserved)
	n.large, n.whole, large.whole = large, n, n
	large.limit.memory, large.limit.bases = largeMemory, 1
	return n
}

func newNode(weight, reserved func(proto.TenantID) float64) *Node {
	n := &Node{weight: weight, reserved: reserved, tenants: map[proto.TenantID]*tenant{}, load: &Load{Limit: limitFirst}}
	n.limit = limit{value: limitFirst, stallTime: stallMin, memory: 1, bases: 2}
	n.running.prev, n.running.next = &n.running, &n.running
	return n
}

// Screen refuses a call that Arrive would refuse now, and reports whether it has.
func (n *Node) Screen(now float64, c *Call) (refused bool) {
	c.tenant = n.tenant(c.Tenant)
	if refused = !n.account(c).reservation.Covers(now, c.units()) && n.decide(now, c) == policy.Refused; refused {
		n.countUnsent(now, c)
		n.refuse(now, c)
	}
	return refused
}

// Arrive sets the call's state to Running, Waiting or Refused.
func (n *Node) Arrive(now float64, c *Call) {
	c.tenant = n.tenant(c.Tenant)
	n.countUnsent(now, c)
	c.at = now
	c.reserved = n.account(c).reservation.Take(now, c.units())
	if c.reserved { // I6
		n.start(now, c)
		return
	}
	switch n.decide(now, c) {
	case policy.Running:
		if !n.hasRoom(1) && !n.mayOverdraw(c.tenant, n.turns.starved == 0) {
			c.beyond, n.beyond = true, n.beyond+1
		}
		n.start(now, c)
	case policy.Refused:
		n.refuse(now, c)
	default:
		c.State, c.until = policy.Waiting, now+n.patience(c)
		if n.turns.waiting == 0 || c.until < n.nextUntil {
			n.nextUntil = c.until
		}
		if c.HidesDeadline {
			n.nextHidden = min(n.nextHidden, now+hiddenWaitMax)
		}
		n.limit.busyUntil = now + calmTime
		n.whole.counts.Queued++
		n.turns.push(c)
	}
}

// patience returns how long a call may wait.
func (n *Node) patience(c *Call) float64 {
	return min(patienceShare*c.Left, c.Left-n.needed(c, spreadFactor), waitMax)
}

// tenant finds or adds a tenant.
func (n *Node) tenant(id proto.TenantID) *tenant {
	t := n.tenants[id]
	if t == nil {
		t = &tenant{id: id, weight: n.weight(id)}
		t.reservation.Rate = n.reserved(id)
		n.tenants[id] = t
	}
	return t
}

// count adds to the started and shed calls of a tenant.
func (n *Node) count(t *tenant, started, shed float64) {
	t.started, t.shed, n.all.started, n.all.shed = t.started+started, t.shed+shed, n.all.started+started, n.all.shed+shed
	if n.whole != n {
		n.whole.count(n.whole.tenant(t.id), started, shed)
	}
}

// countUnsent counts what the call's client has shed, unless the node has given it no cause for that.
func (n *Node) countUnsent(now float64, c *Call) {
	if unsent := min(c.Unsent, unsentMax); unsent > 0 && !n.isStalled(now) && (n.Busy(now) || c.Window.HoldsBack(now)) {
		n.count(c.tenant, 0, float64(unsent))
		if c.Window.HoldsBack(now) {
			n.whole.lost += float64(unsent)
		}
		n.whole.counts.Unsent += uint64(unsent)
	}
}

func (n *Node) decide(now float64, c *Call) policy.State {
	switch t := c.tenant; {
	case n.isLate(now, c):
		return policy.Refused
	case t.waiting == 0 && (n.turns.waiting == 0 && n.hasRoom(1) || n.mayOverdraw(t, n.turns.starved == 0) || n.passesAsQuiet(c)):
		return policy.Running
	case t.running+t.waiting == 0 && !t.greedy: // a quiet tenant, even among more loud ones than the limit
	case n.Overloaded(now) && n.turns.ahead(c, n.room()) > n.queueMax(c): // I2, I3
		return policy.Refused
	}
	return policy.Waiting
}

// isLate reports whether a call would probably not end before its deadline. It judges by the tenant's own calls, because those
// of another may be slow for reasons of its own. A tenant without running calls always gets to try.
func (n *Node) isLate(now float64, c *Call) bool {
	if running := c.tenant.running; n.Busy(now) && running > 0 {
		return c.Left < n.needed(c, spreadFactor)
	}
	return c.tenant.running >= limitMin && c.Left < n.needed(c, 1)
}

// needed returns the time that a call takes if load adds the given multiple of what it has lately added on average.
func (n *Node) needed(c *Call, spread float64) float64 {
	took := c.tenant.usual[c.kind()]
	base := min(took, n.limit.kinds[c.kind()].base)
	return base + min(spread*(took-base), neededMax)
}

// mayOverdraw reports whether a call of the tenant may start although the limit is reached (I4). If oneAnyway is
// true, the tenant may have one running call however small its share is.
func (n *Node) mayOverdraw(t *tenant, oneAnyway bool) bool {
	owed := oneAnyway && t.running == 0 || float64(t.running+1) <= n.turns.share(t, n.room())/2
	return owed && n.hasRoom(overdraft)
}

// hasRoom reports whether the running calls take less than a multiple of the limit. Large calls overdraw only callsMin, because
// each further one adds much to the time of all.
func (n *Node) hasRoom(factor float64) bool {
	if n.whole != n {
		return float64(n.turns.running) < n.room() || float64(n.counted) < factor*callsMin
	}
	return float64(n.turns.running) < factor*n.room()
}

// room returns how many calls may run.
func (n *Node) room() float64 { return n.limit.value }

// rate returns the calls that have lately started in a second.
func (n *Node) rate() float64 { return n.starts / max(n.span, Tick) }

func (n *Node) start(now float64, c *Call) {
	if n.turns.running == 0 && !n.Busy(now) {
		n.progressAt = now
	}
	n.turns.change(c.tenant, c.places(), 0)
	c.State, c.Age, c.at, c.crowd = policy.Running, c.Age+now-c.at, now, n.turns.running
	c.prev, c.next = n.running.prev, &n.running
	c.prev.next, c.next.prev = c, c
	n.count(c.tenant, 1, 0)
	n.starts, n.counted = n.starts+1, n.counted+1
}

// refuse ends a call that is not in a lane.
func (n *Node) refuse(now float64, c *Call) {
	waited := c.State == policy.Waiting && n.waited(now, c) >= queueTime
	if c.State = policy.Refused; !n.IsFull(now) {
		return
	}
	if waited && !n.limit.onTrial || n.Overloaded(now) && n.turns.waiting > 0 {
		n.overloadedUntil = now + overloadLife
	}
	n.count(c.tenant, 0, 1)
	n.refusals, n.lost = n.refusals+1, n.lost+1
	n.whole.counts.Refused++
	if c.Left >= neededMax { // a smaller window would not help a call that comes late
		c.Window.observe(now, 0, 0, true)
	}
}

// Advance starts and refuses waiting calls, and passes each to decided, which must not call the node. While calls wait, Advance
// must be called after each End and Tick.
func (n *Node) Advance(now float64, decided func(*Call)) {
	if n.large != nil {
		n.large.Advance(now, decided)
	}
	if n.turns.waiting > 0 && (now >= n.nextUntil || n.Overloaded(now) && now >= n.nextHidden) {
		n.expire(now, decided)
	}
	for n.turns.waiting > 0 {
		t := n.turns.tenants[0]
		if !n.hasRoom(1) && !n.mayOverdraw(t, false) {
			n.limit.busyUntil = now + calmTime
			break
		}
		c := n.turns.pop(t)
		if n.waited(now, c) >= burstTime && !n.limit.onTrial {
			n.overloadedUntil = now + overloadLife
		}
		n.start(now, c)
		decided(c)
	}
}

// expire refuses the waiting calls whose time is up. So that it need not visit all calls for each of them, it also refuses
// those whose time is nearly up.
func (n *Node) expire(now float64, decided func(*Call)) {
	n.nextUntil, n.nextHidden = math.Inf(1), math.Inf(1)
	for _, t := range slices.Clone(n.turns.tenants) {
		n.turns.remove(t, func(c *Call) bool {
			if c.HidesDeadline && n.Overloaded(now) {
				c.until = min(c.until, c.at+hiddenWaitMax)
			} else if c.HidesDeadline {
				n.nextHidden = min(n.nextHidden, c.at+hiddenWaitMax)
			}
			if c.until > now+Tick/10 {
				n.nextUntil = min(n.nextUntil, c.until)
				return false
			}
			n.refuse(now, c)
			decided(c)
			return true
		})
	}
}

// End ends a call, in any state. served is true if the call has run and got its result, so that its time shows what the node
// can do.
func (n *Node) End(now float64, c *Call, served bool) {
	switch c.State {
	case policy.Waiting:
		if n.waited(now, c) >= queueTime { // callers over HTTP tell no deadline, and hang up
			n.overloadedUntil = now + overloadLife
		}
		n.turns.remove(c.tenant, func(other *Call) bool { return other == c })
	case policy.Running:
		n.uncount(c)
		// A call that has timed out may have met a stalled range. But if the CPU is short, it may be that all calls time out,
		// and nothing else would lower the limit.
		if took := now - c.at; served || took >= shortTime && n.ShortOfCPU() {
			n.observe(now, c, took*c.countedPart())
		}
	}
	c.State = policy.Idle
}

// observe adds the times of a call that has run.
func (n *Node) observe(now float64, c *Call, took float64) {
	if n.isStalled(now) {
		n.stalledAt = now
	}
	n.progressAt = now
	t, waited := c.tenant, min(c.Age, max(0, c.at-n.stalledAt))
	t.usual[c.kind()] += (min(took, n.limit.stallTime) - t.usual[c.kind()]) / 8
	t.took += waited + took
	if !c.reserved || !n.limit.gated {
		n.limit.observe(c, took)
	}
	// While the limit rises fast, the wait ends by itself.
	if n.showsPile || n.limit.rising {
		waited, took = 0, waited+took
	}
	c.Window.observe(now, waited, took, false)
}

func (n *Node) uncount(c *Call) {
	if c.next != nil {
		c.prev.next, c.next.prev, c.prev, c.next = c.next, c.prev, nil, nil
		n.turns.change(c.tenant, -c.places(), 0)
		n.counted--
		if c.beyond {
			c.beyond, n.beyond = false, n.beyond-1
		}
	}
}

// TickDue reports whether Tick should be called.
func (n *Node) TickDue(now float64) bool { return now >= n.tickedAt+Tick }

// Tick adjusts the limit. runQueueDelay is the mean time for which goroutines have lately waited for a processor.
func (n *Node) Tick(now, runQueueDelay float64) {
	if n.large != nil {
		n.large.Tick(now, runQueueDelay)
	}
	span := now - n.tickedAt
	n.tickedAt = now
	n.limit.tick(now, span/Tick, runQueueDelay)
	for c := n.running.next; c != &n.running && now-c.at > n.limit.stallTime; c = n.running.next {
		n.uncount(c) // I4
	}
	fade := math.Exp(-span / calmTime)
	n.starts, n.refusals, n.span = fade*n.starts, fade*n.refusals, fade*(n.span+span)
	if now >= n.sweptAt+sweepTime {
		n.sweep(now)
	}
}

// Busy reports whether a call has lately found no room.
func (n *Node) Busy(now float64) bool { return now < n.limit.busyUntil }

// IsFull reports whether the node is Busy because of its load. Otherwise a refusal has another cause, such as a failover, or
// the slow calls of one tenant, and does not count as shed.
func (n *Node) IsFull(now float64) bool { return n.Busy(now) && !n.isStalled(now) }

// isStalled reports whether the running calls have all stopped although the CPU has room, as while the oracle has no leader.
func (n *Node) isStalled(now float64) bool {
	return n.turns.running+n.turns.waiting > 0 && now-n.progressAt > n.limit.stallTime && !n.ShortOfCPU()
}

// waited returns how long a waiting call has waited since the last stall.
func (n *Node) waited(now float64, c *Call) float64 {
	if n.isStalled(now) {
		return 0
	}
	return now - max(c.at, n.stalledAt)
}

// Overloaded reports whether the node's queue stands.
func (n *Node) Overloaded(now float64) bool { return now < n.overloadedUntil }

// ShortOfCPU reports whether goroutines have lately had to wait for processors.
func (n *Node) ShortOfCPU() bool { return n.limit.runQueueDelay >= shortOfCPU }

// Calls returns the number of running calls that count towards the limit, and of the waiting ones.
func (n *Node) Calls() (running, waiting int) {
	return n.counted + n.large.counted, n.turns.waiting + n.large.turns.waiting
}

// Pause returns how long a refused caller should wait before it tries again. It changes in steps of pauseMin.
func (n *Node) Pause() float64 {
	return min(pauseMin*(1+math.Floor(pauseFactor/pauseMin*n.refusals/max(n.starts, limitFirst))), pauseMax)
}

// Load describes the time up to a recent Tick.
func (n *Node) Load() *Load { return n.load }

// Counts returns the totals since NewNode.
func (n *Node) Counts() Counts { return n.counts }
