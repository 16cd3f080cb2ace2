package client

import (
	"sync"
	"time"
)

// A link has at most retryTokensMax tokens for retries, and gets retryTokenRate more in a second.
const retryTokensMax, retryTokenRate = 100, 20

// retryBudget bounds the retries that an overloaded node has to refuse. The retry of a call that was shed takes a token, and
// returns it unless it is shed again. The zero value is full.
type retryBudget struct {
	mu    sync.Mutex
	spent float64
	at    time.Time // up to when the rate is counted in spent
}

// take takes a token, and returns false if there is none.
func (b *retryBudget) take(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.spent, b.at = max(0, b.spent-retryTokenRate*max(0, now.Sub(b.at).Seconds())), now
	if b.spent+1 > retryTokensMax {
		return false
	}
	b.spent++
	return true
}

// refund returns a token.
func (b *retryBudget) refund() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.spent = max(0, b.spent-1)
}
