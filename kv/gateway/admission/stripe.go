package admission

import (
	"sync"
	"sync/atomic"

	"github.com/vipkv/vipkv/proto/striped"
)

// While at most half of a resource is used, every charge succeeds, whoever holds the rest. So the pool lends parts of that half
// to stripes, about one for each processor, which charge calls without the pool's mutex. Before a charge could exceed the half,
// the pool recalls all loans, and decides by what each party holds. Stripes therefore change no decision (I5).

const (
	// stripedCount is the number of resources that every call takes: slots, received and unsent.
	stripedCount = unsent + 1
	// A stripe borrows 1/loanDivisor of a resource at a time. A larger charge goes to the pool.
	loanDivisor = 256
	// pool.room recalls the loans if the stripes hold more than 1/unknownDivisor of a resource, to learn whose charges they are.
	unknownDivisor = 16
)

// stripe holds charges that the pool has not counted yet. Its mutex is taken after the pool's.
type stripe struct {
	mu sync.Mutex
	// A call makes several charges in a row, so what the last party holds is kept outside the map.
	last     party
	lastHeld [stripedCount]int64
	held     map[party][stripedCount]int64 // the other parties that hold something; never negative
	used     [stripedCount]atomic.Int64    // the sum of lastHeld and held, at most loan; changed under mu
	loan     [stripedCount]int64           // changed under both mutexes
	_        [64]byte                      // keeps neighbours in separate cache lines
}

// stripes are those of one pool.
type stripes struct{ striped.Set[stripe] }

func (ss *stripes) init() {
	ss.Init(striped.PerProcessor())
	for i := range ss.All {
		ss.All[i].held = map[party][stripedCount]int64{}
	}
}

// used returns how much of a resource all stripes hold.
func (ss *stripes) used(r resource) (n int64) {
	for i := 0; r < stripedCount && i < len(ss.All); i++ {
		n += ss.All[i].used[r].Load()
	}
	return n
}

// add changes what a party holds by up to n, and returns the rest. ok is false, and nothing changes, if the stripe has no loan or
// too little of it. The rest of a release is what the pool has charged itself, or has taken over in a recall.
func (s *stripe) add(by party, r resource, n int64) (rest int64, ok bool) {
	if s == nil || r >= stripedCount {
		return n, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.loan[r] == 0 || s.used[r].Load()+n > s.loan[r] {
		return n, false
	}
	if n == 0 {
		return 0, true
	}
	if by != s.last {
		s.setLocked(s.last, s.lastHeld)
		s.last, s.lastHeld = by, s.held[by]
		delete(s.held, by)
	}
	change := max(n, -s.lastHeld[r])
	s.lastHeld[r] += change
	s.used[r].Add(change)
	return n - change, true
}

func (s *stripe) setLocked(by party, held [stripedCount]int64) {
	if held == [stripedCount]int64{} {
		delete(s.held, by)
	} else {
		s.held[by] = held
	}
}

// lendLocked raises the loan of a stripe that had no room for n. It lends nothing close to the half, where each loan would soon be
// recalled.
func (p *pool) lendLocked(s *stripe, r resource, n int64) {
	loan := p.total[r] / loanDivisor
	if s == nil || r >= stripedCount || n <= 0 || n > loan || p.used[r] > p.total[r]*3/8 || !p.fitsHalfLocked(r, loan) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.loan[r] += loan
	p.lent[r] += loan
}

// fitsHalfLocked reports whether n more of a resource would stay within the half, even if the stripes use all their loans.
func (p *pool) fitsHalfLocked(r resource, n int64) bool {
	return 2*(p.used[r]+p.lent[r]+n) <= p.total[r]
}

// recallLocked ends all loans of a resource, and moves what the stripes hold of it to the pool.
func (p *pool) recallLocked(r resource) {
	for i := 0; p.lent[r] > 0; i++ {
		s := &p.stripes.All[i]
		s.mu.Lock()
		p.addLocked(s.last, r, s.lastHeld[r])
		s.lastHeld[r] = 0
		for by, held := range s.held {
			p.addLocked(by, r, held[r])
			held[r] = 0
			s.setLocked(by, held)
		}
		p.lent[r] -= s.loan[r]
		s.loan[r] = 0
		s.used[r].Store(0)
		s.mu.Unlock()
	}
}
