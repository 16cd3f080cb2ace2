package policy

import (
	"math"

	"github.com/vipkv/vipkv/proto"
)

const (
	// A tenant is busy for busyFor after it had more than lightWork in flight or waiting. It is also busy at busyRate work
	// per second, because reads from memory are too short to be in flight together.
	lightWork = 8
	busyFor   = 1.0
	busyRate  = lightWork / 0.001
	// rateTime is the time constant of the moving averages of work, and lightTime that of light tenants' activity.
	rateTime, lightTime = 0.5, 1.0
	// A light tenant's activity is the time that its commands take, plus commandCredit for each, per second. So one caller
	// that never pauses is active however slow its commands are. One Sample adds at most sampleCreditMax, so that activity
	// fades within two seconds.
	commandCredit, sampleCreditMax = 0.015, 4 * Tick
	// heldFor is how long a tenant counts as held after one of its commands has waited.
	heldFor = 1.0
	// splitAfter is how long a tenant is held before TakeSplit names its range.
	splitAfter = 30.0
)

// Kind says whether a command should take about as long as others of its kind.
type Kind int

// The kinds of commands.
const (
	Other Kind = iota
	SmallRead
	SmallWrite
	Kinds // the number of kinds
)

// Command describes a command that is about to begin.
type Command struct {
	Range proto.RangeID
	Work  float64 // positive
	// Hidden is the part of Work that is not done while the command runs. Large values are flushed and compacted later,
	// and a read from memory mostly costs its way through the network.
	Hidden float64
	Kind   Kind
	// OpenEnded is true if the work is known only afterwards, as for a scan.
	OpenEnded bool
	// Continues is true for a later step of a transaction, for which other commands may be waiting (I6).
	Continues bool
}

// Outcome says how a command went.
type Outcome struct {
	// ExtraWork is the work of an open-ended command beyond Command.Work.
	ExtraWork float64
	// Failed is true if the command ended with an error. It says nothing about what the store can do.
	Failed bool
	// Untypical is true if the command's time does not compare with others of its kind, as for a write that needed no
	// log entry, or a command that waited for a read of the disk.
	Untypical bool
}

// Ticket stands for a command that has begun.
type Ticket struct {
	Command
	began     float64
	surcharge float64 // the part of Work that is a guess at Outcome.ExtraWork
	round     uint64  // gate.round if the command counts towards a limit, else 0
}

// Tenant is the state of one tenant on one store. The zero value is an idle tenant without a limit.
type Tenant struct {
	limit Limit
	gate

	wanting   float64 // work in flight or waiting
	running   float64 // work in flight
	commands  int     // in flight or waiting
	countedAt float64 // up to when wanting and running are in sums
	surcharge float64 // moving average of Outcome.ExtraWork

	busyUntil, heldUntil float64
	heldTime             float64       // how long the tenant was held since TakeSplit last named a range
	heldRange            proto.RangeID // of the last command that waited

	times     [Kinds]times // only Store.Observe uses them
	usage     Usage        // from the last Sample
	sampledAt float64
	sums      sums
}

// sums is what a tenant has done since the last Sample.
type sums struct {
	asked, done, hidden float64 // work
	wanting, running    float64 // work times seconds
	credit              float64 // see commandCredit
	fastest             float64 // the shortest small write; 0: none
	pressing            bool
}

// Demand is what a tenant asks of a store, or of a view. Its figures are moving averages.
type Demand struct {
	Tenant proto.TenantID
	Weight float64
	// Work per second: of the commands that begin, of those that succeed, and the hidden part of the latter.
	Asked, Done, Hidden float64
	// Work in flight or waiting, and work in flight.
	Wanting, Running float64
	// Busy: see busyFor. Pressing is true if the tenant gave cause for that in the last tick. Held: see heldFor.
	Busy, Pressing, Held bool
}

// Usage is a tenant's part of a tick. The caller of Tenant.Sample sets Tenant, and Weight and Shed of a busy or held tenant.
type Usage struct {
	Demand
	Shed          bool    // the node is shedding its calls
	light         float64 // moving average of the tenant's activity; see commandCredit
	asked, credit float64 // since the tick before
	fastest       float64
	active        bool
}

// Active reports whether the tenant must take part in the next tick even if no command of it arrives until then.
func (u *Usage) Active() bool { return u.active }

// want adds n commands with the given total work to those in flight or waiting. Both may be negative.
func (t *Tenant) want(now float64, n int, work float64) {
	t.count(now)
	t.wanting = max(0, t.wanting+work)
	if t.commands += n; t.commands == 0 { // rounding errors must not add up
		t.wanting, t.running = 0, 0
	}
}

// count brings the sums up to date. It must precede each change of wanting and running.
func (t *Tenant) count(now float64) {
	if span := now - t.countedAt; span > 0 {
		t.sums.wanting += t.wanting * span
		t.sums.running += t.running * span
		t.countedAt = now
	}
}

// checkBusy makes the tenant busy if it has too much in flight. A slow store makes the commands of a light tenant pile
// up, so one that asks for little work may have more.
func (t *Tenant) checkBusy(now float64) {
	bound := float64(lightWork)
	if t.limit.Slight {
		bound = depthMin
	}
	if t.wanting > bound {
		t.busyUntil, t.sums.pressing = now+busyFor, true
	}
}

// Surges reports whether the tenant has no limit, and has begun more since the last Sample than a window holds, and than in
// the half second before. If Verdict.Sliced has the tenant, the next tick should follow at once: a few milliseconds can
// bring work for seconds.
func (t *Tenant) Surges() bool {
	return t.limit.Mode == Free && t.sums.asked > max(depthMin, rateTime*t.usage.Asked)
}

// Light reports whether the tenant is light, here and on the other stores of the view.
func (t *Tenant) Light(now float64) bool { return now >= t.busyUntil && !t.limit.BusyElsewhere }

// End ends a command. If commands are waiting, the caller then calls Advance.
func (t *Tenant) End(now float64, k *Ticket, o Outcome) {
	t.count(now)
	t.running = max(0, t.running-k.Work)
	t.want(now, -1, -k.Work)
	took, work := max(0, now-k.began), k.Work-k.surcharge+o.ExtraWork
	if k.OpenEnded {
		t.sums.asked += work - k.Work
		t.surcharge += (o.ExtraWork - t.surcharge) / 8
	}
	if !o.Failed {
		t.sums.done, t.sums.hidden = t.sums.done+work, t.sums.hidden+k.Hidden
		if k.Kind == SmallWrite && !o.Untypical {
			t.sums.fastest = least(t.sums.fastest, took)
		}
	}
	if t.Light(now) || t.wanting+k.Work <= lightWork { // a busy tenant may be about to become light
		t.sums.credit += commandCredit + took
	}
	t.leaveGate(now, k, o)
}

// Sample returns the tenant's usage, and begins its next tick.
func (t *Tenant) Sample(now float64) Usage {
	t.count(now)
	t.checkBusy(now)
	u, s, span := &t.usage, t.sums, max(now-t.sampledAt, 1e-9)
	t.sums, t.sampledAt = sums{}, now
	keep := math.Exp(-span / rateTime)
	u.Asked = max(0, keep*u.Asked+s.asked/rateTime)
	u.Done, u.Hidden = keep*u.Done+s.done/rateTime, keep*u.Hidden+s.hidden/rateTime
	u.Wanting, u.Running = keep*u.Wanting+(1-keep)*s.wanting/span, keep*u.Running+(1-keep)*s.running/span
	u.asked, u.credit, u.fastest = s.asked, min(s.credit, sampleCreditMax), s.fastest
	u.light = decay(u.light, span, lightTime) + u.credit/lightTime
	// Reads from memory that are held back fall below busyRate, and must not count as light for that.
	if s.asked > 0 && !t.limit.Slight && (u.Asked > busyRate || now < t.heldUntil && u.Hidden > busyRate/20) {
		t.busyUntil, s.pressing = now+busyFor, true
	}
	u.Busy, u.Pressing, u.Held = now < t.busyUntil, s.pressing, now < t.heldUntil
	if u.Held {
		t.heldTime += min(span, 2*Tick)
	}
	u.active = u.Busy || u.Held || t.commands > 0 || u.light > 0.1
	return *u
}

// TakeSplit returns a range on which the tenant waits, if the tenant has been held for splitAfter in total since it last
// returned one.
func (t *Tenant) TakeSplit() (id proto.RangeID, ok bool) {
	if t.heldTime < splitAfter {
		return 0, false
	}
	t.heldTime = 0
	return t.heldRange, true
}

// decay returns what is left of a value after a span of time.
func decay(value, span, timeConstant float64) float64 { return value * math.Exp(-span/timeConstant) }

// least is min for values of which 0 means none.
func least(a, b float64) float64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

func clamp(x, low, high float64) float64 { return min(max(x, low), high) }
