// Package retention truncates the expired records of the streams whose heads lie in the ranges that a node leads.
//
// A pass visits each such range, and each tenant that has streams in it:
//
//  1. If the tenant has no default retention, and the range's replicated state says that no stream has its own
//     (RangeState.OwnRetention), nothing is read. A leader that does not know searches once, and records the answer.
//  2. Otherwise the leader scans the tenant's streams once, and keeps an agenda of those that are due soon. Later passes
//     read only the streams that are due, or whose heads have changed.
//  3. One command truncates many streams. It decides under their latches what has expired, so an agenda is only a hint. A
//     stream that it skips gets ordinary reads and a Truncate (single.go).
//
// Garbage collection deletes the records later. Run owns all state, and gives each range to one goroutine at a time.
package retention

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// FirstPass is the time from a node's start to its first pass, and PassEvery that from the start of a pass to the next.
	FirstPass = 30 * time.Minute
	PassEvery = 10 * time.Minute

	// rangesAtOnce lets the waits for the disk and for replication overlap.
	rangesAtOnce = 4
	// agendaBytes bounds the memory of all agendas.
	agendaBytes = 64 << 20
	// callTimeout bounds each command, so that a range without a quorum does not hold up the others.
	callTimeout = 10 * time.Second
)

// Config configures an Enforcer. All fields but Every are required.
type Config struct {
	// Every, if set, replaces the times before and between passes.
	Every time.Duration
	// Led returns the ranges that this node leads.
	Led func() []*internalpb.Descriptor
	// Engine and Execute reach those ranges, and Router reaches all.
	Engine  txn.Engine
	Execute func(context.Context, *mvcc.Command) (*mvcc.Response, error)
	Router  *route.Router
	Oracle  txn.Oracle
	// NowMaxMs bounds the time by which records expire, because timestamps stay ahead after wrong clocks.
	NowMaxMs func() int64
	// Yield pauses while clients need the node.
	Yield func(context.Context) error
	// Policy reads a tenant's default retention (0: forever), and whether its streams may be truncated at all.
	Policy func(context.Context, proto.TenantID) (keepMs int64, enforced bool, err error)
	// Assigned returns the tenants that older nodes leave to this one because it leads the system range (see upgrade.go).
	Assigned   func(context.Context) ([]proto.TenantID, error)
	Version    version.Source
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Enforcer enforces retention on one node.
type Enforcer struct {
	cfg             Config
	read, truncated prometheus.Counter
	ranges          map[proto.RangeID]*ledRange // those of the latest pass
}

// New returns an Enforcer, which needs Run.
func New(cfg Config) *Enforcer {
	e := &Enforcer{cfg: cfg,
		read: prometheus.NewCounter(prometheus.CounterOpts{Name: "vipkv_retention_read_streams_total",
			Help: "Streams that this node read in search of expired records."}),
		truncated: prometheus.NewCounter(prometheus.CounterOpts{Name: "vipkv_retention_truncated_streams_total",
			Help: "Truncations of streams by this node because records had expired."})}
	cfg.Registerer.MustRegister(e.read, e.truncated)
	return e
}

// Run makes passes until ctx ends.
func (e *Enforcer) Run(ctx context.Context) error {
	var upgrade sync.WaitGroup
	defer upgrade.Wait()
	upgrade.Go(func() { e.runForOlderNodes(ctx) })
	next := time.Now().Add(cmp.Or(e.cfg.Every, FirstPass))
	for (wait.Real{}).Sleep(ctx, max(time.Until(next), time.Second)) == nil {
		next = time.Now().Add(cmp.Or(e.cfg.Every, PassEvery))
		e.warn(ctx, e.pass(ctx))
	}
	return nil
}

// pass is the state of one pass.
type pass struct {
	*Enforcer
	nowMs    int64    // the time by which records expire, at its start
	policies sync.Map // of policy, by proto.TenantID
}

func (e *Enforcer) newPass(ctx context.Context) (*pass, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	now, err := e.cfg.Oracle.Timestamps(ctx, 1)
	return &pass{Enforcer: e, nowMs: min(now.Physical(), e.cfg.NowMaxMs())}, err
}

// pass first follows the agendas of all ranges. Scans may take long on a large store, so they come second, in turns, and
// none begins after PassEvery.
func (e *Enforcer) pass(ctx context.Context) error {
	p, err := e.newPass(ctx)
	if err != nil {
		return err
	}
	var led []*ledRange
	known := e.ranges
	e.ranges = map[proto.RangeID]*ledRange{}
	for _, d := range e.cfg.Led() {
		if id := proto.RangeID(d.RangeId); id != proto.SystemRange {
			e.ranges[id] = cmp.Or(known[id], &ledRange{id: id})
			led = append(led, e.ranges[id])
		}
	}
	e.each(ctx, led, func(r *ledRange) error { return p.visit(ctx, r, false) })
	slices.SortStableFunc(led, func(a, b *ledRange) int { return cmp.Compare(a.scannedMs, b.scannedMs) })
	began := time.Now()
	e.each(ctx, led, func(r *ledRange) error {
		if !r.needsScan || time.Since(began) > PassEvery {
			return nil
		}
		r.scannedMs = p.nowMs
		return p.visit(ctx, r, true)
	})
	return nil
}

// each calls f for each range, and logs its errors.
func (e *Enforcer) each(ctx context.Context, ranges []*ledRange, f func(*ledRange) error) {
	var g errgroup.Group
	g.SetLimit(rangesAtOnce)
	for _, r := range ranges {
		g.Go(func() error {
			if ctx.Err() == nil {
				e.warn(ctx, f(r), "range", uint64(r.id))
			}
			return nil
		})
	}
	_ = g.Wait() // always nil
}

// warn logs an error, unless it is nil or only says that the range or the policy has changed. The next pass tries again.
func (e *Enforcer) warn(ctx context.Context, err error, args ...any) {
	if err != nil && ctx.Err() == nil && rpcerr.RetryOf(err) != rpcerr.Elsewhere && !errors.Is(err, errPolicyChanged) {
		e.cfg.Logger.Warn("some streams may still have expired records", append(args, "error", err)...)
	}
}

// policy is the result of Config.Policy for a tenant.
type policy struct {
	tenant   proto.TenantID
	keepMs   int64
	enforced bool
}

// policyOf reads a tenant's policy once in a pass.
func (p *pass) policyOf(ctx context.Context, t proto.TenantID) (policy, error) {
	if known, ok := p.policies.Load(t); ok {
		return known.(policy), nil
	}
	return p.readPolicy(ctx, t)
}

func (p *pass) readPolicy(ctx context.Context, t proto.TenantID) (of policy, err error) {
	if of = (policy{tenant: t, enforced: true}); t == keys.InternalTenant {
		return of, nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if of.keepMs, of.enforced, err = p.cfg.Policy(ctx, t); err == nil {
		p.policies.Store(t, of)
	}
	return of, err
}

var errPolicyChanged = errors.New("the tenant's default retention has changed")

// confirm comes directly before each truncation, because the default may have been raised since the pass began.
func (p *pass) confirm(ctx context.Context, of policy) error {
	if of.keepMs == 0 {
		return nil
	}
	now, err := p.readPolicy(ctx, of.tenant)
	if err == nil && now != of {
		return errPolicyChanged
	}
	return err
}
