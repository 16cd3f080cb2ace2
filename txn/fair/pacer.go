package fair

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/wait"
)

// Config configures a Pacer.
type Config struct {
	// Clock is a monotonic clock.
	Clock func() time.Duration
	// Weight returns a tenant's weight, which must be positive. It must not block. Default: 1 for all tenants.
	Weight func(proto.TenantID) float64
	// Wait performs all blocking. Default wait.Real.
	Wait wait.Scheduler
}

// Pacer paces the tenants of one store.
type Pacer struct {
	cfg Config

	accounts sync.Map      // proto.TenantID -> *account
	limit    atomic.Uint64 // bits of controller.limit
	nextTick atomic.Int64  // a reading of the clock
	strain   atomic.Pointer[datedStrain]
	// strainedAt is the last tick with a strained tenant on a congested store, this one or another; 0: none.
	strainedAt       atomic.Int64
	fastestWrite     atomic.Int64 // the result of mu.writes
	delayed, refused atomic.Uint64
	finished         atomic.Uint64 // work of the commands that have succeeded since the last tick, times finishedUnit

	mu struct {
		sync.Mutex
		controller
		inUse      []*account // used since the last tick, or busy before it
		heard      []Strain   // from other stores, since heardFrom
		heardFrom  time.Duration
		congestion congestion
		writes     recentMin // of all tenants
		throughput float64   // moving average of the work per second of the commands that end
		lastTick   time.Duration
		nextSweep  time.Duration
	}
}

// New returns a Pacer that delays nobody yet.
func New(cfg Config) *Pacer {
	cfg.Wait = wait.OrReal(cfg.Wait)
	if cfg.Weight == nil {
		cfg.Weight = func(proto.TenantID) float64 { return 1 }
	}
	return &Pacer{cfg: cfg}
}

// Weight returns the weight of a tenant.
func (p *Pacer) Weight(t proto.TenantID) float64 { return p.cfg.Weight(t) }

// Command describes a command that is about to begin.
type Command struct {
	Tenant proto.TenantID
	Range  proto.RangeID
	Work   float64
	// OpenEnded is true if the work is known only afterwards, as for a scan.
	OpenEnded bool
	// Urgent is true if other commands may be waiting for this one. It is charged, but never delayed.
	Urgent bool
}

// Ticket stands for an admitted command. The zero Ticket does nothing.
type Ticket struct {
	pacer     *Pacer
	account   *account
	work      float64
	openEnded bool
	surcharge float64 // charged in advance for an open-ended command
	timed     bool
	began     time.Duration
}

// Admit waits until a command may begin. The caller then calls Done on the ticket. Admit fails with the context's
// error, or with a *rpcerr.ThrottledError if the wait would be longer than waitMax.
func (p *Pacer) Admit(ctx context.Context, c Command) (Ticket, error) {
	now := p.cfg.Clock()
	p.tickIfDue(now)
	a := p.lockAccount(c.Tenant, now)
	t := Ticket{pacer: p, account: a, work: c.Work, openEnded: c.OpenEnded, timed: a.timed < timedMax, began: now}
	a.timed++
	if c.OpenEnded {
		t.surcharge = a.surcharge
	}
	work, rate := c.Work+t.surcharge, p.Limit()*a.weight
	if rate > 0 {
		a.refillLocked(now, rate)
	} else {
		a.tokens = 0
	}
	if rate == 0 || c.Urgent || len(a.queue) == 0 && a.tokens >= 0 {
		a.chargeLocked(work)
		a.mu.Unlock()
		return t, nil
	}
	a.delayedAt, a.pacedRange = now, c.Range
	if expected := (a.queuedWork - a.tokens) / rate; expected > waitMax.Seconds() {
		a.mu.Unlock()
		p.refused.Add(1)
		return Ticket{}, rpcerr.Throttled("the tenant uses more than its share of a busy node", waitMax/4)
	}
	w := &waiter{work: work, wake: make(chan struct{}, 1)}
	a.queue, a.queuedWork = append(a.queue, w), a.queuedWork+work
	a.mu.Unlock()
	p.delayed.Add(1)
	if err := p.await(ctx, a, w); err != nil {
		return Ticket{}, err
	}
	t.timed = false // a paced tenant is not strained
	return t, nil
}

// await waits until w is admitted. While w is the first in its queue, await admits the tenant's commands.
func (p *Pacer) await(ctx context.Context, a *account, w *waiter) (err error) {
	for err == nil {
		now := p.cfg.Clock()
		p.tickIfDue(now)
		var pause time.Duration
		a.mu.Lock()
		if !w.admitted && a.queue[0] == w {
			pause = a.admitLocked(now, p.Limit()*a.weight)
		}
		admitted := w.admitted
		a.mu.Unlock()
		switch {
		case admitted:
			return nil
		case pause > 0:
			err = p.cfg.Wait.Sleep(ctx, min(pause, tickInterval))
		default:
			err = p.cfg.Wait.Await(ctx, w.wake)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if i := slices.Index(a.queue, w); i >= 0 {
		a.removeLocked(i, i+1)
	}
	return err
}

// lockAccount returns the tenant's account, locked and listed for the next tick.
func (p *Pacer) lockAccount(tenant proto.TenantID, now time.Duration) *account {
	for {
		v, ok := p.accounts.Load(tenant)
		if !ok {
			v, _ = p.accounts.LoadOrStore(tenant,
				&account{tenant: tenant, weight: p.cfg.Weight(tenant), ratedAt: now, lastUse: now})
		}
		a := v.(*account)
		a.mu.Lock()
		if a.listed {
			a.lastUse = now
			return a
		}
		a.mu.Unlock()
		p.mu.Lock()
		a.mu.Lock()
		if !a.listed && !a.dropped {
			a.listed, p.mu.inUse = true, append(p.mu.inUse, a)
		}
		a.mu.Unlock()
		p.mu.Unlock()
	}
}

// Outcome says how a command went.
type Outcome struct {
	// ExtraWork is the work of an open-ended command beyond Command.Work.
	ExtraWork float64
	// SmallRead or SmallWrite is true for a successful command that should take about as long as others of its kind.
	SmallRead, SmallWrite bool
	// Failed is true if the command ended with an error. Its work says nothing about what the store can do.
	Failed bool
}

// Done ends a command.
func (t Ticket) Done(o Outcome) {
	if t.pacer == nil {
		return
	}
	if !o.Failed {
		t.pacer.finished.Add(uint64((t.work + o.ExtraWork) * finishedUnit))
	}
	timed := t.timed && (o.SmallRead || o.SmallWrite)
	if !timed && !t.openEnded {
		return
	}
	now, a := t.pacer.cfg.Clock(), t.account
	a.mu.Lock()
	defer a.mu.Unlock()
	if t.openEnded {
		a.chargeLocked(o.ExtraWork - t.surcharge)
		a.surcharge += (o.ExtraWork - a.surcharge) / 8
	}
	switch {
	case timed && o.SmallRead:
		a.reads.add(now, now-t.began, 0)
	case timed:
		a.writes.add(now, now-t.began, rangeSpread*time.Duration(t.pacer.fastestWrite.Load()))
	}
}

// Limit returns the highest level that a tenant may have now, or 0 if the store does not pace.
func (p *Pacer) Limit() float64 { return math.Float64frombits(p.limit.Load()) }

// Counts returns how many commands have waited, and how many were refused.
func (p *Pacer) Counts() (delayed, refused uint64) { return p.delayed.Load(), p.refused.Load() }

// Yield delays one step of background work while clients suffer from congestion. The delay is bounded, so that the work
// goes on under any load.
func (p *Pacer) Yield(ctx context.Context) error {
	if at := p.strainedAt.Load(); at == 0 || p.cfg.Clock()-time.Duration(at) > 2*tickInterval {
		return nil
	}
	return p.cfg.Wait.Sleep(ctx, tickInterval)
}
