package policy

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

// Tick is the time between two calls of Store.Tick on a store that is in use.
const Tick = 0.05

const (
	// A command is slow if it takes stretch times the fastest write, and a small write if it takes jitter more than that.
	stretch, jitter = 3, 0.002
	// usualBase stands in for the fastest write until there is one. That may rise after each baseTime.
	usualBase, baseTime = 0.001, 2.0
	// Load slows even the fastest writes. Their recent time rises by at most recentDrift in a tick.
	recentDrift = 1.1
	// A store that has only ever been busy would take its queue for distance. So unless its writes are fast, it has half of the
	// smallest windows for probeTime in each probeInterval.
	probeTime, probeInterval = 0.3, 20.0
	// Writes that take distantTime at best mostly wait for the network.
	distantTime = 0.015
	// A store is strained if goroutines wait shortOfCPU for a processor on average, or if slowShare of the writes and at least
	// slowMin are slow. The gate removes most of these signs, so while it is not open, 1/signFactor of them is enough.
	shortOfCPU, slowShare, slowMin, signFactor = 0.0005, 0.1, 5, 4
	// strainLife is how long strain is remembered, and memory how long all else is.
	strainLife, memory = 10.0, 1.0
	// A flood makes the commands of a quiet tenant pile up. So a tenant that does less than slightWork a second stays quiet up to
	// slightShare of the loudest one's presence.
	slightWork, slightShare = 250, 0.5
	// The largest tenants of ordinary traffic stand out now and then by chance, and more often while they are held back. So below
	// a gap of clearGap, tenants dominate only if they have stood out for steadyShare of about the last steadyTime.
	clearGap, steadyShare, steadyTime = 2 * dominantGap, 0.6, 2.0
	// A dominant tenant's next burst would begin before a tick sees it. So that tenant is a suspect for suspectLife.
	suspectLife = 120.0
	// A window holds what the store does in stretch times its fastest write, plus a queue time. The first is for the sake of quiet
	// tenants or of weights. The second leaves batches large enough for nearly the full rate.
	guardedQueueTime, wideQueueTime = 0.01, 0.04
	// Without holds, only the window protects a command, so it shrinks by up to unheldCut. A small reservation must cost little, so
	// in the mode Shared it does so in full only if the protected commands are fullGainShare of the work.
	unheldCut, fullGainShare = 0.65, 0.25
	// Slices double the work of a commit, so they end with the narrow window. For lingerTime, the mode Guarded may still be the cause.
	lingerTime = 4.0
	// A node is overrun if it sheds overrunShare of its calls. It is swamped if Signals.Excess reaches swampedShare.
	overrunShare, swampedShare = 0.02, 0.25
	// Small batches cost loud tenants the same however few calls gain from them. So protection begins at quietRateMin quiet commands
	// a second, and is complete at quietRateFull.
	quietRateMin, quietRateFull = 5, 60
	// From quietRateDense on, a quiet command is always in flight. Holds would then idle the store, and still miss a third of them.
	quietRateDense = 600
	// Fewer than quietRateFew quiet commands a second do not hold back a crowd, whose own members may make them.
	quietRateFew = 40
	// A caller that waits for its answers makes few calls only because of the flood. So a quiet tenant counts as quietRateFew once
	// it has had callerPresence for callerTime.
	callerPresence, callerTime = 0.7, 1.5
)

func isSlow(took, base float64) bool { return took > stretch*base+jitter }

// Mode says what the gate does.
type Mode uint8

// The modes.
const (
	Open    Mode = iota // all commands begin at once
	Shared              // loud tenants share a window, which the others pass
	Guarded             // they also give way to quiet ones
)

// Processors is the number of a node's CPUs.
type Processors int

// scarcity returns 1 on up to two processors, and less on more. Measures that leave the whole machine idle shrink with it.
func (p Processors) scarcity() float64 { return 2 / float64(max(p, 2)) }

// windowMin returns the size of the smallest window. Smaller batches would lower the rate, and so the window, further.
func (p Processors) windowMin() float64 { return max(2*burstWork, burstWork/p.scarcity()) }

// Signals is what a tick needs to know besides the tenants' usage.
type Signals struct {
	// RunQueueDelay is the mean time for which goroutines have waited for a processor since the last tick.
	RunQueueDelay float64
	// Calls run or wait at this node. Shed is the share of its calls that it has lately lost, and Excess the part of that share
	// which lies beyond the most that it has lately served.
	Calls, Shed, Excess float64
	// Late is true if a call is about to fail because its tenant is held back.
	Late bool
	// Indebted is true if the engine's compactions have fallen behind.
	Indebted bool
	// Drained is Gate.Drained.
	Drained bool
}

// Verdict is the result of a tick.
type Verdict struct {
	Mode Mode
	// Care is 0 unless the mode is Guarded. It rises with the quiet rate, and falls with the processors.
	Care float64
	// BackgroundCare is Care for background work, which gives way on a strained store in any mode.
	BackgroundCare float64
	// Busy is true if this store or one that shares ranges is strained by more than slight work.
	Busy bool
	// Slices is true if large requests should be divided. While the mode is Open, that holds only for the Suspects.
	Slices bool
	// Tentative is true if a flood is held back as long as its calls do not pile up. They must then wait where they can be counted.
	Tentative bool
	// Promised is true if loud tenants wait for the sake of a reservation.
	Promised bool
	// Suspects are the tenants whose next loud command must be preceded by Store.Relapse and a tick.
	Suspects []proto.TenantID
	// Level is the highest work per second, divided by its weight, of a loud tenant. It is 0 while the mode is Open.
	Level float64
	// Report is for the other stores.
	Report Report

	base, target float64 // the time of the fastest write, and that which loud commands should take
	nearTime     float64 // load alone explains a write that takes so long
	shortOfCPU   bool    // slow writes are then a weak sign of distance
	smallest     float64 // this store's part of Processors.windowMin
	floor        float64 // the least size of a window, before the portion
	loudWork     float64 // per second
	portion      float64 // see view.portion
	dominantWork float64 // the work per second from which a tenant is dominant
}

// Store decides which tenants of a store are loud, and whether they are held back.
type Store struct {
	Processors Processors

	peers    []peer
	crowd    crowd
	backlog  backlog
	mode     Mode
	tickedAt float64
	// base is the time of the fastest small write, and fastest that since learnedAt.
	base, fastest, learnedAt float64
	recent                   float64 // see recentDrift
	// A moving average, and sums that fade.
	runQueueDelay, writes, slowWrites float64
	calmShare                         float64 // moving average of the share of slow writes without loud work
	stoodOut, stoodOutAt              float64 // see steadyShare
	probeAt, divisor, undivided       float64 // see probeTime and view.outweighed; the most loud work since the divisor was 1

	strainedUntil, queuedUntil, floodUntil, dominatedUntil, relapsedUntil, lingersUntil float64

	suspects map[proto.TenantID]float64 // until when
}

// Relapse makes the next ticks assume that a suspect floods the store again. It reports whether the tenant was still a suspect.
func (s *Store) Relapse(now float64, t proto.TenantID) bool {
	_, suspect := s.suspects[t]
	if suspect {
		delete(s.suspects, t)
		s.relapsedUntil = now + memory/2
	}
	return suspect
}

// updateSuspects remembers the dominant tenants that give way, and names them while the gate is open and quiet tenants are active.
func (s *Store) updateSuspects(now float64, v *Verdict, w *view) {
	maps.DeleteFunc(s.suspects, func(_ proto.TenantID, until float64) bool { return now >= until })
	if v.Mode == Open && w.QuietRate >= quietRateFew && len(s.suspects) > 0 {
		v.Suspects, v.Slices = slices.Sorted(maps.Keys(s.suspects)), !w.Distant && !w.Overrun
	}
	if v.Mode != Guarded || !w.Strained || !w.Queued {
		return
	}
	if s.suspects == nil {
		s.suspects = map[proto.TenantID]float64{}
	}
	for _, d := range w.Loud {
		if d.Done >= v.dominantWork {
			s.suspects[d.Tenant] = now + suspectLife
		}
	}
}

// Tick judges the sampled usage of all active tenants, and may reorder it. The caller then passes the verdict to Tenant.Apply
// of each, and to Gate.Apply.
func (s *Store) Tick(now float64, tenants []*Usage, in Signals) Verdict {
	span := now - s.tickedAt
	s.tickedAt = now
	s.peers = slices.DeleteFunc(s.peers, func(p peer) bool { return now > p.heardAt+memory })
	overrun := in.Shed > overrunShare || in.Late
	r := s.classify(now, tenants, overrun)
	loudPeers := slices.ContainsFunc(s.peers, func(p peer) bool { return len(p.Loud) > 0 })
	calm := len(r.Loud) == 0 && r.background < slightWork && !loudPeers
	s.measureStrain(now, span, tenants, in.RunQueueDelay, calm)
	if now >= s.learnedAt+baseTime {
		drained := in.Drained && s.runQueueDelay < shortOfCPU // a queue must not pass for distance
		if len(r.Loud) == 0 || drained && (!loudPeers || s.fastest > distantTime) {
			s.base = cmp.Or(s.fastest, s.base)
		} else if drained { // its writes may still queue at followers that lead loud tenants themselves
			s.base = least(s.fastest, recentDrift*s.base)
		}
		s.learnedAt, s.fastest = now, 0
	}
	loud, base := sum(r.Loud), cmp.Or(s.base, usualBase)
	if loud.Presence > s.Processors.windowMin()/2 && (loud.Presence > stretch*base*loud.Done || s.runQueueDelay >= shortOfCPU) {
		s.queuedUntil = now + 2*memory // by Little's law, loud commands are slow
	}
	if r.smallPresence > max(s.Processors.windowMin()/2, stretch*base*r.Work) { // many small tenants can fill a store too
		s.queuedUntil = now + 2*memory
	}
	r.Strained, r.Queued, r.Overrun = now < s.strainedUntil, now < s.queuedUntil, overrun
	r.Distant, r.Calls = base > distantTime, in.Calls
	r.Loud, r.Parts = r.Loud[:min(len(r.Loud), reportedMax)], r.Parts[:min(len(r.Parts), reportedMax)]
	v := Verdict{Report: r, base: base, loudWork: loud.Done, shortOfCPU: s.runQueueDelay >= shortOfCPU}
	v.nearTime, v.smallest, v.floor = stretch*s.recent+guardedQueueTime, s.Processors.windowMin(), s.Processors.windowMin()
	w := s.view(r)
	s.backlog.tick(now, span, &w, s.Processors)
	s.decide(now, &v, &w, in)
	s.updateSuspects(now, &v, &w)
	s.mode, v.Report.Guarded, v.Report.Overrun = v.Mode, v.Mode == Guarded, overrun || now < s.backlog.piledUntil
	if v.Mode == Open {
		s.probeAt, s.divisor = max(s.probeAt, now+memory/2), 1
		return v
	} else if s.divisor <= 1 || loud.Done > s.undivided {
		s.undivided = loud.Done
	}
	s.divisor = clamp(s.divisor*(1+(1-w.portion)/8), 1, min(2*w.outweighed-1, v.floor/2))
	v.floor, v.portion = v.floor/s.divisor, v.portion/s.divisor
	if now > s.probeAt+probeTime {
		s.probeAt = now + probeInterval
	} else if now > s.probeAt && isSlow(base, usualBase) {
		v.portion = 0
	}
	for _, d := range r.Loud {
		v.Level = max(v.Level, d.Done/d.Weight)
	}
	limitQuiet(tenants, max(s.Processors.windowMin()/2, r.Work*v.target/2))
	return v
}

// markLoud finds the tenants that are loud on this store, and the crowd that they form. loudest is the highest presence elsewhere.
func (s *Store) markLoud(now float64, tenants []*Usage, elsewhere map[proto.TenantID]float64, loudest float64, overrun bool) {
	s.crowd.update(now, tenants)
	usual, crowded := s.usualDemand(now, tenants, elsewhere)
	for _, u := range tenants {
		if !u.reserved {
			loudest = max(loudest, u.Presence)
		}
	}
	slight := slightShare * loudest // up to this presence, a small tenant stays quiet unless it belongs to the crowd
	if s.crowd.members > 0 {
		slight = memberWork * loudest
	}
	for _, u := range tenants {
		queues := u.Presence > quietPresence && (u.Done > slightWork || u.Presence > slight)
		if u.Tenant != Background && (queues || s.crowd.includes(now, u, overrun) || crowded && staysInCrowd(now, u, elsewhere[u.Tenant], usual)) {
			u.loudUntil = now + memory
		}
	}
	s.crowd.update(now, tenants)
}

// classify finds the loud tenants, and returns the part of the report that describes the tenants.
func (s *Store) classify(now float64, tenants []*Usage, overrun bool) (r Report) {
	elsewhere, loudest := s.loudElsewhere()
	s.markLoud(now, tenants, elsewhere, loudest, overrun)
	usual, _ := s.usualDemand(now, tenants, elsewhere)
	parts, waitedFor := s.partsElsewhere(), false
	for _, u := range tenants {
		if u.Tenant == Background { // it must not close the gate on tenants (I2)
			r.background = u.Done
			continue
		}
		loudHere := now < u.loudUntil && !u.reserved
		_, loudThere := elsewhere[u.Tenant]
		u.loud, r.Work, r.ReservedRate = loudHere || loudThere, r.Work+u.Done, r.ReservedRate+u.reservedRate
		switch alike := s.crowd.resembles(u, parts[u.Tenant], usual.Done, s.mode == Guarded); {
		case loudHere:
			r.Loud = append(r.Loud, u.Demand)
		case u.loud:
		case u.reserved:
			r.QuietRate += u.rate
		default:
			r.smallPresence += u.Presence
			r.QuietWork, r.QuietWorkMax = r.QuietWork+u.Done, max(r.QuietWorkMax, u.Done)
			if u.Presence > callerPresence || u.likeTime > 0 {
				r.Parts = append(r.Parts, u.Demand)
			}
			if !alike {
				r.QuietRate, waitedFor = r.QuietRate+u.rate, waitedFor || u.waitingTime > callerTime
			}
		}
	}
	if waitedFor && !overrun {
		r.QuietRate = max(r.QuietRate, quietRateFew)
	}
	sortByWork(r.Loud)
	sortByWork(r.Parts)
	return r
}

// limitQuiet makes the largest quiet tenants loud, until the others together have no more than the given presence.
func limitQuiet(tenants []*Usage, presence float64) {
	slices.SortFunc(tenants, func(a, b *Usage) int { return cmp.Compare(a.Presence, b.Presence) })
	for _, u := range tenants {
		if !u.loud && !u.reserved && u.Tenant != Background {
			presence -= u.Presence
			u.loud = presence < 0
		}
	}
}

// measureStrain looks for signs that the store is short of CPU or disk. calm is true if there is no loud work.
func (s *Store) measureStrain(now, span float64, tenants []*Usage, runQueueDelay float64, calm bool) {
	keep := math.Exp(-span / rateTime)
	s.runQueueDelay = keep*s.runQueueDelay + (1-keep)*min(runQueueDelay, 8*shortOfCPU)
	s.writes, s.slowWrites = keep*s.writes, keep*s.slowWrites
	fastest, writers := 0.0, 0
	for _, u := range tenants {
		if u.last.writes > 0 {
			fastest, writers = least(fastest, u.last.fastest), writers+1
		}
		if !u.loud { // a loud tenant may be waiting for itself
			s.writes, s.slowWrites = s.writes+u.last.writes, s.slowWrites+u.last.slowWrites
		}
	}
	s.base, s.fastest = least(s.base, fastest), least(s.fastest, fastest)
	if writers > 0 {
		s.recent = least(recentDrift*s.recent, fastest)
	}
	if writers > 1 && isSlow(fastest, s.base) { // all stand in one queue
		s.writes, s.slowWrites = s.writes+1, s.slowWrites+1
	}
	if calm && s.writes > 1 { // some disks are often slow without any load
		s.calmShare += (s.slowWrites/s.writes - s.calmShare) / 32
	}
	factor := 1.0
	if s.mode != Open {
		factor = signFactor
	}
	if factor*s.runQueueDelay >= shortOfCPU || !calm && factor*s.slowWrites >= max(slowMin, min(slowShare+3*s.calmShare, 0.6)*s.writes) {
		s.strainedUntil = now + strainLife
	}
}

// decide sets the mode, and what depends on it.
func (s *Store) decide(now float64, v *Verdict, w *view, in Signals) {
	strictness := clamp(w.QuietRate/quietRateFull, 0.2, 1)
	if w.Strained && w.QuietRate >= quietRateMin {
		v.BackgroundCare = strictness * s.Processors.scarcity()
	}
	v.Busy = w.Strained && w.Work > slightWork
	relapsed := now < s.relapsedUntil
	// While the disk is slow or compactions take the CPU, only large batches keep up, so any window may be the cause of a loss (I2).
	// But clients may drop their excess without a word, and a large reservation must hold then too.
	large := w.ReservedRate > fullGainShare/2*w.Work
	if !relapsed && (!w.Strained || !w.Queued) || w.Overrun && in.Excess <= overrunShare && !large {
		return
	}
	queueTime := guardedQueueTime / strictness * max(s.Processors.scarcity(), 0.3)
	held := s.mode != Open || w.Guarded // a flood that one leader holds back also does less at the others
	v.dominantWork, v.portion = s.dominantWork(now, w, held), w.portion
	if !math.IsInf(v.dominantWork, 1) {
		s.floodUntil, s.dominatedUntil = now+memory/2, now+memory/2
	} else if w.isCrowd(held, stretch*v.base+queueTime) {
		s.floodUntil = now + memory/2
	}
	dominated := now < s.dominatedUntil || relapsed
	flood := dominated || now < s.floodUntil
	harms := dominated && w.QuietRate >= quietRateMin || flood && w.QuietRate >= quietRateFew
	v.Promised, v.Tentative = w.ReservedRate >= quietRateMin && (flood || w.Overrun), harms && !w.Overrun
	if !harms && !v.Promised && !(flood && w.isUneven(dominated)) {
		return
	}
	v.Mode, v.target = Shared, stretch*v.base+wideQueueTime
	owed := w.ReservedRate // the commands a second that gain from a narrow window
	if harms {
		owed = max(owed, w.QuietRate)
	}
	switch {
	case harms && v.Report.QuietRate < quietRateDense && s.backlog.begin(now, &s.backlog.guard):
		v.Mode, v.Care, s.lingersUntil = Guarded, strictness*s.Processors.scarcity(), now+lingerTime
		v.smallest /= 1 + v.Care*(w.leaders-1) // each store also replicates what the others have in flight
		if v.floor = v.smallest; in.Indebted {
			queueTime /= 2
		} else if v.shortOfCPU { // holds clear a sole leader's processors, so larger batches cost quiet commands little
			v.floor *= 1 + v.Care*max(0, 2-w.leaders)
		}
		keep := 1 - unheldCut*strictness*(1-v.Report.QuietRate/w.QuietRate) // the quiet commands of other stores begin no hold here
		v.floor, v.target = max(runWork, keep*v.floor), keep*(stretch*v.base+queueTime)
	case (owed > 0 || dominated) && (s.backlog.begin(now, &s.backlog.narrow) || in.Excess > swampedShare && (dominated || v.Promised)):
		gain := min(1, owed/(1+fullGainShare*w.Work))
		v.floor *= (1 - gain/4) / (1 + gain*(w.leaders-1))
		v.target, v.Slices = (1-unheldCut*gain)*(stretch*v.base+guardedQueueTime), v.Tentative || v.Promised
	case !w.Overrun && !large && !s.backlog.begin(now, &s.backlog.wide): // any window leaves the whole pile to the largest tenants
		v.Mode, v.Promised = Open, false
	}
	v.Slices = (v.Slices || now < s.lingersUntil) && !w.Distant // so many rounds would outlast the callers' timeouts
}

// dominantWork is view.dominantWork for the tenants that stand out clearly or steadily.
func (s *Store) dominantWork(now float64, w *view, held bool) float64 {
	work, span := w.dominantWork(held, dominantGap, discounted(crowdShare, held)), now-s.stoodOutAt
	s.stoodOut, s.stoodOutAt = s.stoodOut*math.Exp(-span/steadyTime), now
	if !math.IsInf(work, 1) {
		s.stoodOut += min(span, 4*Tick) / steadyTime // nothing is known of a longer span
	}
	if s.stoodOut < steadyShare && math.IsInf(w.dominantWork(held, clearGap, crowdShare), 1) {
		return math.Inf(1)
	}
	return work
}
