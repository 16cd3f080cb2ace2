package admission

import (
	"sync"
	"sync/atomic"

	"github.com/vipkv/vipkv/proto"
)

// party is the unit that pays for calls: a tenant, or the address of a caller without a credential.
type party struct {
	tenant  proto.TenantID
	address string
	// readOnly marks viewers and backup jobs, so that they cannot use up the share of administrators.
	readOnly bool
	// looksUp marks the calls whose credentials are being looked up, so that callers without any cannot use up their share
	// behind a proxy.
	looksUp bool
	// user is the user of a tenant's token. The tenant pays, and users.go decides who is refused first.
	user string
}

// whole returns the party without its user.
func (p party) whole() party {
	p.user = ""
	return p
}

// resource is one of the kinds of resources that a pool divides.
type resource int

const (
	slots          resource = iota // calls in progress
	received                       // bytes of requests that are being received or executed
	unsent                         // bytes of answers not yet sent
	connections                    // connections on which a call has authenticated
	pipes                          // streams that carry other calls
	firstLocks                     // calls that wait for an advisory lock while they hold no locks
	furtherLocks                   // calls that wait for an advisory lock while they hold other locks
	watchCalls                     // calls that wait for changes
	watchBytes                     // memory of watches
	changeBytes                    // memory of the changes that are queued for watches
	overdraft                      // bytes of pipes' answers beyond the quota of unsent; unlimited
	writingStreams                 // see Connection.HoldStream
	setAside                       // bytes of large requests that wait for an unavailable range; see Share.StepAside
	resourceCount
)

// String names the resource in metrics.
func (r resource) String() string {
	switch r {
	case slots:
		return "requests"
	case received:
		return "request_bytes"
	case unsent:
		return "answer_bytes"
	case pipes:
		return "pipes"
	case firstLocks, furtherLocks:
		return "lock_waits"
	case watchCalls:
		return "watch_calls"
	case watchBytes, changeBytes:
		return "watch_bytes"
	}
	return "connections"
}

// amounts holds a number for each resource.
type amounts [resourceCount]int64

// pool divides resources among parties. A charge succeeds only if, after the charge, at least as much is free as the
// party holds. So n greedy parties each hold 1/(n+1) of the total, and another 1/(n+1) is free for the next party.
type pool struct {
	stripes stripes
	// predicted counts the keys of predictions, by the last byte of their tenants. It is changed under mu.
	predicted [256]atomic.Int32

	mu    sync.Mutex
	total amounts            // the capacity of the pool
	used  amounts            // the sum of held
	lent  amounts            // the sum of the stripes' loans; unless it is 0, used+lent is at most half of total (I5)
	held  map[party]*holding // only parties that hold something outside the stripes
	// predictions has, for each party, the predicted size in bytes of the answer to its next read. After each
	// answer, the prediction becomes that answer's size or half of the old prediction, whichever is larger.
	// Predictions up to predictionBytesMin are not stored.
	predictions map[party]int
}

const (
	predictionBytesMin = 32 << 10 // the smallest expected size of an answer, in bytes
	predictionsMax     = 10_000   // pool.predictions is cleared when it has this many parties
)

func newPool(total amounts) *pool {
	p := &pool{total: total, held: map[party]*holding{}, predictions: map[party]int{}}
	p.stripes.init()
	return p
}

// predictedBytes returns the predicted size in bytes of the answer to the party's next read.
func (p *pool) predictedBytes(by party) int {
	if p.predicted[uint8(by.tenant)].Load() == 0 {
		return predictionBytesMin
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(p.predictions[by.whole()], predictionBytesMin)
}

// observeAnswer updates the party's prediction after a read whose answer had n bytes.
func (p *pool) observeAnswer(by party, n int) {
	count := &p.predicted[uint8(by.tenant)]
	if n <= predictionBytesMin && count.Load() == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	old, known := p.predictions[by.whole()]
	if known {
		delete(p.predictions, by.whole())
		count.Add(-1)
	}
	if n = max(n, old/2); n <= predictionBytesMin {
		return
	}
	if len(p.predictions) >= predictionsMax {
		clear(p.predictions)
		for i := range p.predicted {
			p.predicted[i].Store(0)
		}
	}
	p.predictions[by.whole()] = n
	count.Add(1)
}

// take charges n units to the party if its quota allows it, and reports whether it did. With n = 0, it reports
// whether the party is within its quota. The quota of pipes is at most tenantPipesMax.
func (p *pool) take(by party, r resource, n int64) bool { return p.takeIn(nil, by, r, n) }

// takeIn is take for a call with a stripe, which may be nil. The charge must be released with the same stripe.
func (p *pool) takeIn(s *stripe, by party, r resource, n int64) bool {
	if rest, ok := s.add(by, r, n); ok {
		p.add(by, r, rest)
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.fitsHalfLocked(r, n) {
		p.recallLocked(r)
	}
	var held int64
	h := p.held[by.whole()]
	if h != nil {
		held = h.amounts[r]
	}
	heldAfter, freeAfter := held+n, p.total[r]-p.used[r]-n
	if heldAfter > freeAfter && heldAfter-h.credit(by.user, r, n) > freeAfter || r == pipes && heldAfter > tenantPipesMax {
		return false
	}
	p.addLocked(by, r, n)
	p.lendLocked(s, r, n)
	return true
}

// room returns how much more of a resource the party may take. The charges in the stripes all count as its own, but only while
// they are few.
func (p *pool) room(by party, r resource) int64 {
	striped := p.stripes.used(r)
	p.mu.Lock()
	defer p.mu.Unlock()
	if striped > p.total[r]/unknownDivisor {
		p.recallLocked(r)
		striped = 0
	}
	var held int64
	if h := p.held[by.whole()]; h != nil {
		held = h.amounts[r]
	}
	return max(0, (p.total[r]-p.used[r]-held)/2-striped)
}

// add changes the amount that the party holds by n, without checking its quota.
func (p *pool) add(by party, r resource, n int64) { p.addIn(nil, by, r, n) }

// addIn is add for a call with a stripe, which may be nil.
func (p *pool) addIn(s *stripe, by party, r resource, n int64) {
	if n != 0 {
		n, _ = s.add(by, r, n)
	}
	if n == 0 {
		return // skip the lock in this common case
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.fitsHalfLocked(r, n) {
		p.recallLocked(r)
	}
	p.addLocked(by, r, n)
	p.lendLocked(s, r, n)
}

func (p *pool) addLocked(by party, r resource, n int64) {
	if n == 0 {
		return
	}
	held := p.held[by.whole()]
	if held == nil {
		held = new(holding)
		p.held[by.whole()] = held
	}
	held.add(by.user, r, n)
	p.used[r] += n
	if held.amounts == (amounts{}) {
		delete(p.held, by.whole())
	}
}

// totalHeld returns the amount of a resource that all parties hold together.
func (p *pool) totalHeld(r resource) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.used[r] + p.stripes.used(r)
}

// SetRequestsMax changes Config.RequestsMax. Calls in progress continue, even if there are more than the new limit.
func (c *Control) SetRequestsMax(n int) {
	p := c.tenants
	p.mu.Lock()
	defer p.mu.Unlock()
	p.recallLocked(slots)
	p.total[slots], p.total[firstLocks], p.total[furtherLocks] = int64(n), int64(n), int64(n)
}
