package txn

import (
	"context"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
)

// If small writes to many ranges all started immediately, most would need a log entry, a disk sync and several messages
// of their own. So on a busy store they start in waves: while one wave is replicated, the tenant's next writes gather, and
// then start together in all lanes. They share log entries within a range, and syncs and messages across ranges.

const (
	// busyGroups is the number of groups in flight at which the steps of transactions (mvcc.Command.TxnStep) begin to wait.
	// Other writes wait only if their own tenant has more groups in flight than one lane can have.
	busyGroups = 4
	// waveTimeMax bounds the wait for a wave, so that a stalled range does not stop the writes to other ranges.
	waveTimeMax = 100 * time.Millisecond
)

// waves holds the state of the tenants that have a wave in flight. A tenant waits only for its own waves.
type waves struct {
	mu       sync.Mutex
	byTenant map[proto.TenantID]*tenantWaves
	groups   map[proto.TenantID]int // in flight; has no zeros
}

type tenantWaves struct {
	size int     // number of lanes in the wave in flight
	next []*lane // the lanes that wait for the next wave
}

// busyFor reports whether a tenant's write must wait for its next wave. step is true for a step of a transaction.
func (e *Executor) busyFor(tenant proto.TenantID, step bool) bool {
	if step && e.groupsInFlight.Load() >= busyGroups || fault.Buggify("wait-for-wave") {
		return true
	}
	// A large wave in flight also counts as busy, even if most of its groups have ended.
	e.waves.mu.Lock()
	defer e.waves.mu.Unlock()
	t := e.waves.byTenant[tenant]
	return t != nil && t.size >= busyGroups || e.waves.groups[tenant] > groupsMax
}

// countGroups adds n to the number of the tenant's groups in flight.
func (w *waves) countGroups(tenant proto.TenantID, n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.groups[tenant] += n; w.groups[tenant] == 0 {
		delete(w.groups, tenant)
	}
}

// joinWave adds a lane to its tenant's next wave. If no wave is in flight, the next one starts at once.
func (e *Executor) joinWave(ctx context.Context, l *lane) {
	tenant := l.id.tenant
	if inFlight := e.waves.add(l); inFlight {
		return
	}
	e.runners.Add(1)
	e.cfg.Wait.Go(func() {
		defer e.runners.Done()
		for lanes := e.waves.take(tenant); lanes != nil; lanes = e.waves.take(tenant) {
			e.runWave(ctx, lanes)
		}
	})
}

// add adds a lane to its tenant's next wave, and reports whether the tenant already had a wave in flight.
func (w *waves) add(l *lane) (inFlight bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	t, inFlight := w.byTenant[l.id.tenant]
	if !inFlight {
		t = &tenantWaves{}
		w.byTenant[l.id.tenant] = t
	}
	t.next = append(t.next, l)
	return inFlight
}

// take returns the lanes of a tenant's next wave. If there are none, it returns nil and forgets the tenant.
func (w *waves) take(tenant proto.TenantID) (lanes []*lane) {
	w.mu.Lock()
	defer w.mu.Unlock()
	t := w.byTenant[tenant]
	lanes, t.next, t.size = t.next, nil, len(t.next)
	if lanes == nil {
		delete(w.byTenant, tenant)
	}
	return lanes
}

// runWave starts the writes that wait for a wave in the lanes. It returns when the first groups of half the lanes have
// ended, or after waveTimeMax. To wait for all would let the slowest range set the pace of the others.
func (e *Executor) runWave(ctx context.Context, lanes []*lane) {
	var started []*write
	for _, l := range lanes {
		if first := l.endWaveWait(); first != nil {
			started = append(started, first)
		}
		e.startGroups(ctx, l)
	}
	ctx, cancel := e.cfg.Wait.WithTimeout(ctx, waveTimeMax)
	defer cancel()
	ended := make(chan struct{}, len(started))
	for _, w := range started {
		e.runners.Add(1)
		e.cfg.Wait.Go(func() {
			defer e.runners.Done()
			_ = e.cfg.Wait.Await(ctx, w.done)
			ended <- struct{}{}
		})
	}
	for range (len(started) + 1) / 2 {
		_ = e.cfg.Wait.Await(ctx, ended)
	}
}

// endWaveWait allows all ready writes to start, and returns the first of them. It returns nil if they have
// already joined a group that another write started, or if the lane is full: its range may have stalled.
func (l *lane) endWaveWait() (first *write) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.joinedWave = false
	if len(l.ready) == 0 {
		return nil
	}
	for _, w := range l.ready {
		w.awaitsWave = false
	}
	if l.groups >= groupsMax {
		return nil
	}
	return l.ready[0]
}
