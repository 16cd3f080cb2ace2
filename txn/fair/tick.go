package fair

import (
	"context"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/fair/policy"
)

const (
	tickInterval = time.Duration(policy.Tick * float64(time.Second))
	// accountLife is how long the account of an idle tenant is kept, at least.
	accountLife = 5 * time.Minute
	// yieldTime is the pause of one step of background work.
	yieldTime = 100 * time.Millisecond
)

// verdict is the result of a tick. It is immutable.
type verdict struct {
	policy.Verdict
	report *internalpb.DemandReport // nil if the store is idle
}

func (s *Scheduler) tickIfDue(now time.Duration) {
	if claim(&s.nextTick, now, tickInterval) {
		s.tick()
	}
}

func (s *Scheduler) tick() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tickLocked()
}

// tickLocked samples the listed accounts, and gives them their new limits.
func (s *Scheduler) tickLocked() {
	if s.off.Load() {
		return
	}
	now, usages := s.cfg.Clock(), s.mu.usages[:0]
	for _, a := range s.mu.listed {
		a.mu.Lock()
		u := a.state.Sample(seconds(now))
		a.used = false
		a.mu.Unlock()
		if u.Tenant = a.tenant; u.Busy || u.Held {
			u.Weight, u.Shed = s.cfg.Weight(a.tenant), s.calls.load.Load().Loses(a.tenant)
		}
		usages = append(usages, u)
	}
	v := s.mu.store.Tick(seconds(now), usages, seconds(s.runQueue.delay(now)))
	s.verdict.Store(&verdict{v, encodeReport(v.Report, s.hasQuiet())})
	listed := s.mu.listed[:0]
	for i, a := range s.mu.listed {
		if a.setLimit(now, s.mu.store.LimitOf(&usages[i])); usages[i].Active() || !a.unlist() {
			listed = append(listed, a)
		}
	}
	clear(s.mu.listed[len(listed):])
	s.mu.listed, s.mu.usages = listed, usages
	if now >= s.mu.nextSweep {
		s.mu.nextSweep = now + accountLife
		s.sweepLocked(now)
	}
}

// setLimit needs Scheduler.mu.
func (a *account) setLimit(now time.Duration, l policy.Limit) {
	if l == a.limit {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.limit = l
	a.state.SetLimit(l)
	a.advanceLocked(now)
}

// unlist marks the account as not listed, unless a command has arrived since it was sampled. It needs Scheduler.mu.
func (a *account) unlist() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.listed = a.used
	return !a.listed
}

// sweepLocked drops the accounts of idle tenants.
func (s *Scheduler) sweepLocked(now time.Duration) {
	for tenant, v := range s.accounts.Range {
		a := v.(*account)
		a.mu.Lock()
		if a.dropped = !a.listed && now-a.lastUse > accountLife; a.dropped {
			s.accounts.Delete(tenant)
		}
		a.mu.Unlock()
	}
}

// SetEnabled turns the scheduler on or off. While it is off, all commands begin at once, and it makes no reports. The limit on
// running calls always holds.
func (s *Scheduler) SetEnabled(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls.mu.Lock()
	s.calls.node.GuardQuiet(on)
	s.calls.mu.Unlock()
	if s.off.Store(!on); on {
		return
	}
	s.verdict.Store(&verdict{})
	for _, a := range s.mu.listed {
		a.setLimit(s.cfg.Clock(), policy.Limit{})
	}
}

// current returns a verdict that is at most a tick old.
func (s *Scheduler) current() *verdict {
	s.tickIfDue(s.cfg.Clock())
	return s.verdict.Load()
}

// Slices reports whether the tenant's large requests should be divided, and taken one at a time. A single one would be
// more than the tenant may have in flight.
func (s *Scheduler) Slices(t proto.TenantID) bool { return slices.Contains(s.current().Sliced, t) }

// Limit returns the highest work per second, divided by its weight, of a tenant that waits on this store, or 0 if none does.
func (s *Scheduler) Limit() float64 { return s.current().Level }

// Guarding reports whether a tenant rests for the sake of light ones, on this store or one that shares ranges with it.
func (s *Scheduler) Guarding() bool { return s.current().Guarding }

// Yield delays one step of background work while light tenants suffer, or the node sheds load. The delay is bounded, so that
// the work goes on under any load.
func (s *Scheduler) Yield(ctx context.Context) error {
	if !s.current().Congested && !s.Shedding() {
		return nil
	}
	return s.cfg.Wait.Sleep(ctx, yieldTime)
}

// Dominance names a tenant that waits for the sake of others, and a range on which it waits.
type Dominance struct {
	Tenant proto.TenantID
	Range  proto.RangeID
}

// Dominant returns the tenants that have been held back for half a minute in total since it last returned them.
func (s *Scheduler) Dominant() (found []Dominance) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.mu.listed {
		a.mu.Lock()
		if id, ok := a.state.TakeSplit(); ok {
			found = append(found, Dominance{a.tenant, id})
		}
		a.mu.Unlock()
	}
	return found
}
