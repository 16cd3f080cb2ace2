package fair

import (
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
	// termsLife is how long a tenant's weight and reservation are cached.
	termsLife = 500 * time.Millisecond
	// lateLife is how long a call of ReportLate counts. The other stores hear of it meanwhile, and a refused commit is tried again.
	lateLife = 1500 * time.Millisecond
)

// verdict is the result of a tick. It is immutable.
type verdict struct {
	policy.Verdict
	report   *internalpb.DemandReport // nil if the store is idle
	givesWay map[proto.TenantID]bool  // the loud tenants, while the mode is Guarded
}

func (s *Scheduler) tickIfDue(now time.Duration) {
	if claim(&s.nextTick, now, tickInterval) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.tickLocked()
	}
}

// relapse returns the verdict for a loud command of a suspect.
func (s *Scheduler) relapse(t proto.TenantID) *verdict {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.store.Relapse(s.now(), t) {
		s.tickLocked()
	}
	return s.verdict.Load()
}

// tickLocked samples the listed accounts, and makes a new verdict.
func (s *Scheduler) tickLocked() {
	if s.off.Load() {
		return
	}
	now, usages := s.cfg.Clock(), make([]*policy.Usage, 0, len(s.mu.listed))
	for _, a := range s.mu.listed {
		s.refreshTermsLocked(a, now)
		a.mu.Lock()
		a.state.Sample(seconds(now))
		a.mu.Unlock()
		usages = append(usages, &a.state.Usage)
	}
	in := policy.Signals{RunQueueDelay: seconds(s.cfg.RunQueueDelay()), Late: int64(now) < s.lateUntil.Load(),
		Indebted: int64(now) < s.indebtedUntil.Load(), Drained: s.mu.drained}
	s.lockCalls()
	in.Calls = s.calls.node.Pile()
	in.Shed, in.Excess = s.calls.node.Losses()
	s.calls.mu.Unlock()
	v := &verdict{Verdict: s.mu.store.Tick(seconds(now), usages, in)}
	v.report = encodeReport(&v.Report)
	if v.Mode == policy.Guarded {
		v.givesWay = map[proto.TenantID]bool{}
	}
	s.mu.listed = slices.DeleteFunc(s.mu.listed, func(a *account) bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.state.Apply(&v.Verdict) && v.Mode == policy.Guarded {
			v.givesWay[a.tenant] = true
		}
		a.listed = a.state.Active()
		return !a.listed
	})
	s.publishLocked(v)
	if now >= s.mu.nextSweep {
		s.mu.nextSweep = now + accountLife
		s.sweepLocked(now)
	}
}

func (s *Scheduler) publishLocked(v *verdict) {
	s.mu.drained = s.gate.apply(s.now(), &v.Verdict)
	s.verdict.Store(v)
}

// refreshTermsLocked looks up a tenant's weight and reservation, unless it has done so lately.
func (s *Scheduler) refreshTermsLocked(a *account, now time.Duration) {
	if now < a.nextTerms {
		return
	}
	weight, reserved := 1.0, 0.0
	if a.tenant != policy.Background {
		weight, reserved = s.cfg.Weight(a.tenant), s.cfg.Reserved(a.tenant)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.nextTerms, a.state.Usage.Tenant, a.state.Usage.Weight, a.state.Reservation.Rate = now+termsLife, a.tenant, weight, reserved
}

// sweepLocked drops the accounts of idle tenants. nextTerms shows when an account was last used.
func (s *Scheduler) sweepLocked(now time.Duration) {
	for tenant, v := range s.accounts.Range {
		if a := v.(*account); !a.listed && now-a.nextTerms > accountLife {
			s.accounts.Delete(tenant)
		}
	}
}

// SetEnabled turns the scheduler on or off. While it is off, all commands begin at once, and it makes no reports. The limit on
// running calls always holds.
func (s *Scheduler) SetEnabled(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.off.Store(!on); !on {
		s.publishLocked(&verdict{})
	}
}

// current returns a verdict that is at most a tick old.
func (s *Scheduler) current() *verdict {
	s.tickIfDue(s.cfg.Clock())
	return s.verdict.Load()
}

// Slices reports whether a tenant's large requests should be divided, and taken one at a time. Such a request makes any tenant loud,
// unless it keeps to a reserved rate.
func (s *Scheduler) Slices(t proto.TenantID) bool {
	v := s.current()
	return v.Slices && (v.Mode != policy.Open || slices.Contains(v.Suspects, t)) && (v.givesWay[t] || s.cfg.Reserved(t) == 0)
}

// ReportLate says that a call is about to fail because its tenant is held back. Protection then ends for a time, on all stores.
func (s *Scheduler) ReportLate() { s.lateUntil.Store(int64(s.cfg.Clock() + lateLife)) }

// Limit returns the highest work per second, divided by its weight, of a tenant that is held back on this store, or 0 if none is.
func (s *Scheduler) Limit() float64 { return s.current().Level }

// Guarding reports whether loud work gives way to quiet tenants, on this store or one that shares ranges with it.
func (s *Scheduler) Guarding() bool { return s.verdict.Load().Care > 0 && s.current().Care > 0 }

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
