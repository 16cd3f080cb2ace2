package client

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto/pipe"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const (
	// While a node advises no window, the window grows by one with each answer, up to windowMax. A pipe holds a few more calls,
	// for those that were given up. It never has more than windowFirst places beyond twice the attempts in flight, so a long
	// queue cannot pour into a node at once.
	windowFirst, windowMax = 128, 1000
	// Each attempt that the node sheds takes shedPlaces off the window, down to windowMin. Attempts outside pipes get no advice.
	shedPlaces, windowMin = 2, 4
	// Large requests need largeAnswers answers for one more place. Each place too many ends in a refusal, and the node receives up
	// to 64 KiB of a request before it can refuse it.
	largeAnswers = 16
	// refusalHold is how long an attempt that the node has shed keeps its place. Otherwise refusals, which are quick, would
	// pass the whole queue to the node.
	refusalHold = 100 * time.Millisecond
	// queueMax bounds the calls that wait at one gate.
	queueMax = 100_000
	// A waiting call is shed when the time until its deadline has fallen to sendMargin, or to half if that is less.
	sendMargin = 500 * time.Millisecond
	// unsentPause is the pause that the error of such a call asks for.
	unsentPause = 500 * time.Millisecond
	// A party's newest call goes first if its queue would take more than 1/standingDivisor of the time that this call can wait.
	// From half of that, the node is told that the calls are late.
	standingDivisor = 4
	// rememberedMax bounds the parties of which a gate remembers the recent calls, or the shed ones.
	rememberedMax = 4096
)

// errNotSent is the error of a call whose context ended while it waited for its turn.
var errNotSent = errors.New("not sent: the cluster cannot keep up with this client's calls")

// gate limits the attempts in flight on one link to the window that the node advises. Further calls wait here, where they
// cost the node nothing, and fail unsent if their turn does not come in time. All clients of a pool share the gate, and
// their credentials take turns.
//
// Only the node lowers the window. So no quota, missing key or stalled range of one tenant can shrink it.
type gate struct {
	world   *World
	retries retryBudget

	mu               sync.Mutex
	window           int
	advised          bool // the node has advised a window, or has shed the last attempt
	running, waiting int
	largeAnswered    int                 // since large requests last got a place
	parties          map[partyKey]*party // those with running or waiting calls
	spare            *party              // unused ones, linked by party.nextSpare
	// Each party with waiting calls is in one of these lists. A quiet one whose queue was empty is fresh until its next
	// turn, and goes before the others. So it does not wait for a whole round of loud ones.
	fresh, rota list.List
	recent      recentCalls
	attemptTime time.Duration       // moving average
	unsent      map[partyKey]uint32 // shed calls that the node has not been told of
}

// partyKey stands for a credential. Clients with the same credential share their cache of routes.
type partyKey = *routeCache

// party has the calls of one credential at a gate.
type party struct {
	key       partyKey
	running   int
	waiters   list.List     // of *waiter, the oldest first
	listed    *list.Element // in gate.fresh or gate.rota, while there are waiters
	nextSpare *party
}

type waiter struct {
	patience time.Duration
	queued   *list.Element // nil once decided is closed
	admitted bool
	late     bool // see standingDivisor
	decided  chan struct{}
}

// turn is an attempt's place in the window.
type turn struct {
	gate    *gate // nil: the attempt needs none
	party   *party
	began   time.Time
	backlog pipe.Backlog // for the attempt to report
	large   bool         // set by the caller; see largeRequestBytes
}

func newGate(w *World) *gate {
	return &gate{world: w, window: windowFirst, parties: map[partyKey]*party{}, unsent: map[partyKey]uint32{}}
}

// inherit gives an unused gate the window of the one that it replaces, if that is smaller.
func (g *gate) inherit(old *gate) {
	old.mu.Lock()
	defer old.mu.Unlock()
	g.window = min(g.window, old.window)
}

// enter waits for a turn, until the time that sendBy returns. It calls sendBy only if the call has to wait, and then sets
// waited. The caller ends the turn with leave.
func (g *gate) enter(ctx context.Context, key partyKey, sendBy func() time.Time) (t turn, waited bool, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.partyLocked(key)
	if p.waiters.Len() == 0 && (g.waiting == 0 && g.running < g.window || g.isOwedLocked(p)) {
		p.running, g.running = p.running+1, g.running+1
		if t = g.turnLocked(p); g.advised {
			g.recent.add(key, t.began)
		}
		return t, false, nil
	}
	now := g.world.Now()
	w := g.enqueueLocked(p, sendBy().Sub(now), g.recent.add(key, now))
	g.mu.Unlock()
	patience, cancel := g.world.Wait.WithTimeout(ctx, w.patience)
	_ = g.world.Wait.Await(patience, w.decided) // w.admitted has the result
	cancel()
	g.mu.Lock()
	if w.admitted {
		t = g.turnLocked(p)
		t.backlog.Late = w.late
		return t, true, nil
	}
	if w.queued != nil {
		g.dequeueLocked(p, w)
		g.forgetLocked(p)
	}
	if ctx.Err() != nil {
		return turn{}, true, errNotSent
	}
	if n := g.unsent[key]; n > 0 || len(g.unsent) < rememberedMax {
		g.unsent[key] = n + 1
	}
	return turn{}, true, rpcerr.Overloaded("not sent, because the node cannot keep up with this client's calls", unsentPause)
}

func (g *gate) partyLocked(key partyKey) *party {
	p := g.parties[key]
	if p == nil {
		if p = g.spare; p == nil {
			p = new(party)
		}
		p.key, g.spare, g.parties[key] = key, p.nextSpare, p
	}
	return p
}

// forgetLocked drops a party if it has no calls.
func (g *gate) forgetLocked(p *party) {
	if p.running+p.waiters.Len() == 0 {
		delete(g.parties, p.key)
		p.key, p.nextSpare, g.spare = nil, g.spare, p
	}
}

// isOwedLocked reports whether a party has less than half of an equal share of the window in flight. It may then exceed the
// window, which the calls of a tenant with a stalled range may have filled. That tenant may have a credential for each user, so
// while the node advises nothing, any party is owed one place.
func (g *gate) isOwedLocked(p *party) bool {
	return p.running == 0 && !g.advised && g.running < windowMax ||
		p.running < g.window/(2*len(g.parties)) && g.running < g.window+g.window/2
}

func (g *gate) turnLocked(p *party) turn {
	t := turn{gate: g, party: p, began: g.world.Now()}
	if len(g.unsent) > 0 {
		t.backlog.Unsent = g.unsent[p.key]
		delete(g.unsent, p.key)
	}
	return t
}

// enqueueLocked adds a waiter. If the gate is full, it sheds the party's oldest one, which may be the new one.
func (g *gate) enqueueLocked(p *party, patience time.Duration, quiet bool) *waiter {
	w := &waiter{patience: patience, decided: make(chan struct{})}
	if w.queued, g.waiting = p.waiters.PushBack(w), g.waiting+1; p.waiters.Len() == 1 && quiet {
		p.listed = g.fresh.PushBack(p)
	} else if p.waiters.Len() == 1 {
		p.listed = g.rota.PushBack(p)
	}
	if g.waiting > queueMax {
		g.dequeueLocked(p, p.waiters.Front().Value.(*waiter))
		g.forgetLocked(p)
	}
	return w
}

// dequeueLocked ends a wait.
func (g *gate) dequeueLocked(p *party, w *waiter) {
	p.waiters.Remove(w.queued)
	w.queued, g.waiting = nil, g.waiting-1
	close(w.decided)
	if p.waiters.Len() == 0 {
		g.unlistLocked(p)
	}
}

func (g *gate) unlistLocked(p *party) {
	g.fresh.Remove(p.listed) // a list ignores the elements of other lists
	g.rota.Remove(p.listed)
}

// nextLocked returns the party whose turn it is. If each call has its own credential, it is the list of fresh ones that stands.
func (g *gate) nextLocked() *party {
	if g.fresh.Len() == 0 {
		return g.rota.Front().Value.(*party)
	}
	newest, queueTime := g.fresh.Back().Value.(*party), g.attemptTime*time.Duration(g.fresh.Len())/time.Duration(g.window)
	if queueTime > newest.waiters.Front().Value.(*waiter).patience/standingDivisor {
		return newest
	}
	return g.fresh.Front().Value.(*party)
}

// admitLocked gives a turn to one of the party's waiters. That is the oldest, unless the queue stands: in order of arrival,
// all calls would then wait for nearly as long as they can, and the same number would be shed.
func (g *gate) admitLocked(p *party) {
	w := p.waiters.Back().Value.(*waiter)
	if queueTime := g.attemptTime * time.Duration(p.waiters.Len()) / time.Duration(p.running+1); queueTime <= w.patience/standingDivisor {
		w = p.waiters.Front().Value.(*waiter)
	}
	w.late = g.attemptTime*time.Duration(g.waiting)/time.Duration(g.window) > w.patience/(2*standingDivisor)
	w.admitted, p.running, g.running = true, p.running+1, g.running+1
	if g.dequeueLocked(p, w); p.waiters.Len() > 0 {
		g.unlistLocked(p)
		p.listed = g.rota.PushBack(p)
	}
}

// leave ends a turn. advice is the window that the node advises, or 0. v is the verdict on the attempt's error, if any.
func (t turn) leave(advice int, v verdict) {
	g, p := t.gate, t.party
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.advised = advice > 0 || v.shed; v.shed {
		g.window = max(g.window-shedPlaces, windowMin)
	} else if !v.retry && !v.maybeDone {
		g.attemptTime += (g.world.Now().Sub(t.began) - g.attemptTime) / 16
		if !t.large {
			g.window++
		} else if g.largeAnswered++; g.largeAnswered == largeAnswers {
			g.window, g.largeAnswered = g.window+1, 0
		}
	}
	if g.window = min(g.window, 2*g.running+windowFirst, cmp.Or(advice, windowMax), windowMax); advice == 0 && g.waiting == 0 {
		clear(g.unsent) // the overload is over
	}
	p.running, g.running = p.running-1, g.running-1
	for p.waiters.Len() > 0 && g.isOwedLocked(p) {
		g.admitLocked(p)
	}
	for g.fresh.Len() > 0 && g.isOwedLocked(g.fresh.Front().Value.(*party)) {
		g.admitLocked(g.fresh.Front().Value.(*party))
	}
	for g.waiting > 0 && g.running < g.window {
		g.admitLocked(g.nextLocked())
	}
	g.forgetLocked(p)
}
