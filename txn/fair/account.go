package fair

import (
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// A paced tenant's commands start in bursts of one quantum of its work, so that they still share log entries.
	quantum = 4 * time.Millisecond
	// burstMax bounds what a tenant can save up, and debtMax what it can owe. Both are times at its permitted rate.
	burstMax, debtMax = 25 * time.Millisecond, 700 * time.Millisecond
	// waitMax is the longest expected wait. It is below the time after which a router gives up an attempt.
	waitMax = 800 * time.Millisecond

	// A command is slow if it takes slowFactor times as long as the fastest one, plus slowSlack.
	slowFactor = 4
	slowSlack  = time.Millisecond
	// fastestLife is how long the fastest command is remembered, at least.
	fastestLife = 30 * time.Second
	// A tenant that knows the store only under load has never seen a fast write. So its fastest write counts as at most
	// rangeSpread times the store's, which is remembered for storeFastestLife. The factor allows for slower ranges.
	rangeSpread      = 2
	storeFastestLife = 5 * time.Minute
	// timedMax bounds the commands of one tenant that are timed in a tick.
	timedMax = 256
)

// account is the state of a tenant that has used the store lately.
type account struct {
	tenant proto.TenantID

	mu      sync.Mutex
	listed  bool // it is in Pacer.mu.inUse
	dropped bool // it is no longer in Pacer.accounts
	weight  float64
	lastUse time.Duration

	used      float64       // work since the last tick
	rate      float64       // moving average of the work per second
	ratedAt   time.Duration // when rate was computed
	surcharge float64       // moving average of what Ticket.Done adds to the work of an open-ended command

	tokens     float64 // work that may begin at once; negative: a debt
	refilled   time.Duration
	queue      []*waiter
	queuedWork float64
	delayedAt  time.Duration // when a command last waited; 0: never

	pacedFor   time.Duration // how long the tenant has been paced, since Pacer.Dominant last returned it
	pacedRange proto.RangeID // the range of the last command that waited

	timed         int // commands since the last tick whose Ticket is timed
	reads, writes latencies
}

// waiter is a command in an account's queue.
type waiter struct {
	work     float64
	admitted bool
	wake     chan struct{} // capacity 1: it was admitted, or is now the first in the queue
}

// refillLocked adds the tokens that the tenant has earned at the given rate.
func (a *account) refillLocked(now time.Duration, rate float64) {
	if now > a.refilled {
		a.tokens += rate * (now - a.refilled).Seconds()
		a.refilled = now
	}
	a.tokens = min(max(a.tokens, -rate*debtMax.Seconds()), rate*burstMax.Seconds())
}

func (a *account) chargeLocked(work float64) {
	a.used += work
	a.tokens -= work
}

// admitLocked admits the waiters that the tokens allow. If it admits none, it returns the time until the next burst.
// A rate of 0 means no limit.
func (a *account) admitLocked(now time.Duration, rate float64) (pause time.Duration) {
	if rate > 0 {
		a.delayedAt = now
		if a.refillLocked(now, rate); a.tokens < 0 {
			return time.Duration(-a.tokens/rate*float64(time.Second)) + quantum
		}
	}
	n := 0
	for ; n < len(a.queue) && (rate == 0 || a.tokens >= 0); n++ {
		w := a.queue[n]
		a.chargeLocked(w.work)
		w.admitted = true
		wait.Signal(w.wake)
	}
	a.removeLocked(0, n)
	return 0
}

// removeLocked removes queue[from:to], and wakes the waiter that becomes the first.
func (a *account) removeLocked(from, to int) {
	for _, w := range a.queue[from:to] {
		a.queuedWork -= w.work
	}
	if a.queue = slices.Delete(a.queue, from, to); len(a.queue) == 0 {
		a.queuedWork = 0
	} else if from == 0 {
		wait.Signal(a.queue[0].wake)
	}
}

// recentMin is the least of the durations that were added lately.
type recentMin struct {
	current, before time.Duration // in this span of time and in the one before; 0: none
	spanEnd         time.Duration
}

// add adds a duration, unless it is 0, and returns the least one. That is remembered for at least the given time.
func (m *recentMin) add(now, d, life time.Duration) time.Duration {
	if now >= m.spanEnd && d != 0 {
		m.current, m.before, m.spanEnd = 0, m.current, now+life
	}
	m.current = least(m.current, d)
	return least(m.current, m.before)
}

// least is min for durations of which 0 means none.
func least(a, b time.Duration) time.Duration {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// latencies sums up the durations of one kind of small command.
type latencies struct {
	recent recentMin

	// Since the last tick:
	fastest     time.Duration
	count, slow int
	excess      time.Duration // sum of the durations, less the bound for a slow command each
}

// add adds a command. known, if not 0, is how fast such a command is known to be from other tenants.
func (l *latencies) add(now, took, known time.Duration) {
	took = max(took, 1)
	l.fastest = least(l.fastest, took)
	fastest := least(l.recent.add(now, took, fastestLife), known)
	over := took - (slowFactor*fastest + slowSlack)
	l.count++
	l.excess += over
	if over > 0 {
		l.slow++
	}
}

// verdict is what the small commands of a tenant say about a tick.
type verdict struct{ timed, strained, congested bool }

// judge adds the commands since the last tick to v, and forgets them.
func (l *latencies) judge(v *verdict) {
	v.timed = v.timed || l.count > 0
	v.strained = v.strained || 100*l.slow > l.count
	v.congested = v.congested || l.excess > 0
	l.fastest, l.count, l.slow, l.excess = 0, 0, 0, 0
}
