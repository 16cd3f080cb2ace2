package fair

import (
	"math"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
)

const (
	tickInterval = 100 * time.Millisecond
	// rateTime is the time constant of the moving average of a tenant's work.
	rateTime = 400 * time.Millisecond
	// A tenant counts as paced for pacedLife after one of its commands has waited.
	pacedLife = 500 * time.Millisecond
	// accountLife is how long the account of an idle tenant is kept, at least.
	accountLife = time.Minute
	// dominantAfter is how long a tenant is paced before Dominant returns it.
	dominantAfter = 30 * time.Second
	// heardMax bounds the strains from other stores in one tick.
	heardMax = 16
	// finishedUnit is the work of a small put in Pacer.finished, which is an integer.
	finishedUnit = 1 << 10
)

// datedStrain is the strain that a tick has found.
type datedStrain struct {
	Strain
	at time.Duration
}

// Strain returns the lightest tenant that the last tick found strained, for other stores to Hear.
func (p *Pacer) Strain() (Strain, bool) {
	s := p.strain.Load()
	if s == nil {
		return Strain{}, false
	}
	if p.cfg.Clock()-s.at > tickInterval {
		p.strain.CompareAndSwap(s, nil)
		return Strain{}, false
	}
	return s.Strain, true
}

// Hear records the strain of another store.
func (p *Pacer) Hear(s Strain) {
	if !(s.Level >= 0) {
		return
	}
	now := p.cfg.Clock()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.forgetOldStrainsLocked(now)
	if len(p.mu.heard) == 0 {
		p.mu.heardFrom = now
	}
	if len(p.mu.heard) < heardMax && !slices.Contains(p.mu.heard, s) {
		p.mu.heard = append(p.mu.heard, s)
	}
}

// forgetOldStrainsLocked drops what was heard while no command ran a tick.
func (p *Pacer) forgetOldStrainsLocked(now time.Duration) {
	if now-p.mu.heardFrom > rateTime {
		p.mu.heard = p.mu.heard[:0]
	}
}

func (p *Pacer) tickIfDue(now time.Duration) {
	if due := p.nextTick.Load(); int64(now) >= due && p.nextTick.CompareAndSwap(due, int64(now+tickInterval)) {
		p.tick(now)
	}
}

// tick sums up the accounts in use, publishes this store's strain, and adjusts the limit.
func (p *Pacer) tick(now time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	span := now - p.mu.lastTick
	elapsed := min(span, pacedLife)
	p.mu.lastTick = now
	p.mu.throughput = smooth(p.mu.throughput, float64(p.finished.Swap(0))/finishedUnit, span)
	s := summary{load: load{throughput: p.mu.throughput}}
	p.mu.inUse = slices.DeleteFunc(p.mu.inUse, func(a *account) bool {
		weight := p.cfg.Weight(a.tenant)
		a.mu.Lock()
		defer a.mu.Unlock()
		a.weight = weight
		s.addLocked(a, now, elapsed)
		a.listed = len(a.queue) > 0 || a.rate > levelMin/10 || now-a.lastUse <= tickInterval
		return !a.listed
	})
	for _, a := range p.mu.inUse { // only ticks change rate and weight
		if a.rate >= heavyShare*s.topLevel*a.weight {
			s.heavy += a.rate
		}
	}
	p.fastestWrite.Store(int64(p.mu.writes.add(now, s.fastestWrite, storeFastestLife)))
	congested := p.mu.congestion.add(s.timed, s.congested)
	p.forgetOldStrainsLocked(now)
	strains := p.mu.heard
	if s.strained {
		s.lightest.Congested = congested
		strains = append(strains, s.lightest)
		p.strain.Store(&datedStrain{s.lightest, now})
	} else {
		p.strain.Store(nil)
	}
	if slices.ContainsFunc(strains, func(s Strain) bool { return s.Congested }) {
		p.strainedAt.Store(int64(now))
	}
	p.mu.step(now, s.load, strains)
	p.mu.heard = strains[:0]
	p.limit.Store(math.Float64bits(p.mu.limit))
	if now >= p.mu.nextSweep {
		p.mu.nextSweep = now + accountLife
		p.sweepLocked(now)
	}
}

// smooth adds the work of a span of time to a moving average of work per second.
func smooth(rate, work float64, span time.Duration) float64 {
	return max(0, (rate*rateTime.Seconds()+work)/(rateTime+span).Seconds())
}

// summary is what a tick learns from the accounts.
type summary struct {
	load
	timed, congested int // tenants with small commands, and those among them whose average command was slow
	fastestWrite     time.Duration
	strained         bool
	lightest         Strain // valid if strained
}

// addLocked adds an account to the summary, and begins the account's next tick.
func (s *summary) addLocked(a *account, now, elapsed time.Duration) {
	if span := now - a.ratedAt; span > 0 {
		a.rate, a.used, a.ratedAt = smooth(a.rate, a.used, span), 0, now
	}
	level := a.rate / a.weight
	s.total += a.rate
	if level > s.topLevel {
		s.top, s.topLevel = a.tenant, level
	}
	s.fastestWrite = least(s.fastestWrite, a.writes.fastest)
	var v verdict
	a.reads.judge(&v)
	a.writes.judge(&v)
	a.timed = 0
	if a.delayedAt != 0 && now-a.delayedAt < pacedLife {
		s.pacedWeight += a.weight
		a.pacedFor += elapsed
		return
	}
	s.unpaced += a.rate
	if v.timed {
		s.timed++
	}
	if v.congested {
		s.congested++
	}
	if v.strained && (!s.strained || level < s.lightest.Level) {
		s.strained, s.lightest = true, Strain{Tenant: a.tenant, Level: level}
	}
}

// congestion is a moving count of tenants' verdicts. One slow sync is not congestion, and neither are a few slow
// tenants among many.
type congestion struct{ timed, congested float64 }

// add adds the verdicts of a tick, and reports whether the store is congested.
func (c *congestion) add(timed, congested int) bool {
	if timed > 0 {
		c.timed = 0.8*c.timed + 1
		c.congested = 0.8*c.congested + min(1, 2*float64(congested)/float64(timed))
	}
	return c.congested >= 2 && c.congested >= c.timed/2
}

// sweepLocked drops the accounts of idle tenants.
func (p *Pacer) sweepLocked(now time.Duration) {
	p.accounts.Range(func(tenant, v any) bool {
		a := v.(*account)
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.dropped = !a.listed && now-a.lastUse > accountLife; a.dropped {
			p.accounts.Delete(tenant)
		}
		return true
	})
}

// Dominance names a tenant that is paced for the sake of others, and a range on which it waits.
type Dominance struct {
	Tenant proto.TenantID
	Range  proto.RangeID
}

// Dominant returns the tenants that have been paced for dominantAfter in total since it last returned them.
func (p *Pacer) Dominant() (found []Dominance) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.mu.inUse {
		a.mu.Lock()
		if a.pacedFor >= dominantAfter {
			a.pacedFor, found = 0, append(found, Dominance{a.tenant, a.pacedRange})
		}
		a.mu.Unlock()
	}
	return found
}
