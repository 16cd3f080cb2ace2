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

// Strains returns the link between this member's pacer and those of other stores, for raftstore.Config. The store must
// not run before Assemble has returned.
func (m *Member) Strains() raftstore.Strains { return strains{m} }

// Yield delays background work while clients suffer from congestion, for raftstore.Config.
func (m *Member) Yield(ctx context.Context) error { return m.pacer.Yield(ctx) }

type strains struct{ *Member }

// Own implements raftstore.Strains.
func (s strains) Own() *internalpb.Strain {
	if s.pacer == nil { // a store sends messages while it opens
		return nil
	}
	own, ok := s.pacer.Strain()
	if !ok {
		return nil
	}
	return &internalpb.Strain{Tenant: uint32(own.Tenant), Level: float32(own.Level), Congested: own.Congested}
}

// Hear implements raftstore.Strains.
func (s strains) Hear(other *internalpb.Strain) {
	s.pacer.Hear(fair.Strain{
		Tenant: proto.TenantID(other.Tenant), Level: float64(other.Level), Congested: other.Congested})
}

// splitOffDominant gives each tenant that is paced for long a range of its own, until ctx ends. Other tenants then no
// longer wait behind its log entries, and the placement driver can move them apart.
func (m *Member) splitOffDominant(ctx context.Context) error {
	for m.cfg.Wait.Sleep(ctx, dominanceInterval) == nil {
		for _, d := range m.pacer.Dominant() {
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

// registerFairness adds the pacer's metrics.
func (m *Member) registerFairness(r prometheus.Registerer) {
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_fair_limit",
		Help: "Work per second, in small puts, to which admission control limits a tenant of weight 1 on this node; 0: no limit.",
	}, m.pacer.Limit), prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "vipkv_fair_delayed_commands_total",
		Help: "Commands of busy tenants that waited for the sake of other tenants.",
	}, func() float64 {
		delayed, _ := m.pacer.Counts()
		return float64(delayed)
	}), prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "vipkv_fair_refused_commands_total",
		Help: "Commands of busy tenants that were throttled, because they would have waited too long.",
	}, func() float64 {
		_, refused := m.pacer.Counts()
		return float64(refused)
	}))
}
