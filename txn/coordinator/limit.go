package coordinator

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto"
)

const (
	// A coordinator must commit or send a heartbeat within its transaction's time limit. Afterwards, any node may commit
	// or abort the transaction. The limit is normally shortLimitMillis, the time after which a lost leader is replaced,
	// so the intents of a lost coordinator add little to a failover. It is at most timeLimitMillis.
	shortLimitMillis = 800
	timeLimitMillis  = 3000
	// slowKeepMillis is how long a slow attempt raises the time limits of its tenant.
	slowKeepMillis = 5000
	// nearLimitMillis is the longest time for which a recovery waits for a time limit. A command that waits for an intent
	// calls Recover at least this often, so one of its calls finds the limit near.
	nearLimitMillis = 400
)

// timeLimits chooses the time limit of new attempts. Without it, a tenant whose commits wait in long queues would miss
// the short limit, and the repeated attempts would make the queues longer. This is only a hint: any limit is safe.
type timeLimits struct {
	mu      sync.Mutex
	raised  map[proto.TenantID]raisedLimit // only tenants with a slow attempt
	sweptAt int64                          // when expired entries were last removed
}

// raisedLimit is a time limit above shortLimitMillis. It applies until the time expires of Config.MonotonicMs.
type raisedLimit struct{ millis, expires int64 }

// of returns the time limit for a tenant's next attempt: twice the duration of its slowest recent one, within the bounds.
func (l *timeLimits) of(tenant proto.TenantID, now int64) (millis int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r, ok := l.raised[tenant]; ok && now < r.expires {
		return r.millis
	}
	return shortLimitMillis
}

// note records an attempt of a tenant that has just ended, with any outcome.
func (l *timeLimits) note(tenant proto.TenantID, began, now int64) {
	millis := min(2*(now-began), timeLimitMillis)
	if millis <= shortLimitMillis {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if now-l.sweptAt >= slowKeepMillis {
		maps.DeleteFunc(l.raised, func(_ proto.TenantID, r raisedLimit) bool { return now >= r.expires })
		l.sweptAt = now
	}
	if r := l.raised[tenant]; millis >= r.millis || now >= r.expires {
		l.raised[tenant] = raisedLimit{millis, now + slowKeepMillis}
	}
}

// awaitLimit returns a fresh timestamp. If the time limit untilMillis is near, it first waits for the limit to pass.
func (c *Coordinator) awaitLimit(ctx context.Context, untilMillis int64) (proto.Timestamp, error) {
	now, err := c.cfg.Oracle.Timestamps(ctx, 1)
	left := untilMillis - now.Physical()
	if err != nil || left < 0 || left > nearLimitMillis {
		return now, err
	}
	left += left/8 + 1 // the cluster's time may run a tenth slower than this node's
	pause, cancel := c.cfg.Wait.WithTimeout(ctx, time.Duration(left)*time.Millisecond)
	defer cancel()
	if c.cfg.Wait.Await(pause, c.draining) == nil {
		return now, nil
	}
	return c.cfg.Oracle.Timestamps(ctx, 1)
}
