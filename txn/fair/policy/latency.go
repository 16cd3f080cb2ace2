package policy

import "math"

const (
	// slack is added to the times of commands on a calm store. Smaller differences are noise.
	slack = 0.0005
	// A command is slow at slowFactor times the usual p99, and doubtful at doubtFactor times.
	slowFactor, doubtFactor = 3, 1.5
	// A slow command adds 1 to a score, or up to 2 if it is very slow. Any other takes off 0.01, so the score grows only if
	// over 1 % are slow. It also fades with the time constant scoreTime. At harmScore, the light tenants are harmed, so one
	// stall is not enough. Doubtful commands have a score of their own, which makes them uneasy at doubtScore.
	harmScore, doubtScore, scoreTime = 3.5, 2, 2.0
	// The usual p99 is spread times a tenant's median. A store learns its spread within these bounds.
	spreadMin, spreadFirst, spreadMax = 2, 4, 16
	// A read waits readHops times for a processor before and after the part that is timed.
	readHops = 4
	// While there are busy tenants, a median grows by a factor of e in driftTime at most.
	driftTime = 300.0

	// fastestLife is the time after which a store checks whether writes have become slower than its fastest one.
	fastestLife = 60.0
	// fastestGuess stands for the fastest write until one has ended.
	fastestGuess = 0.001
)

// gauge judges the light tenants' commands of one kind.
type gauge struct {
	spread      float64 // 0: spreadFirst
	harm, doubt float64 // see harmScore
	at          float64 // of the last command
}

// times describes a light tenant's commands of one kind.
type times struct {
	usual float64 // the median on a calm store; 0: not known
	low   float64 // the tenth percentile
}

// Observe judges a small command of a light tenant that has just succeeded, and reports whether harm has begun with it. The
// caller observes one command of a kind at a time, so that one stall counts once.
func (s *Store) Observe(now float64, t *Tenant, k *Ticket) (harmBegins bool) {
	g, usual, low := &s.gauges[k.Kind], &t.times[k.Kind].usual, &t.times[k.Kind].low
	took, extra := max(now-k.began, 1e-6), slack
	if k.Kind == SmallRead {
		took, extra = took+readHops*s.runQueueDelay, s.unit() // it may wait for a write of its key
	}
	if *usual == 0 {
		// A tenant that knows the store only under load has never seen a fast command.
		if *usual = min(took, 3*least(s.fastest.shortest, took)); k.Kind == SmallRead {
			*usual = min(took, slack)
		}
		*low = *usual
	}
	if g.spread == 0 {
		g.spread = spreadFirst
	}
	span := max(0, now-g.at)
	excess := took / (g.spread * (*usual + extra)) // 1: the usual p99
	g.harm, g.doubt, g.at = decay(g.harm, span, scoreTime), decay(g.doubt, span, scoreTime), now
	if score(&g.harm, excess/slowFactor, harmScore) {
		harmBegins, s.harmedUntil = now >= s.harmedUntil, now+harmLife
	}
	if score(&g.doubt, min(1, excess/doubtFactor), doubtScore) {
		s.uneasyUntil = now + harmLife
	}
	if s.loaded {
		follow(usual, took > *usual, 0.5, 2*min(span, 1)/driftTime)
	} else {
		follow(usual, took > *usual, 0.5, 0.06)
		follow(&g.spread, excess > 1, 0.99, 0.1)
		g.spread = clamp(g.spread, spreadMin, spreadMax)
	}
	if s.guard.on && s.guard.ease == 1 {
		// The fastest commands are those that met a rest. If they are slow too, the cause is not the tenant that rests.
		follow(low, took > *low, 0.1, 0.1)
		*usual = max(*usual, *low/doubtFactor)
	} else {
		*low = min(*low, *usual)
	}
	return harmBegins
}

// score adds a command to a score, given its time as a multiple of a bound. It reports whether the command was over the
// bound, and the score has reached its limit.
func score(sum *float64, multiple, limit float64) bool {
	if multiple < 1 {
		*sum = max(0, *sum-0.01)
		return false
	}
	*sum = min(limit, *sum+min(multiple, 2))
	return *sum >= limit
}

// follow moves the estimate of a quantile by one relative step, given whether a sample was above it.
func follow(estimate *float64, above bool, quantile, step float64) {
	if above {
		*estimate *= math.Exp(step * quantile)
	} else {
		*estimate *= math.Exp(-step * (1 - quantile))
	}
}

// fastestWrite is the time of a small write that waits for nothing. It falls at once. It rises only by what was measured
// on a calm store, or during a probe, in which the limited tenants have next to nothing in flight. Otherwise a longer queue
// would allow a longer queue.
type fastestWrite struct {
	shortest   float64 // 0: not known
	candidate  float64 // the shortest write that may raise it; 0: none
	probedAt   float64 // when the last probe began
	probeUntil float64 // 0: no probe is on
}

func (f *fastestWrite) value() float64 {
	if f.shortest == 0 {
		return fastestGuess
	}
	return f.shortest
}

// tick adds the shortest write of a tick, or 0. unloaded is true if it may raise the value. A store joins the probes of
// others, whose load would spoil its own.
func (f *fastestWrite) tick(now, shortest float64, unloaded, othersProbe bool) {
	if f.shortest == 0 {
		f.probedAt = now
	}
	if f.shortest = least(f.shortest, shortest); unloaded {
		f.candidate = least(f.candidate, shortest)
	}
	switch age := now - f.probedAt; {
	case f.probeUntil == 0 && (age >= fastestLife || othersProbe && age >= fastestLife/6):
		f.probedAt, f.probeUntil = now, now+max(4*Tick, 10*f.shortest)
	case f.probeUntil != 0 && now >= f.probeUntil:
		f.shortest = clamp(f.candidate, f.shortest, 2*f.shortest)
		f.candidate, f.probeUntil = 0, 0
	}
}
