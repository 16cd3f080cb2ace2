package quota

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// loadTimeout bounds one read of a tenant's record. The first calls of a tenant on a node wait for it. If it fails,
	// they have no quota until a later attempt succeeds: an outage of the system range must not stop more calls than it
	// does without quotas.
	loadTimeout = 500 * time.Millisecond
	// refreshInterval is the time between two searches for changed quotas.
	refreshInterval = time.Second
	// reloadsMax bounds the concurrent reads of changed records.
	reloadsMax = 4
)

// Records reads the records of tenants. *tenant.Registry implements it.
type Records interface {
	ByID(ctx context.Context, id proto.TenantID) (*internalpb.TenantRecord, error)
	ChangesSince(ctx context.Context, revision uint64) (tenant.Changes, error)
	Quotas(ctx context.Context) (*internalpb.QuotasRecord, error)
}

// loadTerms reads the terms of a tenant.
func loadTerms(ctx context.Context, records Records, t proto.TenantID) (*terms, error) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	record, err := records.ByID(ctx, t)
	if _, gone := errors.AsType[*tenant.NotFoundError](err); err != nil && !gone {
		return nil, err
	}
	return &terms{name: record.GetName(), quota: record.GetQuota(), customer: CustomerOf(record)}, nil
}

// Census counts the bytes of tenants in the ranges that a node leads. *census.Census implements it.
type Census interface {
	Changes() []*internalpb.RangeBytes
	Resend(ranges ...uint64)
	ResendAll()
}

// LimiterConfig configures a Limiter. All fields are required.
type LimiterConfig struct {
	Node proto.NodeID
	// Nodes returns the number of the cluster's nodes.
	Nodes   func() int
	Records Records
	Census  Census
	// Demand returns how many calls a tenant has lately made on this node for each that was served. It must not block.
	Demand func(proto.TenantID) float64
	// PseudonymKey is a secret that all nodes share; see Limiter.Pseudonym.
	PseudonymKey []byte
	// Report calls Driver.Report on the node that leads the system range.
	Report         func(context.Context, *internalpb.UseReport) (*internalpb.UseAnswer, error)
	ClusterVersion version.Source
	Logger         *slog.Logger
	Registerer     prometheus.Registerer
}

// Limiter charges the calls that arrive at one node, and refuses those that exceed a quota. It has an account for each
// tenant with recent calls. It is safe for concurrent use, and needs Run.
type Limiter struct {
	cfg      LimiterConfig
	metrics  limiterMetrics
	accounts sync.Map                          // proto.TenantID to *account
	full     atomic.Pointer[map[uint32]uint64] // the stored bytes of tenants at their quota; never changed in place
	unheard  atomic.Bool                       // the Driver has missed too many rounds to find an excess

	allowances allowances

	life context.Context // of the first reads of records; it ends with Run
	end  context.CancelFunc
}

// NewLimiter returns a Limiter without accounts.
func NewLimiter(cfg LimiterConfig) *Limiter {
	l := &Limiter{cfg: cfg, metrics: newLimiterMetrics(cfg.Registerer)}
	l.life, l.end = context.WithCancel(context.Background())
	l.full.Store(&map[uint32]uint64{})
	return l
}

// account returns the account of a tenant. It does not block: the record of a new account is read in the background.
func (l *Limiter) account(t proto.TenantID) *account {
	if a, ok := l.accounts.Load(t); ok {
		return a.(*account)
	}
	a, loaded := l.accounts.LoadOrStore(t, &account{tenant: t, tried: make(chan struct{})})
	if !loaded {
		go l.loadFirst(a.(*account))
	}
	return a.(*account)
}

// watched reports whether the Driver finds the tenants that exceed their rates. Older nodes neither report nor add up what is spent.
func (l *Limiter) watched() bool {
	return l.cfg.ClusterVersion.Open(version.Outcomes) && !l.unheard.Load()
}

// each yields all accounts.
func (l *Limiter) each(yield func(*account) bool) {
	l.accounts.Range(func(_, a any) bool { return yield(a.(*account)) })
}

// Weight returns the weight of a tenant, also of one whose calls arrive at other nodes. It does not block, and returns
// 1 until the tenant's record has been read.
func (l *Limiter) Weight(t proto.TenantID) float64 { return float64(max(l.quotaOf(t).GetWeight(), 1)) }

// quotaOf returns a tenant's quota, or nil if it is not known yet. It keeps the tenant's account from being dropped.
func (l *Limiter) quotaOf(t proto.TenantID) *vipkvpb.Quota {
	if l == nil || t == proto.SystemTenant || t == keys.InternalTenant || !l.cfg.ClusterVersion.Open(version.Quotas) {
		return nil
	}
	a := l.account(t)
	if !a.weighed.Load() {
		a.weighed.Store(true)
	}
	if known := a.terms.Load(); known != nil {
		return known.quota
	}
	return nil
}

// Drain passes what each tenant has used since the last Drain to f. name is empty if the tenant no longer exists.
func (l *Limiter) Drain(f func(t proto.TenantID, name string, used Counts)) {
	for a := range l.each {
		known := a.terms.Load()
		if known == nil {
			continue
		}
		a.mu.Lock()
		used := a.unbilled
		a.unbilled = Counts{}
		a.mu.Unlock()
		if used != (Counts{}) {
			f(a.tenant, known.name, used)
		}
	}
}

// Run reads the quotas of tenants and reports to the Driver, until ctx ends.
func (l *Limiter) Run(ctx context.Context) error {
	defer l.end()
	var loops sync.WaitGroup
	loops.Go(func() { l.refresh(ctx) })
	l.report(ctx)
	loops.Wait()
	return nil
}

// loadFirst reads the record of a new account. Calls wait for that, so it must not depend on a loop, which may be stuck.
func (l *Limiter) loadFirst(a *account) {
	defer close(a.tried)
	if err := l.load(l.life, a); err != nil && l.life.Err() == nil {
		l.cfg.Logger.Warn("a tenant has no quota on this node until its record can be read", "tenant", uint32(a.tenant), "error", err)
	}
}

// load reads the record of an account. After a failure, the account is stale.
func (l *Limiter) load(ctx context.Context, a *account) error {
	a.stale.Store(false) // before the read, so that no change is missed
	known, err := loadTerms(ctx, l.cfg.Records, a.tenant)
	if err != nil {
		a.stale.Store(true)
		return err
	}
	var nodes int
	if known.quota.GetUnitsPerSecond() > 0 {
		nodes = l.cfg.Nodes()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.bucket.setRate(time.Now(), float64(known.quota.GetUnitsPerSecond()), max(nodes, 1), l.watched())
	a.terms.Store(known)
	return nil
}

// refresh reads the records of accounts again when they change, until ctx ends. While the system range does not answer,
// the accounts keep their quotas.
func (l *Limiter) refresh(ctx context.Context) {
	var revision uint64
	for (wait.Real{}).Sleep(ctx, refreshInterval) == nil {
		idle := true
		for range l.each {
			idle = false
			break
		}
		if idle {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, refreshInterval)
		changes, err := l.cfg.Records.ChangesSince(limited, revision)
		cancel()
		if err == nil {
			revision = changes.Revision
			l.reload(ctx, changes)
		}
	}
}

// reload reads the records that have changed, and those that could not be read before.
func (l *Limiter) reload(ctx context.Context, changes tenant.Changes) {
	for _, t := range changes.Tenants {
		if a, ok := l.accounts.Load(t); ok {
			a.(*account).stale.Store(true)
		}
	}
	loads, ctx := errgroup.WithContext(ctx)
	loads.SetLimit(reloadsMax)
	for a := range l.each {
		if changes.All {
			a.stale.Store(true)
		}
		if !a.stale.Load() || ctx.Err() != nil {
			continue
		}
		select {
		case <-a.tried:
			loads.Go(func() error { return l.load(ctx, a) })
		default: // the first read is in flight, and must not overwrite a later one
		}
	}
	_ = loads.Wait() // the accounts that are still stale are read in the next round
}
