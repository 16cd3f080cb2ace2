package policy

import (
	"math"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

const (
	// waitMax is the longest wait. It is below the time after which a router or an SDK gives up an attempt.
	waitMax = 0.7
	// stepWaitMax is the longest wait of a command that continues a transaction. The SDK allows a commit a second for
	// each 4,096 keys, which are four slices to write and four to settle.
	stepWaitMax = 0.1
	// restMax bounds a rest, with all that is left of earlier ones.
	restMax = 0.5
	// A burst may begin up to early before its time, because a timer cannot wait for less. A burst that begins up to late
	// after its time shortens the next rest. Neither changes the tenant's share.
	early, late = 0.0002, 0.002
	// queueMax bounds the waiting commands of a tenant, other than those that continue transactions.
	queueMax = 8192
)

// State is the state of a command that has arrived.
type State int

// The states of a command.
const (
	Started State = iota
	Waiting
	Refused
)

// Waiter is a command that has had to wait.
type Waiter struct {
	Ticket // valid once State is Started
	State  State
	Owner  any     // for the caller
	until  float64 // when it is refused, or started regardless of the limit if it continues a transaction
}

// gate enforces a tenant's Limit.
type gate struct {
	// steps are the waiters that continue transactions, and fresh the others. Both are in order of arrival.
	steps, fresh []*Waiter
	queuedWork   float64
	nextUntil    float64 // at or before the until of all waiters
	// lead is the work by which steps have got ahead while fresh commands waited. Steps go first unless it is positive, so
	// that a long transaction does not shut out the tenant's other commands.
	lead float64
	// pass is the work of fresh commands that may begin whatever the limit. Overdue steps can prolong a rest for as long as
	// they go on, so they renew it to lightWork, at most once in stepWaitMax (I4). passAt is when they last did.
	pass, passAt float64

	// round numbers the commands that count towards the limit. It grows when those in flight are written off.
	round      uint64
	inFlight   float64               // their work
	ranges     map[proto.RangeID]int // their number, by range
	progressAt float64               // when the first of them began, or one ended in good time
	// stalled has the ranges of commands that were written off, each with the time from which one command may try it.
	stalled map[proto.RangeID]float64

	resumeAt float64 // the end of the rest
	burst    burst
	// speed has moving averages of the work and the duration of bursts.
	speed struct{ work, took float64 }
}

// burst is the commands that have begun since none that counts was in flight.
type burst struct{ began, work, hidden float64 }

// Arrive decides about a command, whose caller can wait for the given time. It returns a ticket if the state is Started,
// and a waiter if it is Waiting. In the latter case, the caller then calls Advance.
func (t *Tenant) Arrive(now float64, c Command, patience float64) (Ticket, *Waiter, State) {
	k := Ticket{Command: c}
	if c.OpenEnded {
		k.surcharge, k.Work = t.surcharge, c.Work+t.surcharge
	}
	state, counts := Started, t.limit.Mode != Free
	patience = min(patience, waitMax)
	if counts {
		state, counts = t.decide(now, &k.Command, patience)
	}
	if state != Started {
		t.heldUntil, t.heldRange = now+heldFor, c.Range
	}
	if state == Refused {
		return Ticket{}, nil, Refused
	}
	t.want(now, 1, k.Work)
	t.checkBusy(now)
	if state == Started {
		t.start(now, &k, counts)
		return k, nil, Started
	}
	w := &Waiter{Ticket: k, State: Waiting, until: now + patience}
	if c.Continues {
		w.until = now + min(patience, stepWaitMax)
	}
	if !t.Waits() || w.until < t.nextUntil {
		t.nextUntil = w.until
	}
	q := t.queueOf(w)
	*q, t.queuedWork = append(*q, w), t.queuedWork+k.Work
	return Ticket{}, w, Waiting
}

// decide returns the state of a command that arrives under a limit, and whether it counts towards the limit if it starts.
func (t *Tenant) decide(now float64, c *Command, patience float64) (state State, counts bool) {
	if tryAt, stalled := t.stalled[c.Range]; stalled {
		if !c.Continues && now < tryAt {
			return Refused, false
		}
		t.stalled[c.Range] = now + t.limit.StallTime
		return Started, false
	}
	if !t.Waits() && t.fits(now, c.Work) {
		return Started, true
	}
	if t.takePass(c) {
		return Started, false
	}
	expected := max(0, t.resumeAt-now)
	if rate := max(t.usage.Done, t.limit.Rate); rate > 0 { // the first is too low when a load has just begun
		expected += t.queuedWork / rate
	}
	if !c.Continues && (expected > patience || len(t.fresh) >= queueMax) {
		return Refused, false
	}
	return Waiting, true
}

// takePass reports whether gate.pass has room for a command, and takes that room.
func (t *Tenant) takePass(c *Command) bool {
	if c.Continues || c.Work > t.pass {
		return false
	}
	t.pass -= c.Work
	return true
}

// Limited reports whether the tenant's commands may have to wait.
func (t *Tenant) Limited() bool { return t.limit.Mode != Free }

// Waits reports whether commands of the tenant are waiting.
func (t *Tenant) Waits() bool { return len(t.steps)+len(t.fresh) > 0 }

func (t *Tenant) queueOf(w *Waiter) *[]*Waiter {
	if w.Continues {
		return &t.steps
	}
	return &t.fresh
}

// fits reports whether the limit lets a command begin now.
func (t *Tenant) fits(now, work float64) bool {
	switch {
	case t.limit.Mode == Free:
		return true
	case now < t.resumeAt-early:
		return false
	case len(t.ranges) == 0: // I4
		return true
	case t.limit.Mode == Window:
		return t.inFlight+work <= t.limit.Work
	}
	return t.burst.work+work <= t.limit.burstSize(t.speed.work, t.speed.took)
}

func (t *Tenant) start(now float64, k *Ticket, counts bool) {
	t.count(now)
	k.began, t.running, t.sums.asked = now, t.running+k.Work, t.sums.asked+k.Work
	if !counts {
		return
	}
	if len(t.ranges) == 0 {
		t.inFlight, t.progressAt, t.burst = 0, now, burst{began: now}
	}
	k.round, t.inFlight = t.round, t.inFlight+k.Work
	t.ranges[k.Range]++
	t.burst.work, t.burst.hidden = t.burst.work+k.Work, t.burst.hidden+k.Hidden
}

// leaveGate is the part of End that concerns the limit.
func (t *Tenant) leaveGate(now float64, k *Ticket, o Outcome) {
	if t.limit.Mode == Free {
		return
	}
	took := now - k.began
	inTime := took < t.limit.StallTime
	if inTime || !o.Failed {
		delete(t.stalled, k.Range)
	}
	if k.round != t.round {
		return
	}
	if t.inFlight -= k.Work; inTime {
		t.progressAt = now
	}
	if t.ranges[k.Range]--; t.ranges[k.Range] == 0 {
		delete(t.ranges, k.Range)
	}
	switch {
	case t.limit.Mode == Window && k.Work > t.limit.Work:
		// The command has had more than the tenant's share while it ran.
		t.resumeAt = now + min(restMax, took*(min(k.Work/t.limit.Work, 1/t.limit.Share)-1))
	case t.limit.Mode == Bursts && len(t.ranges) == 0:
		t.endBurst(now)
	}
}

// endBurst begins a rest.
func (t *Tenant) endBurst(now float64) {
	b, took := t.burst, now-t.burst.began
	// A burst that has left nobody waiting may have been too small to show the speed.
	if t.limit.BurstTime > 0 && (t.Waits() || b.work*t.speed.took > t.speed.work*took) {
		t.speed.work += (b.work - t.speed.work) / 8
		t.speed.took += (took - t.speed.took) / 8
	}
	t.resumeAt = min(max(t.resumeAt, b.began-late)+t.limit.cycle(b, took), now+restMax)
}

// Advance starts and refuses waiting commands, and appends them to decided. While commands wait, it must be called again
// at the time next at the latest, and after each End, Leave and SetLimit.
func (t *Tenant) Advance(now float64, decided []*Waiter) (_ []*Waiter, next float64) {
	stalls := t.Waits() && len(t.ranges) > 0 && now >= t.progressAt+t.limit.StallTime
	if stalls { // I7
		for id := range t.ranges {
			t.stalled[id] = now + t.limit.StallTime
		}
		t.writeOff()
		decided = t.expire(now, decided)
	}
	for t.Waits() {
		q := &t.fresh
		if len(t.fresh) == 0 || len(t.steps) > 0 && t.lead <= 0 {
			q = &t.steps
		}
		w := (*q)[0]
		if !t.fits(now, w.Work) {
			break
		}
		(*q)[0], *q = nil, (*q)[1:]
		t.admit(now, w, t.limit.Mode != Free)
		decided = append(decided, w)
	}
	if t.Waits() && now >= t.nextUntil {
		decided = t.expire(now, decided)
	}
	if !t.Waits() {
		t.queuedWork, t.lead = 0, 0
		return decided, math.Inf(1)
	}
	next = t.nextUntil
	if now < t.resumeAt-early {
		next = min(next, t.resumeAt)
	}
	if len(t.ranges) > 0 {
		next = min(next, t.progressAt+t.limit.StallTime)
	}
	return decided, next
}

// admit starts a waiter that has left its queue.
func (t *Tenant) admit(now float64, w *Waiter, counts bool) {
	w.State, t.queuedWork = Started, t.queuedWork-w.Work
	switch {
	case len(t.fresh) == 0:
		t.lead = 0
	case w.Continues:
		t.lead = min(t.lead, 0) + w.Work
	default:
		t.lead -= w.Work
	}
	t.start(now, &w.Ticket, counts)
}

// expire decides about the waiters whose time is up, about those for stalled ranges, and about those that pass.
func (t *Tenant) expire(now float64, decided []*Waiter) []*Waiter {
	t.nextUntil = math.Inf(1)
	leaves := func(w *Waiter) bool {
		_, stalled := t.stalled[w.Range]
		switch {
		case !stalled && t.takePass(&w.Command):
			t.admit(now, w, false)
		case now < w.until && !stalled:
			t.nextUntil = min(t.nextUntil, w.until)
			return false
		case w.Continues:
			t.admit(now, w, !stalled)
			if now >= t.passAt+stepWaitMax {
				t.pass, t.passAt = lightWork, now
			}
		default:
			t.refuse(now, w)
		}
		decided = append(decided, w)
		return true
	}
	t.steps = slices.DeleteFunc(t.steps, leaves)
	t.fresh = slices.DeleteFunc(t.fresh, leaves)
	return decided
}

// refuse ends a waiter that has left its queue (I5).
func (t *Tenant) refuse(now float64, w *Waiter) {
	w.State, t.queuedWork = Refused, t.queuedWork-w.Work
	t.want(now, -1, -w.Work)
}

// Leave removes a waiter whose caller has given up. Its state must be Waiting.
func (t *Tenant) Leave(now float64, w *Waiter) {
	q := t.queueOf(w)
	at := slices.Index(*q, w)
	*q = slices.Delete(*q, at, at+1)
	t.refuse(now, w)
}

// writeOff stops counting the commands in flight.
func (t *Tenant) writeOff() {
	t.round++
	clear(t.ranges)
}

// SetLimit changes the tenant's limit. If commands are waiting, the caller then calls Advance.
func (t *Tenant) SetLimit(l Limit) {
	if l.Mode != t.limit.Mode {
		t.writeOff()
		t.ranges, t.stalled, t.resumeAt = nil, nil, 0
		if l.Mode != Free {
			t.ranges, t.stalled = map[proto.RangeID]int{}, map[proto.RangeID]float64{}
		}
	}
	t.limit = l
}
