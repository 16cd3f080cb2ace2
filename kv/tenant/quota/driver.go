package quota

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// DriverConfig configures a Driver. All fields are required.
type DriverConfig struct {
	// Term returns the term in which this node leads the system range, or 0.
	Term func() uint64
	// Nodes returns the number of the cluster's nodes.
	Nodes   func() int
	Records Records
	// BackupHoldBytes returns the setting backup-hold-bytes.
	BackupHoldBytes func() uint64
	// Yield executes a request in the system range.
	Yield func(context.Context, *internalpb.TenantHoldsRequest) error
	// NowMs returns the cluster's time.
	NowMs      func() int64
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Driver divides the rates of tenants between the nodes, and adds up their stored bytes. Each node has one, but only
// that of the leader of the system range is asked. It is safe for concurrent use, and needs Run.
type Driver struct {
	cfg    DriverConfig
	yields *prometheus.CounterVec
	mu     sync.Mutex
	state  *driverState // nil while the node does not lead
}

// driverState is what a Driver has learned in one term.
type driverState struct {
	term    uint64
	began   time.Time
	claims  map[proto.TenantID]claims
	excess  map[proto.TenantID]*excess // of the tenants with a rate
	storage *storage
}

// NewDriver returns a Driver, and registers its metrics.
func NewDriver(cfg DriverConfig) *Driver {
	d := &Driver{cfg: cfg}
	cfg.Registerer.MustRegister(newWarningMetrics(d))
	d.yields = registerHoldMetrics(d)
	return d
}

// inTermLocked returns the state of a term, and forgets that of any other.
func (d *Driver) inTermLocked(term uint64) *driverState {
	if d.state == nil || d.state.term != term {
		d.state = &driverState{term: term, began: time.Now(), claims: map[proto.TenantID]claims{},
			excess: map[proto.TenantID]*excess{}, storage: newStorage()}
	}
	return d.state
}

// Report takes a node's report, and returns its shares. term is the term in which this node leads the system range.
func (d *Driver) Report(term uint64, req *internalpb.UseReport) *internalpb.UseAnswer {
	nodes := d.cfg.Nodes()
	d.mu.Lock()
	defer d.mu.Unlock()
	s, now := d.inTermLocked(term), time.Now()
	answer := &internalpb.UseAnswer{Term: term, Shares: map[uint32]float64{}, Reserved: map[uint32]*internalpb.ReservedLoad{}}
	for _, demand := range req.Demands {
		others, c := s.claims[tenantOf(demand)].without(req.NodeId, now), claim{node: req.NodeId, Demand: demand, at: now}
		if demand.Quota.GetUnitsPerSecond() > 0 {
			c.granted = s.grant(now, demand, others, nodes, answer)
		}
		s.claims[tenantOf(demand)] = append(others, c)
		if demand.Reserved != nil {
			answer.Reserved[demand.Tenant] = s.claims[tenantOf(demand)].reservedLoad(now)
		}
	}
	for _, r := range req.Ranges {
		if !s.storage.ledger.apply(r) {
			answer.UnknownRanges = append(answer.UnknownRanges, r.RangeId)
		}
	}
	if req.Term != term || req.FullRevision != s.storage.fullRevision {
		answer.Full = s.storage.full()
	}
	return answer
}

// grant answers the demand of a tenant with a rate, and returns the node's share, or 0 if it needs none.
func (s *driverState) grant(now time.Time, d *internalpb.Demand, others claims, nodes int, answer *internalpb.UseAnswer) (share float64) {
	e, learning := s.excess[tenantOf(d)], now.Sub(s.began) < learningTime
	if e == nil {
		e = &excess{}
		s.excess[tenantOf(d)] = e
	}
	if e.add(now, d, learning); e.exceeds {
		answer.Exceeding = append(answer.Exceeding, d.Tenant)
	}
	if d.Wanted > 0 {
		if share = d.Held; !learning {
			share = others.shareFor(d, e.rateLeft(), nodes)
		}
		answer.Shares[d.Tenant] = share
	}
	return share
}

// View returns what tenants use now, or the warnings if the request names no tenants. term is as for Report.
func (d *Driver) View(term uint64, req *internalpb.UseViewRequest) *internalpb.UseView {
	d.mu.Lock()
	defer d.mu.Unlock()
	s, view := d.inTermLocked(term), &internalpb.UseView{}
	switch {
	case req.Top > 0:
		for t, cs := range s.claims {
			if u := cs.use(t); u.RequestsPerSecond+u.RefusalsPerSecond > 0 {
				view.Tenants = append(view.Tenants, u)
			}
		}
		slices.SortFunc(view.Tenants, func(a, b *vipkvpb.TenantUse) int {
			return cmp.Or(cmp.Compare(b.UnitsPerSecond, a.UnitsPerSecond), cmp.Compare(a.TenantId, b.TenantId))
		})
		view.Tenants = view.Tenants[:min(len(view.Tenants), int(req.Top))]
	case len(req.Tenants) > 0:
		for _, t := range req.Tenants {
			view.Tenants = append(view.Tenants, s.claims[proto.TenantID(t)].use(proto.TenantID(t)))
		}
	default:
		view.Warnings = append(describe(s.warnings()), s.storage.describeHolds(d.cfg.BackupHoldBytes())...)
	}
	for _, u := range view.Tenants {
		u.Users = s.claims[proto.TenantID(u.TenantId)].topUsers(req.UserIds)
	}
	if s.storage.ledger.complete() {
		for _, u := range view.Tenants {
			u.StoredBytes = new(s.storage.ledger.totals[proto.TenantID(u.TenantId)])
			if h := s.storage.ledger.held[proto.TenantID(u.TenantId)]; h != nil {
				u.BackupHeldBytes, u.ConsumerHeldBytes = h.backups, h.consumers
			}
		}
	}
	return view
}

// Resized returns the tenants whose stored bytes have changed since the last call. It returns none on a node that does
// not lead the system range.
func (d *Driver) Resized() []proto.TenantID {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.state == nil {
		return nil
	}
	return d.state.storage.takeResized()
}

// Run expires the claims of silent nodes, reads the quotas of large tenants and bounds the holds, until ctx ends.
func (d *Driver) Run(ctx context.Context) error {
	for (wait.Real{}).Sleep(ctx, roundInterval) == nil {
		if s := d.expire(d.cfg.Term()); s != nil {
			_ = d.readQuotas(ctx, s.storage) // what is left is read in the next round
			d.boundHolds(ctx, s.storage)
		}
	}
	return nil
}

// expire forgets what is out of date, and returns the state of the present term, or nil.
func (d *Driver) expire(term uint64) *driverState {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.state != nil && (term == 0 || d.state.term < term) {
		d.state = nil
	}
	if d.state == nil {
		return nil
	}
	now := time.Now()
	for t, cs := range d.state.claims {
		if d.state.claims[t] = cs.without(0, now); len(d.state.claims[t]) == 0 {
			delete(d.state.claims, t)
			delete(d.state.excess, t)
		}
	}
	return d.state
}
