package node

import (
	"context"
	"encoding/hex"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/kv/tenant/hold"
	"github.com/vipkv/vipkv/kv/tenant/quota"
	"github.com/vipkv/vipkv/kv/tenant/quota/census"
	"github.com/vipkv/vipkv/kv/tenant/usage"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
	"github.com/vipkv/vipkv/txn/coordinator"
)

// usageFlushTimeout bounds how long a stopping node tries to write its usage.
const usageFlushTimeout = 500 * time.Millisecond

// quotas holds the components that limit and meter tenants.
type quotas struct {
	census   *census.Census
	limiter  *quota.Limiter
	driver   *quota.Driver
	recorder *usage.Recorder

	backupHoldBytes atomic.Uint64 // the setting
}

func (n *Node) openQuotas() {
	q, self := &n.quotas, n.id.Member.Node
	nodes := func() int { return len(n.member.Peers().Others(self)) + 1 }
	q.census = census.New(census.Config{Led: n.ledRanges, Open: n.viewRange, SafePoints: n.safePoints,
		Send: n.member.Router().Send, Yield: n.member.Yield, Logger: n.log})
	q.limiter = quota.NewLimiter(quota.LimiterConfig{Node: self, Nodes: nodes, Records: n.registry, Census: q.census,
		PseudonymKey: n.keyfile.Pepper(), Demand: func(t proto.TenantID) float64 { return n.member.Scheduler().Demand(t) },
		Report: n.member.ReportUse, ClusterVersion: n.member.Version, Logger: n.log, Registerer: n.metrics})
	q.backupHoldBytes.Store(n.cfg.BackupHoldBytes)
	q.driver = quota.NewDriver(quota.DriverConfig{Term: n.member.SystemTerm, Nodes: nodes, Records: n.registry,
		BackupHoldBytes: q.backupHoldBytes.Load, Yield: n.yieldHolds, NowMs: n.member.ClusterMs, Logger: n.log,
		Registerer: n.metrics})
	n.member.SetUseDriver(q.driver)
	q.recorder = usage.NewRecorder(usage.Config{Store: n.internal, Process: hex.EncodeToString(n.bootID[:8]),
		Drain: q.limiter.Drain, Resized: q.driver.Resized, View: n.member.ViewUse, Records: n.registry,
		Pairs: n.standby.fences.Pairs, NowMs: n.member.ClusterMs, Logger: n.log})
}

func (q *quotas) loops() []func(context.Context) error {
	return []func(context.Context) error{q.census.Run, q.limiter.Run, q.driver.Run, q.recorder.Run}
}

// weight, reserved, countWork and onStored are passed to the member before openQuotas has run.
func (q *quotas) weight(t proto.TenantID) float64 { return q.limiter.Weight(t) }

func (q *quotas) reserved(t proto.TenantID) float64 { return q.limiter.Reserved(t) }

func (q *quotas) countWork(t proto.TenantID, work float64) { q.limiter.CountCommand(t, work) }

func (q *quotas) onStored(id proto.RangeID, t proto.TenantID, delta int64) {
	q.census.Add(id, t, delta)
}

// stopServing ends the calls of clients, and then writes their usage and reports.
func (n *Node) stopServing(ctx context.Context, stop func()) {
	flushAround(ctx, n.log, stop, n.quotas.recorder.Flush, n.monitor.reports.Flush)
}

// flushAround flushes before and after stop, and warns of what is lost.
func flushAround(ctx context.Context, log *slog.Logger, stop func(), usage, reports func(context.Context) error) {
	flush := func() (usageErr, reportsErr error) {
		ctx, cancel := context.WithTimeout(ctx, usageFlushTimeout)
		defer cancel()
		var other sync.WaitGroup
		other.Go(func() { reportsErr = reports(ctx) }) // neither may use up the time of the other
		usageErr = usage(ctx)
		other.Wait()
		return usageErr, reportsErr
	}
	_, _ = flush() // when all nodes stop at once, only this first attempt finds a quorum
	stop()
	usageErr, reportsErr := flush()
	if usageErr != nil && ctx.Err() == nil {
		log.Warn("the usage of the last seconds was not written", "error", usageErr)
	}
	if reportsErr != nil && ctx.Err() == nil {
		log.Warn("the tenants' reports of the last seconds were not written", "error", reportsErr)
	}
}

// ledRanges yields the ranges that this node leads, once it has applied all their earlier writes.
func (n *Node) ledRanges(yield func(census.Range) bool) {
	n.store.Statuses(func(st *replica.Status) bool {
		return !st.Leads || st.Descriptor == nil || st.AppliedTerm != st.Term ||
			yield(census.Range{Descriptor: st.Descriptor, Term: st.Term, Applied: st.Applied, Bytes: st.Bytes,
				Removals: st.Past.GetRemovals()})
	})
}

// viewRange returns a view of the store, and the state of a range in it.
func (n *Node) viewRange(id proto.RangeID) (storage.View, *internalpb.RangeState, error) {
	view := n.store.NewView()
	state, err := replica.ReadState(view, id)
	if err != nil {
		return nil, nil, errors.Join(err, view.Close())
	}
	return view, state, nil
}

// safePoints implements census.Config.SafePoints.
func (n *Node) safePoints(ctx context.Context) (*hold.SafePoints, error) {
	if n.member.Version() < version.Lifecycle { // an older driver would not bound what holds keep
		return nil, nil
	}
	return n.member.SafePoints(ctx)
}

// yieldHolds implements quota.DriverConfig.Yield.
func (n *Node) yieldHolds(ctx context.Context, req *internalpb.TenantHoldsRequest) error {
	_, err := coordinator.Execute[*internalpb.TenantHoldsResponse](ctx, n.member.Router().Send, proto.SystemTenant, req)
	return err
}
