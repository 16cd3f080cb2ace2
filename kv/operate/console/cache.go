package console

import (
	"context"
	"maps"
	"sync"
	"time"
)

const (
	// callTimeout bounds one call to the cluster, with its retries.
	callTimeout = 4 * time.Second
	// patience is how long a page waits for a new answer if it has an older one.
	patience = 700 * time.Millisecond
	// pollInterval is how often a page asks again.
	pollInterval = 2 * time.Second
	// evictAfter is how long an expired answer is kept.
	evictAfter = time.Minute
)

// cache holds the cluster's last answers, and makes at most one call at a time for each.
type cache struct {
	mu      sync.Mutex
	entries map[string]*entry
}

// entry is guarded by cache.mu.
type entry struct {
	value   any   // of the last call that succeeded, or nil; never changed in place
	err     error // of the last call
	expires time.Time
	pending chan struct{} // closed when the call in flight ends; nil if there is none
}

// reader makes a call. It gets the previous value, or the zero value, and returns for how long the new one is good.
type reader[T any] func(ctx context.Context, previous T) (T, time.Duration, error)

// every returns a reader whose answers are good for a fixed time.
func every[T any](d time.Duration, call func(context.Context) (T, error)) reader[T] {
	return func(ctx context.Context, _ T) (T, time.Duration, error) {
		v, err := call(ctx)
		return v, d, err
	}
}

// fetch returns the cached answer, and renews it first if it has expired. With an error it returns the last good
// answer, if there is one. The call's goroutine may outlive fetch, until its timeout.
func fetch[T any](ctx context.Context, c *cache, key string, read reader[T]) (T, error) {
	c.mu.Lock()
	now := time.Now()
	maps.DeleteFunc(c.entries, func(_ string, e *entry) bool { return e.pending == nil && now.Sub(e.expires) > evictAfter })
	e := c.entries[key]
	if e == nil {
		e = &entry{}
		c.entries[key] = e
	}
	if e.pending == nil && !now.Before(e.expires) {
		previous, _ := e.value.(T)
		e.pending = make(chan struct{})
		go renew(context.WithoutCancel(ctx), c, e, previous, read)
	}
	pending := e.pending
	var impatient <-chan time.Time
	if !e.expires.IsZero() {
		impatient = time.After(patience)
	}
	c.mu.Unlock()
	if pending != nil {
		select {
		case <-pending:
		case <-impatient:
		case <-ctx.Done():
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	v, _ := e.value.(T)
	if e.expires.IsZero() {
		return v, ctx.Err()
	}
	return v, e.err
}

func renew[T any](ctx context.Context, c *cache, e *entry, previous T, read reader[T]) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	began := time.Now()
	v, keep, err := read(ctx, previous)
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.err, e.expires = err, began.Add(min(keep, pollInterval)); err == nil {
		e.value, e.expires = v, began.Add(keep)
	}
	close(e.pending)
	e.pending = nil
}
