package member

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/kv/tenant/hold"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/safepoint"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/coordinator"
)

// safePoints are the safe points of all tenants at one timestamp.
type safePoints struct {
	*hold.SafePoints
	// byTenant is true if a range may have several safe points (version.Lifecycle).
	byTenant bool
	readMs   int64 // by collector.monotonicMs
}

// safePoints reads the safe points at the timestamp now, which must have been taken from the oracle before the call.
func (c *collector) safePoints(ctx context.Context, now proto.Timestamp) (s safePoints, err error) {
	s = safePoints{byTenant: c.version.Open(version.Lifecycle), readMs: c.monotonicMs()}
	if s.SafePoints, err = hold.Read(ctx, c.system, now, c.history); err == nil {
		c.latest.Store(&s)
	}
	return s, err
}

// recordHistory stores this node's history as the cluster's, so that a raised setting admits no barrier for versions that are gone.
// Only the leader of the system range calls it, because the nodes' settings differ until all have restarted.
func (c *collector) recordHistory(ctx context.Context) error {
	if !c.version.Open(version.Outcomes) {
		return nil
	}
	_, err := coordinator.Execute[*vipkvpb.BarriersResponse](ctx, c.system.Router.Send, proto.SystemTenant,
		&internalpb.TenantBarriersRequest{Tenant: uint32(proto.SystemTenant), HistoryMs: new(c.history.Milliseconds())})
	return err
}

// forSpan returns the safe points for a range. If it cannot have them in at most partsMax parts, then some tenants delay
// garbage collection for others, and the range should be split at the start of the tenant border. Otherwise border is 0.
//
// Without the gate, a range has the lowest safe point of its tenants. It is split for barriers, but not for backups.
func (s safePoints) forSpan(start, end []byte, partsMax int) (wanted safepoint.Points, border proto.TenantID) {
	wanted = s.All.In(start, end)
	parts := wanted
	if !s.byTenant {
		wanted, parts, partsMax = safepoint.Uniform(wanted.Min()), s.Own.In(start, end), 1
	}
	if len(parts) > partsMax {
		border = parts[len(parts)/2].First
	}
	return wanted, border
}

// forMerge is forSpan for the result of a merge. It leaves room, so that the range does not soon split again.
func (s safePoints) forMerge(start, end []byte) (wanted safepoint.Points, border proto.TenantID) {
	return s.forSpan(start, end, safepoint.PartsMax/2)
}

// heldIn implements placement.Tenants.HeldIn.
func (s safePoints) heldIn(start, end []byte) proto.TenantID {
	_, border := s.forMerge(start, end)
	if border != 0 && (s.All.Of(border-1) < s.All.Of(border) || border > keys.MaxTenant) {
		return border - 1
	}
	return border
}

// safePointsTimeout bounds currentSafePoints.
const safePointsTimeout = 5 * time.Second

// currentSafePoints returns the safe points at a fresh timestamp.
func (m *Member) currentSafePoints(ctx context.Context) (safePoints, error) {
	ctx, cancel := m.cfg.Wait.WithTimeout(ctx, safePointsTimeout)
	defer cancel()
	now, err := m.stamps.Timestamps(ctx, 1)
	if err != nil {
		return safePoints{}, err
	}
	return m.garbage.safePoints(ctx, now)
}

// SafePoints returns the safe points of the latest round of garbage collection, or newer ones if that round is overdue.
func (m *Member) SafePoints(ctx context.Context) (*hold.SafePoints, error) {
	c := m.garbage
	if s := c.latest.Load(); s != nil && c.monotonicMs()-s.readMs < 2*c.pause().Milliseconds() {
		return s.SafePoints, nil
	}
	s, err := m.currentSafePoints(ctx)
	return s.SafePoints, err
}
