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

	wanted, units, requests, refusals float64 // per second; see internalpb.Demand
	shared                            bool    // the Driver may hold a share for this node
}

// bucket is a token bucket that may go into debt. All amounts are in units.
type bucket struct {
	rate     float64 // the tenant's quota, per second; 0: no limit
	even     float64 // rate, divided by the number of nodes
	share    float64 // this node's part of rate
	tokens   float64
	filledAt time.Time
	retryAt  time.Time // when the call that was refused last is to return
}

func (b *bucket) fill(now time.Time) {
	if now.After(b.filledAt) {
		b.tokens += b.share * now.Sub(b.filledAt).Seconds()
		b.filledAt = now
	}
	b.tokens = min(b.tokens, max(b.share, b.even)*burst.Seconds())
}

// setRate starts with an even share of a new rate. A debt is carried over.
func (b *bucket) setRate(now time.Time, rate float64, nodes int) {
	if rate == b.rate {
		return
	}
	even := rate / float64(nodes)
	tokens := even * burst.Seconds()
	if b.rate > 0 && rate > 0 {
		b.fill(now)
		tokens = min(tokens, b.tokens)
	}
	*b = bucket{rate: rate, even: even, share: even, tokens: tokens, filledAt: now}
}

// pause returns how long a refused caller should wait. It is at least the time in which the tenant's whole rate pays
// the debt, because the share of a node that refuses calls grows.
//
// Refused callers return one after the other, and only once in callsPerRetry calls. So the bucket is not in debt for
// most of the time. Otherwise eager callers would take each new unit, and one that has backed off would starve.
func (b *bucket) pause(now time.Time, units int64, debt float64) time.Duration {
	gap := min(callsPerRetry*float64(units)/max(b.share, b.even), spreadMax.Seconds())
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
	b.tokens -= float64(units)
	a.users.add(user, float64(units))
	a.offered, a.lastTaken = a.offered+units, cmp.Or(units, a.lastTaken)
	return units, nil
}

// endRoundLocked updates the rates after a round. report is true if the Driver must hear of the tenant.
func (a *account) endRoundLocked(now time.Time, seconds float64, nodes int) (report bool) {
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
	b.fill(now)
	a.users.decay(seconds, b.tokens < 0)
	b.even = b.rate / float64(nodes)
	wanted += max(-b.tokens, 0)
	a.wanted = max(wanted, a.wanted-(a.wanted-wanted)*demandDecay)
	if a.shared = b.rate > 0 && a.wanted >= quietPart*b.even; !a.shared {
		a.wanted, b.share = 0, b.even
	}
	return a.shared || wasShared
}

func (l *Limiter) demandOf(a *account) *internalpb.Demand {
	d := &internalpb.Demand{Tenant: uint32(a.tenant)}
	if t := a.terms.Load(); t != nil {
		d.Name, d.Quota = t.name, t.quota
	}
	a.mu.Lock()
	d.Wanted, d.Held, d.Units, d.Requests, d.Refusals = a.wanted, a.bucket.share, a.units, a.requests, a.refusals
	d.Users, d.Crowd = a.users.top(), a.users.crowd()
	a.mu.Unlock()
	for _, u := range d.Users {
		u.Pseudonym = l.Pseudonym(a.tenant, u.User)
	}
	return d
}

// setShare adopts the Driver's answer to a demand, unless the quota has changed since.
func (a *account) setShare(d *internalpb.Demand, share float64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.bucket.rate == float64(d.Quota.GetUnitsPerSecond()) {
		a.bucket.fill(time.Now())
		a.bucket.share = share
	}
}
