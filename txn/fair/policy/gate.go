package policy

import (
	"maps"
	"math"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

const (
	// waitMax is the longest wait. It is below the time after which a router or an SDK gives up an attempt.
	waitMax = 0.7
	// A command waits for at most patienceShare of the time until its deadline. The rest is for running it.
	patienceShare = 0.5
	// stepWaitMax is the longest wait of a command that continues a transaction. The SDK allows a commit a second for
	// each 4,096 keys, which are 16 slices to write and 16 to settle.
	stepWaitMax = 0.015
	// BackgroundWaitMax is the longest wait of a step of background work.
	BackgroundWaitMax = 0.1
	// Commands that start together share entries, syncs and messages. So a window is refilled only when a part of it is free:
	// refillMin without Verdict.Care, and refillMax with all of it.
	refillMin, refillMax = 0.25, 0.9
	// Large values keep their room for restFactor times as long again as they took, but for at most restMax.
	restFactor, restMax = 3, 0.2
	// A command has stalled after stallTime, stallTimePerWork for each work, and stretch times what it should take.
	stallTime, stallTimePerWork = 0.1, 0.0002
	// A range is far after farRounds rounds in which all its writes were too slow for the window.
	farRounds = 8
	// A range is cold if coldShare of its commands wait for the disk.
	coldShare = 0.25
	// routeLife is the time after which the gate forgets what it knows of a range.
	routeLife = 30.0
)

// The windows of a gate (I6).
const (
	near = iota
	far
	cold
	stalled
	windows
)

// State is the state of a command at the gate, or of a call in package shed.
type State uint8

// The states.
const (
	Idle State = iota // it has not arrived, or has ended
	Running
	Waiting
	Refused
)

// Pass is a loud command at the gate. The caller sets the exported fields, except State.
type Pass struct {
	Command
	Tenant proto.TenantID
	Weight float64
	State  State
	// Wake is for the caller.
	Wake chan struct{}

	route  *route
	window *window // in which it waits or has begun
	began  float64
	until  float64 // when its wait ends, or when it stops counting
	counts bool    // towards the window
	// mayRetry is true if its caller has the time to try again. Any other command starts when its wait ends (I4).
	mayRetry bool
}

type routeKey struct {
	tenant proto.TenantID
	id     proto.RangeID
}

// route is what the gate knows of a tenant's commands for one range.
type route struct {
	since      float64
	stalled    bool
	cold       float64 // moving average of the share of cold commands
	slowRounds int     // see farRounds
	// roundEnded is when the last of these rounds has ended, and fastest is their fastest write.
	roundEnded, fastest float64
}

// Gate keeps the commands of loud tenants within windows. It is open until Apply is called.
type Gate struct {
	Processors Processors

	verdict   Verdict
	appliedAt float64
	windows   [windows]window
	routes    map[routeKey]*route
	distance  float64 // moving average of the far routes' fastest writes
	counted   []*Pass // those that count, and some that no longer do
	nextUntil float64 // at or before the until of all commands that wait or count
}

// Apply takes over the verdict of a tick, and sizes the windows. The caller then calls Advance.
func (g *Gate) Apply(now float64, v *Verdict) {
	span := max(now-g.appliedAt, Tick)
	for i := range g.windows {
		w, target := &g.windows[i], v.target
		w.rate += (w.done/span - w.rate) * (1 - math.Exp(-span/rateTime))
		if i == near && g.verdict.Mode == Open {
			w.rate = v.loudWork
		} else if i == far {
			target += 1.5 * g.distance
		}
		w.size, w.done = max(v.floor*clamp(v.portion, 0.5, 1), max(w.rate, w.done/span)*target*v.portion), 0
		maps.DeleteFunc(w.flows, func(_ proto.TenantID, f *flow) bool {
			return !f.waits() && (f.tag <= w.clock-runWork || v.Mode == Open)
		})
	}
	maps.DeleteFunc(g.routes, func(_ routeKey, r *route) bool { return now > r.since+routeLife })
	g.verdict, g.appliedAt, g.nextUntil = *v, now, now
}

// Drained reports whether so little is in flight that the time of a write includes no queue.
func (g *Gate) Drained() bool {
	return g.verdict.Mode != Open && g.windows[near].size <= g.verdict.smallest
}

// Waits reports whether commands are waiting.
func (g *Gate) Waits() bool {
	return slices.ContainsFunc(g.windows[:], func(w window) bool { return len(w.backlog) > 0 })
}

func (g *Gate) windowOf(r *route) *window {
	switch {
	case r.stalled:
		return &g.windows[stalled]
	case r.slowRounds >= farRounds:
		return &g.windows[far]
	case r.cold > coldShare:
		return &g.windows[cold]
	}
	return &g.windows[near]
}

// fits reports whether a window has room for so much work. A command uses one processor however large it is, so some always fit (I3).
func (g *Gate) fits(w *window, work float64) bool {
	commandsMin := max(1, int(g.Processors)*3/4)
	if g.verdict.Mode == Shared {
		commandsMin = int(g.Processors) + 1
	}
	return g.verdict.Mode == Open || w.commands < commandsMin || w.running+work <= w.size
}

// Arrive sets the state of a command, given the time until its deadline. If it is Waiting, the caller then calls Advance.
func (g *Gate) Arrive(now float64, p *Pass, left float64) {
	key := routeKey{p.Tenant, p.Range}
	if g.routes == nil {
		g.routes = map[routeKey]*route{}
	}
	p.route = g.routes[key]
	if p.route == nil {
		p.route = &route{since: now}
		g.routes[key] = p.route
	}
	w := g.windowOf(p.route)
	f := w.flow(p.Tenant)
	patience, useful := min(patienceShare*left, waitMax), left
	if p.Continues {
		patience, useful = min(patience, stepWaitMax), math.Inf(1)
	} else if p.Kind == BackgroundStep {
		patience, useful = BackgroundWaitMax, math.Inf(1)
	} else if p.mayRetry = patience == waitMax; p.mayRetry {
		useful = patience
	}
	switch {
	case len(w.backlog) == 0 && g.fits(w, p.Work):
		g.start(now, w, f, p)
	case f.work+min(w.running, p.Work) > useful*2*max(w.rate, w.size/g.verdict.target): // too late even at twice the rate
		p.State = Refused
	default:
		p.State = Waiting
		g.setUntil(p, now+patience)
		w.push(p)
	}
}

func (g *Gate) setUntil(p *Pass, until float64) {
	p.until, g.nextUntil = until, min(g.nextUntil, until)
}

func (g *Gate) start(now float64, w *window, f *flow, p *Pass) {
	p.State, p.window, p.began, p.counts = Running, w, now, true
	w.running, w.commands, w.clock = w.running+p.Work, w.commands+1, max(w.clock, f.tag)
	f.tag += p.Work / p.Weight
	g.counted = append(g.counted, p)
	g.setUntil(p, now+stallTime+stallTimePerWork*p.Work+stretch*max(g.verdict.target, p.route.fastest))
}

func (p *Pass) uncount() {
	if w := p.window; p.counts {
		p.counts, w.running, w.commands = false, max(0, w.running-p.Work), w.commands-1
	}
}

// End ends a command in any state. The caller then calls Advance.
func (g *Gate) End(now float64, p *Pass, o Outcome) {
	w, took := p.window, now-p.began
	if p.State == Waiting {
		w.remove(w.flows[p.Tenant], func(other *Pass) bool { return other == p })
	}
	if p.State != Running {
		return
	}
	p.State = Idle
	g.learn(now, p, o)
	if !o.Failed && p.Kind != BackgroundStep {
		w.done += p.Work
	}
	if rest := restFactor * g.verdict.Care * (took - g.verdict.base) * p.Hidden / p.Work; p.Hidden > 1 && rest > 0 && !o.Failed {
		g.setUntil(p, now+min(rest, restMax))
	} else {
		p.uncount()
	}
}

// learn updates the route of a command that has ended.
func (g *Gate) learn(now float64, p *Pass, o Outcome) {
	r, took := p.route, now-p.began
	r.stalled = r.stalled && o.Failed && took > stallTime
	r.cold -= r.cold / 16
	if o.Cold {
		r.cold += 1.0 / 16
	}
	target, large := max(g.verdict.target, g.verdict.nearTime), p.Hidden > 0 && !o.Failed && !o.Cold && !o.Unlogged
	if large {
		target += 4 * stallTimePerWork * p.Work
	}
	switch {
	case !p.isTimed(o) && !large:
	case took <= target:
		r.slowRounds, r.fastest = 0, 0
	case r.slowRounds >= farRounds:
		r.fastest = min(r.fastest, took)
		g.distance += (r.fastest - g.distance) / 16
	case p.began >= r.roundEnded && (took > 4*target || g.Drained() && !g.verdict.shortOfCPU):
		r.slowRounds, r.roundEnded, r.fastest = r.slowRounds+1, now, least(r.fastest, took)
	}
}

// Advance starts and refuses waiting commands, and passes each to decided, which must not call the gate. While commands wait,
// Advance must be called again at the time next at the latest.
func (g *Gate) Advance(now float64, decided func(*Pass)) (next float64) {
	if now >= g.nextUntil {
		g.expire(now, decided)
	}
	for i := range g.windows {
		free := refillMin
		if i == near {
			free += (refillMax - refillMin) * g.verdict.Care
		}
		if w := &g.windows[i]; g.fits(w, free*w.size) {
			g.refill(now, w, decided)
		}
	}
	return g.nextUntil
}

func (g *Gate) refill(now float64, w *window, decided func(*Pass)) {
	for len(w.backlog) > 0 {
		for f, run := w.first(), 0.0; run < runWork && f.waits(); {
			p := (*f.next())[0]
			if !g.fits(w, p.Work) {
				return
			}
			w.pop(f)
			g.start(now, w, f, p)
			run += p.Work
			decided(p)
		}
	}
}

// expire ends the rests and waits whose time is up, writes off stalled commands, and moves waiting ones to the windows of their routes.
func (g *Gate) expire(now float64, decided func(*Pass)) {
	g.nextUntil = math.Inf(1)
	g.counted = slices.DeleteFunc(g.counted, func(p *Pass) bool {
		if p.counts && now >= p.until {
			p.route.stalled = p.route.stalled || p.State == Running
			p.uncount()
		} else if p.counts {
			g.setUntil(p, p.until)
		}
		return !p.counts
	})
	for i := range g.windows {
		w := &g.windows[i]
		for _, f := range slices.Clone(w.backlog) {
			w.remove(f, func(p *Pass) bool {
				switch {
				case p.until > now+jitter: // the margin saves a visit of all commands for each one
					g.setUntil(p, p.until)
					if to := g.windowOf(p.route); to != w {
						to.push(p)
					}
					return p.window != w
				case p.mayRetry:
					p.State = Refused
				default: // It takes no room, and its tenant's debt is bounded. Otherwise such commands could shut others out (I3).
					p.State, p.began = Running, now
					f.tag = max(f.tag, min(f.tag+p.Work/p.Weight, w.clock+runWork))
				}
				decided(p)
				return true
			})
		}
	}
}
