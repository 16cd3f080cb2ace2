package turn

import (
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

const (
	// holdMax bounds the time for which an owner blocks writes, over all runs of its transaction.
	holdMax = time.Minute
	// lapsesMax is how often an owner's lease may expire while writes wait. Once may be bad luck, or a change of leader.
	lapsesMax = 3
	// The store cannot tell when a transaction has ended. It remembers a budget for rememberFactor times the spent time, so
	// short turns leave nothing behind, and an owner that waits to be forgotten blocks writes only rarely.
	rememberFactor = 60
	// budgetsMax bounds the budgets of one tenant. It exceeds claimsMax, so there is always one without claims to evict.
	budgetsMax = claimsMax + 1
)

// budget records for how long one owner has blocked writes on the store (T5). A period is a time during which at least one
// of the owner's claims holds, so a turn gains no time by growing or splitting.
type budget struct {
	blocked atomic.Uint64 // attempts of writes

	// Guarded by claims.mu.
	spent   time.Duration // in the periods that have ended
	lapses  int           // periods that ended by the lease, with overdue writes
	holding int           // claims
	since   time.Duration // the start of the current or last period
	overdue bool          // an ended claim of that period has refused an overdue write
	usedAt  time.Duration // the latest end of a claim, or refusal
	refused bool          // it is counted in Stats.Exhausted
}

// begin notes that a claim starts to hold.
func (b *budget) begin(now time.Duration) {
	if b.holding++; b.holding == 1 {
		b.since, b.overdue = now, false
	}
}

// deadline returns the time at which the current period exhausts the budget.
func (b *budget) deadline() time.Duration { return b.since + holdMax - b.spent }

// end notes that a claim has stopped holding at the given time.
func (b *budget) end(c *claim, at time.Duration) {
	b.usedAt, b.overdue = max(b.usedAt, at), b.overdue || c.overdue.Load()
	if b.holding--; b.holding > 0 {
		return
	}
	b.spent += b.usedAt - b.since
	if expired := at == c.until; expired && b.overdue {
		b.lapses++
	}
}

// refusal returns the error for an owner whose budget is exhausted, or nil.
func (b *budget) refusal() error {
	switch {
	case b.spent >= holdMax:
		return rpcerr.TurnsExhausted("the transaction has blocked other writers for a minute; " +
			"divide it into smaller ones, or do its slow work before it begins")
	case b.lapses >= lapsesMax:
		return rpcerr.TurnsExhausted(fmt.Sprintf("the transaction has paused %d times for over %v while other writers waited; "+
			"do its slow work before it begins, and do not wait in it for another write to its keys", lapsesMax, Lease-time.Second))
	}
	return nil
}

// budgetLocked returns an owner's budget. If there is no room for a new one, it evicts the idle one that has spent the least.
func (cs *claims) budgetLocked(owner string, now time.Duration) *budget {
	if b := cs.budgets[owner]; b != nil {
		return b
	}
	if len(cs.budgets) == budgetsMax {
		cs.forgetLocked(now)
	}
	if len(cs.budgets) == budgetsMax {
		victim, least := "", 2*holdMax
		for o, b := range cs.budgets {
			if b.holding == 0 && (b.spent < least || b.spent == least && o < victim) {
				victim, least = o, b.spent
			}
		}
		delete(cs.budgets, victim)
	}
	cs.budgets[owner] = &budget{}
	return cs.budgets[owner]
}

// forgetLocked removes the budgets that have been idle for long enough.
func (cs *claims) forgetLocked(now time.Duration) {
	maps.DeleteFunc(cs.budgets, func(_ string, b *budget) bool {
		return b.holding == 0 && now >= b.usedAt+rememberFactor*b.spent
	})
}
