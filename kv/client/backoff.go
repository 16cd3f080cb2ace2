package client

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// calmAfter is the time without a failure after which a backoff begins anew. A success does not reset it, because an
	// overloaded cluster has some.
	calmAfter = 30 * time.Second
	// During an outage, the time between a client's retries is up to 1/outageDivisor of the outage so far, and up to retryGapMax.
	outageDivisor, retryGapMax = 5, 2 * time.Second
)

// jitter returns between half of d and d.
func jitter(d time.Duration) time.Duration { return d - rand.N(d/2+1) }

// backoff counts failures that follow each other closely. The zero value has none.
type backoff struct {
	failures int
	last     time.Time
}

// next counts a failure, and returns a duration that doubles from first to limit.
func (b *backoff) next(now time.Time, first, limit time.Duration) time.Duration {
	if now.Sub(b.last) > calmAfter {
		b.failures = 0
	}
	b.failures, b.last = b.failures+1, now
	return min(first<<min(b.failures-1, 10), limit)
}

// outage paces the retries of all calls of a pool while none is served. One of them is enough to notice that the cluster is back.
type outage struct {
	lasts atomic.Bool

	mu                        sync.Mutex
	began, lastFailure, dueAt time.Time
}

// failed records that an attempt was not served. After a calm time it begins a new outage,
// because an idle client has not seen the last one end.
func (o *outage) failed() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.lasts.Swap(true) || time.Since(o.lastFailure) > calmAfter {
		o.began, o.dueAt = time.Now(), time.Time{}
	}
	o.lastFailure = time.Now()
}

// end records that an attempt was served.
func (o *outage) end() {
	if o.lasts.Load() {
		o.lasts.Store(false)
	}
}

// isRecent reports whether an attempt has failed within calmAfter.
func (o *outage) isRecent() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return time.Since(o.lastFailure) <= calmAfter
}

// duration returns the time from the first failure of the outage to its latest one, or 0 if there is none.
func (o *outage) duration() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.lasts.Load() {
		return 0
	}
	return o.lastFailure.Sub(o.began)
}

// isDue is like allowsRetry, but counts nothing.
func (o *outage) isDue() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.lasts.Load() || !time.Now().Before(o.dueAt)
}

// allowsRetry reports whether a retry may be sent now, and counts it if so.
func (o *outage) allowsRetry() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	if o.lasts.Load() && now.Before(o.dueAt) {
		return false
	}
	o.dueAt = now.Add(jitter(min(now.Sub(o.began)/outageDivisor, retryGapMax)))
	return true
}
