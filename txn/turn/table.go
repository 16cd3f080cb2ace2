package turn

import (
	"context"
	"maps"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// Lease is how long a claim outlasts its last call. It is half of the SDKs' default timeout, so the writes that a dead
	// client has blocked still succeed.
	Lease = 5 * time.Second
	// queueWait is how long one call of Queue waits. Routers and clients would mistake a second for a failure.
	queueWait = 400 * time.Millisecond
	// A write waits on the store during the first parkMax of a hold, which is enough for a short transaction. Later it is
	// refused at once, so that it takes no resources from the writers of other keys.
	parkMax = 100 * time.Millisecond
	// A refused write is overdue if its request or the hold is older than overdueAfter. The resulting pause (T3) is longer
	// than the backoff of all released SDKs.
	overdueAfter = time.Second
	pause        = 750 * time.Millisecond

	bytesMax   = 64 << 20 // of all claims on a store; the largest turn takes 17 MiB
	claimBytes = 512      // without its spans
	claimsMax  = 2048     // of one tenant; bounds the time of Blocks
)

// Request names a claim or a write.
type Request struct {
	Tenant proto.TenantID
	Owner  string      // empty for a write outside a turn
	Spans  []mvcc.Span // in the order of mvcc.Command.Spans
	Client string      // the address that has asked for a claim, for Table.List
}

// Table has the claims of a store.
type Table struct {
	wait  wait.Scheduler
	clock func() time.Duration
	bytes atomic.Int64 // of all claims

	begun, blocked, exhausted atomic.Uint64 // see Stats

	mu       sync.Mutex // never held together with claims.mu
	byTenant map[proto.TenantID]*claims
}

// NewTable returns an empty table. The clock must be monotonic.
func NewTable(w wait.Scheduler, clock func() time.Duration) *Table {
	return &Table{wait: w, clock: clock, byTenant: map[proto.TenantID]*claims{}}
}

// Empty reports whether the table has no claims. It costs one atomic load.
func (t *Table) Empty() bool { return t.bytes.Load() == 0 }

// change calls f with a tenant's current claims, under their mutex.
func (t *Table) change(tenant proto.TenantID, f func(cs *claims, now time.Duration)) {
	t.mu.Lock()
	cs := t.byTenant[tenant]
	if cs == nil {
		cs = &claims{budgets: map[string]*budget{}}
		cs.holds.Store(new([]hold))
		t.byTenant[tenant] = cs
	}
	cs.users++
	t.mu.Unlock()
	defer func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if cs.users--; cs.users == 0 && len(cs.all)+len(cs.budgets) == 0 { // without users, nobody holds cs.mu
			delete(t.byTenant, tenant)
		}
	}()
	cs.mu.Lock()
	defer cs.mu.Unlock()
	now := t.clock()
	t.bytes.Add(-cs.updateLocked(now))
	f(cs, now)
	t.bytes.Add(-cs.updateLocked(now))
}

// advance adds or renews the request's claim, and brings it to a state. If it cannot, it returns the claim in its way, and
// the time that this one has left.
func (t *Table) advance(r Request, to state) (blocker *claim, left time.Duration, err error) {
	writes, reads := divide(r.Spans)
	c := &claim{owner: r.Owner, client: r.Client, reads: merge(reads), writes: merge(writes),
		unblocked: make(chan struct{}), removed: make(chan struct{})}
	c.bytes = claimBytes + c.reads.bytes() + c.writes.bytes()
	same := func(o *claim) bool {
		return o.owner == c.owner && o.state != ended && o.reads.equal(c.reads) && o.writes.equal(c.writes)
	}
	t.change(r.Tenant, func(cs *claims, now time.Duration) {
		if err = t.checkBudget(cs.budgets[c.owner], now); err != nil {
			return
		}
		if i := slices.IndexFunc(cs.all, same); i >= 0 {
			c = cs.all[i]
		} else if free := bytesMax - t.bytes.Add(c.bytes); cs.bytes+c.bytes > free || len(cs.all) == claimsMax {
			t.bytes.Add(-c.bytes)
			err = rpcerr.Locked("too many transactions hold or await a turn")
			return
		} else {
			at := sort.Search(len(cs.all), func(i int) bool { return cs.all[i].owner > c.owner })
			cs.all, cs.bytes = slices.Insert(cs.all, at, c), cs.bytes+c.bytes
		}
		if c.state == waiting {
			blocker = cs.blockerLocked(c, to == granted)
		}
		switch {
		case blocker != nil:
			c.until, left = now+Lease, blocker.until-now
		case to == holding:
			if c.state != holding {
				c.budget = cs.budgetLocked(c.owner, now)
				if c.budget.begin(now); c.budget.holding == 1 {
					t.begun.Add(1)
				}
			}
			c.state, c.until = holding, min(now+Lease, c.budget.deadline())
		case c.state != holding:
			c.state, c.until = granted, now+Lease
		}
	})
	return blocker, left, err
}

// checkBudget refuses an owner whose budget is exhausted, and remembers it for as long as it keeps asking. b may be nil.
func (t *Table) checkBudget(b *budget, now time.Duration) error {
	if b == nil {
		return nil
	}
	err := b.refusal()
	if err != nil {
		if !b.refused {
			t.exhausted.Add(1)
		}
		b.usedAt, b.refused = now, true
	}
	return err
}

// Queue waits for a short time until the claim is granted, and reports whether it is. The claim keeps its place for the
// next call. Queue fails with rpcerr.Locked if the table is full, and with rpcerr.TurnsExhausted (T5).
func (t *Table) Queue(ctx context.Context, r Request) (bool, error) {
	ctx, cancel := t.wait.WithTimeout(ctx, queueWait)
	defer cancel()
	for ctx.Err() == nil {
		blocker, left, err := t.advance(r, granted)
		if blocker == nil {
			return err == nil, err
		}
		t.await(ctx, blocker.removed, left)
	}
	return false, nil
}

// await reports whether done is closed within about d.
func (t *Table) await(ctx context.Context, done chan struct{}, d time.Duration) bool {
	ctx, cancel := t.wait.WithTimeout(ctx, max(d, time.Millisecond))
	defer cancel()
	return t.wait.Await(ctx, done) == nil
}

// Hold makes a claim block writes from now on, and reports whether it does. It does not wait. An unknown claim overtakes
// the waiting ones, because its transaction is running: the range has split or changed its leader, or the turn has grown.
func (t *Table) Hold(r Request) (bool, error) {
	blocker, _, err := t.advance(r, holding)
	return blocker == nil && err == nil, err
}

// Release ends all claims of the request's owner.
func (t *Table) Release(r Request) {
	t.change(r.Tenant, func(cs *claims, now time.Duration) {
		for _, c := range cs.all {
			if c.owner == r.Owner && c.state != ended {
				c.endLocked(now)
			}
		}
	})
}

// Sweep frees the expired claims of tenants that make no more calls, and old budgets.
func (t *Table) Sweep() {
	t.mu.Lock()
	tenants := slices.Sorted(maps.Keys(t.byTenant))
	t.mu.Unlock()
	for _, tenant := range tenants {
		t.change(tenant, (*claims).forgetLocked)
	}
}

// blockers returns the holds that block a write (T1, T2).
func (t *Table) blockers(w Request, now time.Duration) (found []hold) {
	t.mu.Lock()
	cs := t.byTenant[w.Tenant]
	t.mu.Unlock()
	if cs == nil {
		return nil
	}
	writes, _ := divide(w.Spans)
	for _, h := range *cs.holds.Load() {
		if now < h.until && (w.Owner == "" || h.claim.owner < w.Owner) && h.claim.reads.overlap(writes) {
			found = append(found, h)
		}
	}
	return found
}

// Blocks reports whether a write must be refused, and counts it if so. age is the time since its first attempt.
func (t *Table) Blocks(w Request, age time.Duration) bool {
	found := t.markOverdue(w, age)
	for i, h := range found {
		if i == 0 {
			t.blocked.Add(1)
		}
		if i == 0 || h.claim.owner != found[i-1].claim.owner {
			h.claim.budget.blocked.Add(1)
		}
	}
	return len(found) > 0
}

// WaitedInVain notes the age of a write that is still blocked after Await.
func (t *Table) WaitedInVain(w Request, age time.Duration) { t.markOverdue(w, age) }

// markOverdue returns the holds that block a write, and marks those for which it is overdue (T3).
func (t *Table) markOverdue(w Request, age time.Duration) []hold {
	now := t.clock()
	found := t.blockers(w, now)
	for _, h := range found {
		if max(age, now-h.since) >= overdueAfter {
			h.claim.overdue.Store(true)
		}
	}
	return found
}

// Await waits for the claim that has blocked a write, within parkMax. If the claim ends, Await calls retry, and keeps
// the next claim waiting meanwhile.
func (t *Table) Await(ctx context.Context, w Request, retry func()) {
	now := t.clock()
	found := t.blockers(w, now)
	if len(found) == 0 {
		retry()
		return
	}
	c, left := found[0].claim, found[0].since+parkMax-now
	if left <= 0 {
		return
	}
	t.change(w.Tenant, func(*claims, time.Duration) { c.parked++ })
	defer t.change(w.Tenant, func(_ *claims, now time.Duration) {
		if c.parked--; c.parked == 0 && c.state == ended && !c.overdue.Load() {
			c.until = now
		}
	})
	if t.await(ctx, c.unblocked, left) {
		t.change(w.Tenant, func(*claims, time.Duration) {}) // waits until the holds are published without c
		retry()
	}
}
