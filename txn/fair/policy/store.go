package policy

import (
	"maps"
	"math"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

// Tick is the time between two calls of Store.Tick on a store that is in use.
const Tick = 0.05

const (
	// harmLife is how long light tenants count as harmed, or as uneasy, after the command that showed it.
	harmLife = 0.3
	// Light tenants are guarded from an activity of activeMin, which is that of about 50 fast commands a second. Guarding
	// fewer would cost a busy tenant thousands of commands for each of theirs.
	activeMin = 0.75
	// A light tenant that asks for less than slightWork in a unit of time stays light when its commands pile up.
	slightWork = lightWork / 4
	// Rests are halved after each calmTime in which no light tenant was uneasy, and end beyond easeMax. Unease brings them
	// back to full length. They also end after trialTime without harm, because the bursts themselves may cause the unease.
	calmTime, easeMax, trialTime = 2.0, 8, 30.0
	// A tenant that was heavy during harm within blameLife rests again as soon as it is heavy, without new harm.
	blameLife = 120.0
	// freeTime is the time constant of Store.free.
	freeTime = 1.0
)

// Store makes the decisions that concern all tenants of a store. The zero value is an idle store.
type Store struct {
	at           float64 // of the last tick
	asked, light float64 // moving averages of all tenants; light includes the activity of busy ones
	peers        []peer  // sorted by id
	view         *view   // of the last tick
	loaded       bool    // the view has a busy tenant

	gauges                   [Kinds]gauge
	harmedUntil, uneasyUntil float64
	runQueueDelay            float64
	fastest                  fastestWrite

	// free is the work per second of the heavy tenants when they last did not rest, its hidden part, and their work in
	// flight. It begins at 0, so that a short rush, which no compaction has slowed yet, counts for little.
	free  struct{ work, hidden, running float64 }
	guard struct {
		on      bool                       // some tenant rests
		blamed  map[proto.TenantID]float64 // until when; see blameLife
		ease    float64                    // by which rests are divided; see calmTime
		easedAt float64                    // when ease was last set
		trialAt float64                    // see trialTime
	}
	shedUntil map[proto.TenantID]float64 // see keptShed
	limits    bool                       // some tenant has a limit on this store
}

// Verdict is the result of a tick, apart from the tenants' limits.
type Verdict struct {
	// Report is for the other stores. It is nil if the store is idle.
	Report *Report
	// Sliced lists the tenants whose large requests should be divided, and taken one at a time: those that are held on some
	// store, or would rest if they were heavy.
	Sliced []proto.TenantID
	// Guarding is true if a tenant of the view rests.
	Guarding bool
	// Congested is true if background work should yield.
	Congested bool
	// Level is the highest work per second, for each weight, of a tenant that is held on this store; 0: none is.
	Level float64
}

// unit returns the time by which windows and bursts are sized: that of a small write which waits for nothing.
func (s *Store) unit() float64 { return s.fastest.value() + slack }

// Tick makes the decisions for the time until the next tick. usages has a sample of each tenant that had a command since
// the last tick, or was Active then. runQueueDelay is the mean time for which goroutines have lately waited for a processor.
func (s *Store) Tick(now float64, usages []Usage, runQueueDelay float64) Verdict {
	span := max(0, now-s.at)
	s.at, s.runQueueDelay = now, runQueueDelay
	v := s.viewOfPeers(now)
	own, shortest, level := s.sumUp(now, span, usages, v)
	v.addOwn(own)
	wasCalm := !s.loaded
	s.view, s.loaded = v, slices.ContainsFunc(v.members, func(m *member) bool { return m.Busy })
	s.fastest.tick(now, shortest, wasCalm && !s.loaded || s.limits && s.fastest.probeUntil != 0, v.Probing)
	own.Probing = s.fastest.probeUntil != 0

	s.noteShed(now, usages)
	heavy := v.markHeavy()
	if resting := s.chooseResting(now, v, heavy); len(resting) > 0 {
		s.setBursts(now, resting)
	} else {
		s.noteFree(span, heavy)
	}
	if len(heavy) > 0 {
		s.setWindows(v)
	}
	s.limits = slices.ContainsFunc(heavy, func(m *member) bool { return m.limit.Mode != Free && m.wantingHere > 0 })

	verdict := Verdict{Sliced: s.sliced(v), Guarding: s.guard.on, Congested: v.Harmed || s.guard.on && v.Uneasy, Level: level}
	if own.Asked >= 1 || len(own.Tenants) > 0 {
		verdict.Report = own
	}
	return verdict
}

// sumUp returns this store's report, its shortest small write since the last tick, and Verdict.Level.
func (s *Store) sumUp(now, span float64, usages []Usage, peers *view) (r *Report, shortest, level float64) {
	r = &Report{Harmed: now < s.harmedUntil, Uneasy: now < s.uneasyUntil}
	s.asked, s.light = decay(s.asked, span, rateTime), decay(s.light, span, lightTime)
	var noLongerLight float64
	for i := range usages {
		u := &usages[i]
		s.asked, s.light = s.asked+u.asked/rateTime, s.light+u.credit/lightTime
		if m := peers.byTenant[u.Tenant]; u.Busy || m != nil && m.Busy {
			noLongerLight += u.light // I3
		}
		if u.Held {
			level = max(level, 1, u.Done/u.Weight)
		}
		shortest, r.Tenants = least(shortest, u.fastest), addRanked(r.Tenants, &u.Demand)
	}
	s.asked = max(0, s.asked)
	r.Asked, r.Light = s.asked, max(0, s.light-noLongerLight)
	return r, shortest, level
}

// noteShed updates s.shedUntil.
func (s *Store) noteShed(now float64, usages []Usage) {
	maps.DeleteFunc(s.shedUntil, func(_ proto.TenantID, until float64) bool { return now >= until })
	for i := range usages {
		if usages[i].Shed {
			if s.shedUntil == nil {
				s.shedUntil = map[proto.TenantID]float64{}
			}
			s.shedUntil[usages[i].Tenant] = now + trialTime
		}
	}
}

// chooseResting returns the heavy tenants that must rest (I2).
func (s *Store) chooseResting(now float64, v *view, heavy []*member) (resting []*member) {
	g := &s.guard
	maps.DeleteFunc(g.blamed, func(_ proto.TenantID, until float64) bool { return now >= until })
	for _, m := range heavy {
		if _, blamed := g.blamed[m.Tenant]; v.Light >= activeMin && (blamed || v.Harmed) {
			resting = append(resting, m)
		}
	}
	switch {
	case len(resting) == 0:
	case v.Harmed || !g.on:
		g.ease, g.easedAt, g.trialAt = 1, now, now+trialTime
	case v.Uneasy:
		g.ease, g.easedAt = 1, now
	case now-g.easedAt >= calmTime:
		g.ease, g.easedAt = 2*g.ease, now
	}
	if len(resting) > 0 && (g.ease > easeMax || now >= g.trialAt) {
		g.blamed, resting = nil, nil
	}
	if g.on = len(resting) > 0; g.on && g.blamed == nil {
		g.blamed = map[proto.TenantID]float64{}
	}
	for _, m := range resting {
		if v.Harmed {
			g.blamed[m.Tenant] = now + blameLife
		}
	}
	return resting
}

// noteFree adds a tick in which nobody rests to s.free.
func (s *Store) noteFree(span float64, heavy []*member) {
	var all Demand
	for _, m := range heavy {
		all.add(&m.Demand, 1)
	}
	if all.Pressing {
		step := 1 - math.Exp(-min(span, 2*Tick)/freeTime)
		s.free.work += step * (all.Done - s.free.work)
		s.free.running += step * (all.Running - s.free.running)
		s.free.hidden += step * (all.Hidden - s.free.hidden)
	}
}

// sliced returns Verdict.Sliced.
func (s *Store) sliced(v *view) (tenants []proto.TenantID) {
	if v.Light >= activeMin {
		tenants = slices.Sorted(maps.Keys(s.guard.blamed))
	}
	for _, m := range v.members {
		if m.Held && !slices.Contains(tenants, m.Tenant) {
			tenants = append(tenants, m.Tenant)
		}
	}
	return tenants
}

// LimitOf returns the limit of a tenant whose usage was passed to the last Tick.
func (s *Store) LimitOf(u *Usage) (l Limit) {
	m := s.view.byTenant[u.Tenant]
	if !u.Busy {
		elsewhere := m != nil && m.busyElsewhere
		return Limit{BusyElsewhere: elsewhere,
			Slight: !elsewhere && u.light >= activeMin/2 && u.Asked*s.unit() < slightWork}
	}
	if m == nil || m.limit.Mode == Free {
		return Limit{}
	}
	l = m.limit
	l.StallTime = s.stallTime()
	if s.fastest.probeUntil != 0 {
		l.Work, l.BurstTime = min(l.Work, lightWork), 0
	}
	return l
}
