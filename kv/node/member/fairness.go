package member

import (
	"bytes"
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/txn/fair"
)

// dominanceInterval is the time between two searches for tenants that dominate a shared range.
const dominanceInterval = 10 * time.Second

// Demands returns the link between this member's scheduler and those of other stores, for raftstore.Config. The store must
// not run before Assemble has returned.
func (m *Member) Demands() raftstore.Demands { return demands{m} }

// Yield delays background work while clients suffer from congestion, for raftstore.Config.
func (m *Member) Yield(ctx context.Context) error { return m.scheduler.Yield(ctx) }

// Scheduler returns the scheduler that shares this store between tenants.
func (m *Member) Scheduler() *fair.Scheduler { return m.scheduler }

type demands struct{ *Member }

// Report implements raftstore.Demands.
func (d demands) Report() *internalpb.DemandReport {
	if d.scheduler == nil { // a store sends messages while it opens
		return nil
	}
	return d.scheduler.Report()
}

// Hear implements raftstore.Demands.
func (d demands) Hear(from proto.StoreID, r *internalpb.DemandReport) {
	d.scheduler.Hear(from, r)
}

// splitOffDominant gives each tenant that is held back for long a range of its own, until ctx ends. Other tenants then no
// longer wait behind its log entries, and the placement driver can move them apart.
func (m *Member) splitOffDominant(ctx context.Context) error {
	for m.cfg.Wait.Sleep(ctx, dominanceInterval) == nil {
		for _, d := range m.scheduler.Dominant() {
			m.garbage.warn(ctx, "cannot split off the keys of a busy tenant", d.Range, m.splitOff(ctx, d))
		}
	}
	return nil
}

// splitOff splits a range at those borders of a tenant that lie inside it. The end comes first, because this store
// keeps the leadership of the left-hand side only.
func (m *Member) splitOff(ctx context.Context, d fair.Dominance) error {
	start, end := keys.TenantSpan(d.Tenant)
	for _, border := range [][]byte{end, start} {
		led, err := m.ranges.store.Begin(d.Range)
		if err != nil {
			return err
		}
		if !keys.Within(border, led.Descriptor.Start, led.Descriptor.End) || bytes.Equal(border, led.Descriptor.Start) {
			continue
		}
		ctx := raftstore.WithSplitReason(ctx, "a busy tenant gets a range of its own")
		if _, err := m.ranges.splitFor(ctx, d.Range, border, internalpb.Border_BORDER_BUSY_TENANT); err != nil {
			return err
		}
		m.cfg.Logger.Info("split a range at the border of a busy tenant",
			"range", uint64(d.Range), "tenant", uint32(d.Tenant))
	}
	return nil
}

// registerFairness adds the scheduler's metrics.
func (m *Member) registerFairness(r prometheus.Registerer) {
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_fair_limit",
		Help: "Work per second, in small puts, to which admission control limits a tenant of weight 1 on this node; 0: no limit.",
	}, m.scheduler.Limit), prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "vipkv_fair_delayed_commands_total",
		Help: "Commands of busy tenants that waited for the sake of other tenants.",
	}, func() float64 {
		delayed, _ := m.scheduler.Counts()
		return float64(delayed)
	}), prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "vipkv_fair_refused_commands_total",
		Help: "Commands of busy tenants that were throttled, because they would have waited too long.",
	}, func() float64 {
		_, refused := m.scheduler.Counts()
		return float64(refused)
	}), prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_fair_pausing",
		Help: "1 while the work of busy tenants pauses for the commands of quiet ones, as far as this node knows; else 0.",
	}, func() float64 {
		if m.scheduler.Guarding() {
			return 1
		}
		return 0
	}))
}
