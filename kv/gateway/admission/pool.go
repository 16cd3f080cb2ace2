package admission

import (
	"sync"

	"github.com/vipkv/vipkv/proto"
)

// party is the unit that pays for calls: a tenant, or the address of a caller without a credential.
type party struct {
	tenant  proto.TenantID
	address string
}

// resource is one of the kinds of resources that a pool divides.
type resource int

const (
	places       resource = iota // calls in progress
	received                     // bytes of requests that are being received or executed
	unsent                       // bytes of answers not yet sent
	connections                  // connections on which a call has authenticated
	pipes                        // streams that carry other calls
	firstLocks                   // calls that wait for the first advisory lock of a transaction
	furtherLocks                 // calls that wait for a lock while they hold others
	resources
)

// String names the resource in metrics.
func (r resource) String() string {
	switch r {
	case places:
		return "requests"
	case received:
		return "request_bytes"
	case unsent:
		return "answer_bytes"
	case pipes:
		return "pipes"
	case firstLocks, furtherLocks:
		return "lock_waits"
	}
	return "connections"
}

// amounts holds a number for each resource.
type amounts [resources]int64

// pool divides resources among parties. A party gets more of a resource only if it then holds no more than remains
// free. So n greedy parties hold 1/(n+1) of it each, and the same amount is free for the next party.
type pool struct {
	total amounts // immutable

	mu   sync.Mutex
	used amounts
	of   map[party]*amounts // parties that hold something
	// answers predicts the size of each party's next answer to a read. After each answer, the prediction becomes that
	// answer's size or half of the old prediction, whichever is larger. Predictions up to usualMin are not stored.
	answers map[party]int
}

const (
	usualMin       = 32 << 10 // the smallest expected size of an answer, in bytes
	predictionsMax = 10_000   // pool.answers is cleared when it has this many parties
)

func newPool(total amounts) *pool {
	return &pool{total: total, of: map[party]*amounts{}, answers: map[party]int{}}
}

// usual returns the expected size of the next answer to a read of the party, in bytes.
func (p *pool) usual(who party) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(p.answers[who], usualMin)
}

// read updates the expected size after an answer of n bytes to a read.
func (p *pool) read(who party, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n = max(n, p.answers[who]/2); n <= usualMin {
		delete(p.answers, who)
		return
	}
	if len(p.answers) >= predictionsMax {
		clear(p.answers)
	}
	p.answers[who] = n
}

// take charges n units to the party if its share allows it, and reports whether it did. With n = 0, it reports
// whether the party is within its share.
func (p *pool) take(by party, r resource, n int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	var held int64
	if h := p.of[by]; h != nil {
		held = h[r]
	}
	if held+n > p.total[r]-p.used[r]-n {
		return false
	}
	p.addLocked(by, r, n)
	return true
}

// room returns how much more of a resource the party may take.
func (p *pool) room(by party, r resource) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	var held int64
	if h := p.of[by]; h != nil {
		held = h[r]
	}
	return max(0, (p.total[r]-p.used[r]-held)/2)
}

// add changes the amount that the party holds by n, without checking its share.
func (p *pool) add(by party, r resource, n int64) {
	if n == 0 {
		return // skip the lock in this common case
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.addLocked(by, r, n)
}

func (p *pool) addLocked(by party, r resource, n int64) {
	if n == 0 {
		return
	}
	held := p.of[by]
	if held == nil {
		held = new(amounts)
		p.of[by] = held
	}
	held[r] += n
	p.used[r] += n
	if *held == (amounts{}) {
		delete(p.of, by)
	}
}

// holds returns the amount of a resource that all parties hold together.
func (p *pool) holds(r resource) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.used[r]
}
