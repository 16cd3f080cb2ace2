package policy

import (
	"math"

	"github.com/vipkv/vipkv/proto"
)

const (
	// A tenant is quiet up to quietPresence. A command that brings it above burstWork is loud without waiting for a tick.
	quietPresence, burstWork = 4, 32
	// rateTime is the time constant of the moving averages.
	rateTime = 0.5
	// A read from memory takes most of its time outside the gate. It counts as present for readTime.
	readTime = 0.005
	// A tenant's fastest write rises by baseDrift in each tick with writes, so that it follows a lasting change.
	baseDrift = 1.005
	// One read during which the process was stopped would make its tenant look like a flood. So an estimate counts as burstWork at
	// most, or as twice the tenant's highest. That falls by estimateFade with each further one.
	estimateFade = 0.95
	// splitAfter is how long a tenant is held back before TakeSplit names its range.
	splitAfter = 30.0
)

// Background is the tenant that stands for all background work. The commands of the system tenant bypass the gate.
const Background = proto.SystemTenant

// Kind says whether a command should take about as long as others of its kind.
type Kind int

// The kinds of commands.
const (
	Other Kind = iota
	SmallRead
	SmallWrite
	BackgroundStep
)

// Command describes a command that is about to begin.
type Command struct {
	Range proto.RangeID
	Work  float64 // positive
	// Hidden is the part of Work that is not done while the command runs, but in later flushes and compactions.
	Hidden float64
	Kind   Kind
	// OpenEnded is true if the work is known only afterwards, as for a scan.
	OpenEnded bool
	// Continues is true for a later step of a transaction, for which other commands may be waiting (I5).
	Continues bool
}

// Outcome says how a command went.
type Outcome struct {
	// ExtraWork is the work of an open-ended command beyond Command.Work.
	ExtraWork float64
	// Estimated is true if ExtraWork is derived from the command's time.
	Estimated bool
	// Failed is true if the command ended with an error. It says nothing about what the store can do.
	Failed bool
	// Cold is true if the command waited for a read of the disk, and Unlogged if it is a write that needed no log entry.
	Cold, Unlogged bool
}

// isTimed reports whether the command's time shows how long the store takes for a write.
func (c *Command) isTimed(o Outcome) bool {
	return c.Kind == SmallWrite && !o.Failed && !o.Cold && !o.Unlogged
}

// Class says how the gate treats a command.
type Class uint8

// The classes of commands.
const (
	Quiet   Class = iota // it has the right of way
	Passing              // it passes the window, but begins no hold
	Loud
)

// Tenant measures one tenant on one store. The zero value is an idle, quiet tenant.
type Tenant struct {
	Reservation Reservation
	// Usage is changed only by Sample and Store.Tick. Tick needs no lock against Arrive and End, which do not use it.
	Usage Usage

	loud      bool
	wanting   float64 // work in flight or waiting
	commands  int     // in flight or waiting
	countedAt float64 // up to when wanting is in sums
	surcharge float64 // moving average of Outcome.ExtraWork
	estimate  float64 // see estimateFade
	base      float64 // its fastest small write; 0: none
	heldTime  float64 // how long it was held back since TakeSplit last named a range
	lastRange proto.RangeID
	sampledAt float64
	sums      sums
}

// sums is what a tenant has done in one tick.
type sums struct {
	commands, done     float64
	presence           float64 // work times seconds
	writes, slowWrites float64
	fastest            float64 // the shortest small write; 0: none
	covered            float64 // the commands within the reserved rate
}

// Demand is what a tenant asks of a store. Done is work per second. It and Presence are moving averages.
type Demand struct {
	Tenant                 proto.TenantID
	Weight, Done, Presence float64
}

// Usage is a tenant's part of a tick. The caller sets Tenant and Weight.
type Usage struct {
	Demand
	rate, reservedRate     float64 // moving averages of its commands per second, and of those within its reserved rate
	waitingTime            float64 // for how long it has had callerPresence
	likeTime               float64 // see likeTimeMin
	last                   sums
	idle, reserved, loud   bool
	loudUntil, excessUntil float64
}

// Active reports whether the tenant must take part in the next tick even if no command of it arrives until then.
func (t *Tenant) Active() bool {
	return t.sums.commands > 0 || !t.Usage.idle || t.Usage.loud || t.Usage.rate > 0.5
}

// want adds n commands with the given total work to those in flight or waiting. Both may be negative.
func (t *Tenant) want(now float64, n int, work float64) {
	if span := now - t.countedAt; span > 0 {
		t.sums.presence, t.countedAt = t.sums.presence+t.wanting*span, now
	}
	t.wanting, t.commands = t.wanting+work, t.commands+n
	if t.commands == 0 {
		t.wanting = 0 // rounding errors must not add up
	}
}

// Arrive counts a command. To the work of an open-ended one, it adds what such commands usually take. End or Leave must follow.
func (t *Tenant) Arrive(now float64, c *Command) Class {
	if c.OpenEnded {
		c.Work += t.surcharge
	}
	t.want(now, 1, c.Work)
	t.sums.commands, t.lastRange = t.sums.commands+1, c.Range
	covered := t.Reservation.Take(now, c.Work)
	if covered {
		t.sums.covered++
	}
	switch {
	case !covered && (t.loud || t.wanting > burstWork) || c.Kind == BackgroundStep:
		return Loud
	case t.loud || t.base > distantTime: // it is within a loud tenant's reserved rate, or mostly waits for the network
		return Passing
	}
	return Quiet
}

// Leave ends a command that has not begun.
func (t *Tenant) Leave(now float64, c *Command) { t.want(now, -1, -c.Work) }

// End ends a command that has run for the given time.
func (t *Tenant) End(now, took float64, c *Command, o Outcome) {
	t.Leave(now, c)
	t.sums.done += c.Work
	switch {
	case c.OpenEnded:
		if o.Estimated {
			o.ExtraWork = min(o.ExtraWork, max(burstWork, 2*t.estimate))
			t.estimate = max(o.ExtraWork, estimateFade*t.estimate)
		}
		t.surcharge += (o.ExtraWork - t.surcharge) / 4
	case c.Kind == SmallRead:
		t.sums.presence += c.Work * readTime
	case c.isTimed(o):
		t.sums.fastest, t.base = least(t.sums.fastest, took), least(t.base, took)
		// Behind a long queue, too few writes end to reach slowMin. So a very slow one counts as several.
		count := clamp(took/(stallTime+stretch*t.base), 1, slowMin-1)
		if t.sums.writes += count; isSlow(took, t.base) {
			t.sums.slowWrites += count
		}
	}
}

// Sample brings t.Usage up to date, and begins the tenant's next tick.
func (t *Tenant) Sample(now float64) {
	t.want(now, 0, 0)
	u, keep := &t.Usage, math.Exp((t.sampledAt-now)/rateTime)
	u.last, t.sums, t.sampledAt = t.sums, sums{}, now
	u.Done, u.Presence = keep*u.Done+u.last.done/rateTime, keep*u.Presence+u.last.presence/rateTime
	u.rate, u.reservedRate = keep*u.rate+u.last.commands/rateTime, keep*u.reservedRate+u.last.covered/rateTime
	u.waitingTime += Tick
	if u.Presence < callerPresence {
		u.waitingTime = 0
	}
	if u.last.covered < u.last.commands {
		u.excessUntil = now + rateTime
	}
	if u.last.writes > 0 {
		t.base *= baseDrift
	}
	u.idle, u.reserved = t.commands == 0, t.Reservation.Rate > 0 && now >= u.excessUntil
}

// Apply takes over what Store.Tick has found, and reports whether the tenant is loud.
func (t *Tenant) Apply(v *Verdict) (loud bool) {
	t.loud = t.Usage.loud
	if t.loud && v.Mode != Open && t.Usage.Done >= v.dominantWork {
		t.heldTime += Tick
	}
	return t.loud
}

// TakeSplit returns a range that the tenant uses, if it has been held back as a dominant tenant for splitAfter in total since
// it last returned one.
func (t *Tenant) TakeSplit() (id proto.RangeID, ok bool) {
	if t.heldTime < splitAfter {
		return 0, false
	}
	t.heldTime = 0
	return t.lastRange, true
}

// least is min for values of which 0 means none.
func least(a, b float64) float64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

func clamp(x, low, high float64) float64 { return min(max(x, low), high) }
