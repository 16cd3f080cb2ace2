package quota

import (
	"cmp"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// burst is how long a bucket saves unused units.
	burst = time.Second
	// spreadMax bounds how far the retries of refused calls are spread out. It is less than burst, so that no units are
	// lost while all callers wait.
	spreadMax     = 500 * time.Millisecond
	callsPerRetry = 4 // see bucket.pause
	// Refused callers return in groups, at multiples of retryStep, so that their writes share log entries.
	retryStep = 20 * time.Millisecond
	// quietPart is the part of an even share below which a tenant is not reported (I2).
	quietPart = 0.02
	// In each round, the demand falls by demandDecay of its excess over the round's own, and the rates that operators
	// see move by rateSmoothing of their difference.
	demandDecay   = 0.5
	rateSmoothing = 0.25
	// rateMin is the rate of calls per second below which a tenant counts as idle.
	rateMin = 0.01
)

// Counts is what a tenant has used on one node. vipkvpb.Usage describes the fields.
type Counts struct{ Units, Requests, Refusals, ReceivedBytes, SentBytes uint64 }

func (c *Counts) add(more Counts) {
	c.Units += more.Units
	c.Requests += more.Requests
	c.Refusals += more.Refusals
	c.ReceivedBytes += more.ReceivedBytes
	c.SentBytes += more.SentBytes
}

// terms is an immutable copy of what a tenant's record says. The name is empty if the record is gone.
type terms struct {
	name  string
	quota *vipkvpb.Quota

	customer Customer
}

// account is the state of one tenant on one node.
type account struct {
	tenant  proto.TenantID
	terms   atomic.Pointer[terms] // nil until the record was read
	tried   chan struct{}         // closed after the first attempt to read the record
	stale   atomic.Bool           // the record must be read again
	weighed atomic.Bool           // Limiter.quotaOf was called since the last round

	mu         sync.Mutex
	dropped    bool // the Limiter has forgotten the account
	idleRounds int
	unbilled   Counts // since the last Limiter.Drain
	round      Counts // since the last round
	offered    int64  // units that were charged or refused since the last round
	starved    bool   // the bucket has refused a call since the last round
	bucket     bucket
	users      users
	lastTaken  int64
	surcharges [answerKinds]int64 // the latest of each kind, as an estimate of the next

	reservation reservation

	wanted, units, requests, refusals float64 // per second; see internalpb.Demand
	shared                            bool    // the Driver may hold a share for this node
	spent                             float64 // in the last round; see bucket.endRound
}

// bucket is a token bucket that may go into debt. All amounts are in units.
type bucket struct {
	rate     float64 // the tenant's quota, per second; 0: no limit
	even     float64 // rate, divided by the number of nodes
	share    float64 // this node's part of rate
	whole    bool    // the node may use all of rate, and not only share
	exceeds  bool    // the Driver has said that the tenant exceeds its rate
	tokens   float64
	unpaid   float64 // the debt at the end of the last round, and what was taken since
	filledAt time.Time
	retryAt  time.Time // when the call that was refused last is to return
}

// inflow returns the units that the bucket gains in a second.
func (b *bucket) inflow() float64 {
	if b.whole {
		return b.rate
	}
	return b.share
}

// pace is like inflow, but a small share counts as an even one.
func (b *bucket) pace() float64 { return max(b.inflow(), b.even) }

func (b *bucket) fill(now time.Time) {
	if now.After(b.filledAt) {
		b.tokens += b.inflow() * now.Sub(b.filledAt).Seconds()
		b.filledAt = now
	}
	b.tokens = min(b.tokens, b.pace()*burst.Seconds())
}

// spend takes units, or returns them if they are negative.
func (b *bucket) spend(units int64) {
	b.tokens, b.unpaid = b.tokens-float64(units), b.unpaid+float64(units)
}

// setRate starts anew with another rate. A debt is carried over. watched is true if the Driver finds excesses.
func (b *bucket) setRate(now time.Time, rate float64, nodes int, watched bool) {
	if rate == b.rate {
		return
	}
	even := rate / float64(nodes)
	next := bucket{rate: rate, even: even, share: even, whole: watched, filledAt: now}
	next.tokens = next.pace() * burst.Seconds()
	if b.fill(now); b.rate > 0 && rate > 0 && b.tokens < 0 {
		next.tokens, next.unpaid = b.tokens, -b.tokens
	}
	*b = next
}

// endRound returns the units to report as spent. A debt counts as it is paid, or the Driver would have it repaid once more. Of a
// round that has lasted too long, only a part counts, because all at once would look like an excess.
func (b *bucket) endRound(now time.Time, seconds float64, nodes int, watched bool) (spent float64) {
	b.fill(now)
	debt := max(-b.tokens, 0)
	spent = b.unpaid - debt
	if seconds > reportSpanMax.Seconds() {
		spent *= roundInterval.Seconds() / seconds
	}
	b.unpaid, b.even, b.whole = debt, b.rate/float64(nodes), watched && !b.exceeds
	return spent
}

// pause returns how long a refused caller should wait. It is at least the time in which the tenant's whole rate pays
// the debt, because the share of a node that refuses calls grows.
//
// Refused callers return one after the other, and only once in callsPerRetry calls. So the bucket is not in debt for
// most of the time. Otherwise eager callers would take each new unit, and one that has backed off would starve.
func (b *bucket) pause(now time.Time, units int64, debt float64) time.Duration {
	gap := min(callsPerRetry*float64(units)/b.pace(), spreadMax.Seconds())
	spread := min(max(b.retryAt.Sub(now), 0)+time.Duration(gap*float64(time.Second)), spreadMax)
	b.retryAt = now.Add(spread)
	back := now.Add(max(time.Duration(debt/b.rate*float64(time.Second)), spread)).Truncate(retryStep).Add(retryStep)
	return back.Sub(now).Truncate(time.Millisecond) + time.Millisecond
}

// take refuses a call if the bucket's debt exceeds the user's overdraft. Otherwise it takes the units, and the estimate
// for the answer, and returns their sum. anyUser is true if the call's user is not known yet.
func (a *account) take(user string, anyUser bool, units int64, answer answerKind) (taken int64, err error) {
	now := time.Now()
	a.mu.Lock()
	defer a.mu.Unlock()
	b := &a.bucket
	if b.rate == 0 {
		return 0, nil
	}
	units += a.users.estimate(user, answer, a.surcharges[answer], b.rate)
	if b.fill(now); b.tokens <= 0 {
		depth, overdraft := a.users.depth(b), a.users.overdraft(user, b)
		if anyUser {
			overdraft = depth
		}
		if debt := -b.tokens - overdraft; debt >= 0 {
			units = max(cmp.Or(units, a.lastTaken), 1) // an unread request is taken to be like the last one
			a.offered, a.starved = a.offered+units, true
			reason := fmt.Sprintf("the tenant has used its quota of %.0f request units a second", b.rate)
			if user != "" && 2*overdraft < depth {
				reason += ", and this user is among those who take the most"
			}
			return 0, rpcerr.Throttled(reason, b.pause(now, units, debt))
		}
	}
	b.spend(units)
	a.users.add(user, float64(units))
	a.offered, a.lastTaken = a.offered+units, cmp.Or(units, a.lastTaken)
	return units, nil
}

// endRoundLocked updates the rates after a round. report is true if the Driver must hear of the tenant.
func (a *account) endRoundLocked(now time.Time, seconds float64, nodes int, watched bool) (report bool) {
	if a.idleRounds++; a.round != (Counts{}) || a.offered != 0 || a.weighed.Swap(false) {
		a.idleRounds = 0
	}
	smooth := func(rate *float64, count uint64) { *rate += (float64(count)/seconds - *rate) * rateSmoothing }
	smooth(&a.units, a.round.Units)
	smooth(&a.requests, a.round.Requests)
	smooth(&a.refusals, a.round.Refusals)
	if a.requests+a.refusals < rateMin {
		a.units, a.requests, a.refusals = 0, 0, 0
	}
	wanted := float64(max(a.offered, 0)) / seconds
	if a.starved {
		wanted *= 2 // callers that wait would ask for more
	}
	a.round, a.offered, a.starved = Counts{}, 0, false
	b, wasShared := &a.bucket, a.shared
	a.spent = b.endRound(now, seconds, nodes, watched)
	a.users.decay(seconds, b.tokens < 0)
	wanted += max(-b.tokens, 0)
	a.wanted = max(wanted, a.wanted-(a.wanted-wanted)*demandDecay)
	if a.shared = b.rate > 0 && a.wanted >= quietPart*b.even; !a.shared {
		a.wanted, b.share = 0, b.even
	}
	return a.shared || wasShared || b.exceeds
}

func (l *Limiter) demandOf(a *account) *internalpb.Demand {
	d := &internalpb.Demand{Tenant: uint32(a.tenant)}
	if t := a.terms.Load(); t != nil {
		d.Name, d.Quota = t.name, t.quota
	}
	a.mu.Lock()
	d.Wanted, d.Held, d.Units, d.Requests, d.Refusals = a.wanted, a.bucket.share, a.units, a.requests, a.refusals
	d.Users, d.Crowd, d.Spent, d.Exceeds = a.users.top(), a.users.crowd(), a.spent, a.bucket.exceeds
	if own := a.reservation.rounds[0]; a.reservation.awaited {
		d.Reserved = &internalpb.ReservedLoad{Calls: own.calls, Commands: own.commands}
	}
	a.mu.Unlock()
	for _, u := range d.Users {
		u.Pseudonym = l.Pseudonym(a.tenant, u.User)
	}
	return d
}

// adopt takes over the Driver's answer to a demand, unless the quota has changed since.
func (a *account) adopt(d *internalpb.Demand, answer *internalpb.UseAnswer, exceeds, watched bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if d.Reserved != nil {
		a.reservation.adopt(answer.Reserved[d.Tenant], a.reserved())
	}
	if b := &a.bucket; b.rate == float64(d.Quota.GetUnitsPerSecond()) {
		b.fill(time.Now())
		b.exceeds, b.whole = exceeds, watched && !exceeds
		if share, ok := answer.Shares[d.Tenant]; ok {
			b.share = share
		}
	}
}
