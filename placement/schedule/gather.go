package schedule

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

const (
	// gatheredRangesMax is the number of ranges above which a tenant's leaders stay spread. Most calls of a larger tenant
	// would reach several nodes anyway.
	gatheredRangesMax = 16
	// gatherTransfersMax is the number of transfers after which a tick begins no further exchange.
	gatherTransfersMax = 16
)

// insideTenant reports whether a border between two ranges divides a tenant's keys.
func insideTenant(border []byte) bool { return len(border) > keys.TenantLength }

// linksOf reports for each of some consecutive ranges whether it shares a small tenant with the one before it.
func linksOf(ranges []*Range) []bool {
	linked := make([]bool, len(ranges))
	for i := 1; i < len(ranges); {
		tenant, end := keys.TenantOf(ranges[i].Desc.GetStart()), i
		for end < len(ranges) && insideTenant(ranges[end].Desc.GetStart()) && keys.TenantOf(ranges[end].Desc.GetStart()) == tenant {
			end++
		}
		for j := i; j < end && end-i < gatheredRangesMax; j++ {
			linked[j] = true
		}
		i = max(end, i+1)
	}
	return linked
}

// gather gives the ranges of a small tenant one leader, so that its inboxes, batches and watches need no calls between
// nodes (I11). A run is a sequence of linked ranges with one leader. Each exchange joins a run to its neighbour, so the
// exchanges end. Gathering has the lowest priority, and waits for all other operators.
func (p *Planner) gather(c *Cluster) {
	if len(p.ops) > 0 {
		return
	}
	ranges, linked := c.Consecutive, linksOf(c.Consecutive)
	joined := func(i int) bool { return i < len(ranges) && linked[i] && ranges[i-1].Leader == ranges[i].Leader }
	for cut := 1; cut < len(ranges) && len(p.ops) < gatherTransfersMax && p.effort > 0; cut++ {
		if !linked[cut] || joined(cut) {
			continue
		}
		start, end := cut-1, cut+1
		for joined(start) {
			start--
		}
		for joined(end) {
			end++
		}
		if start == 0 && insideTenant(ranges[0].Desc.GetStart()) || end == len(ranges) && insideTenant(ranges[end-1].Desc.GetEnd()) {
			continue // the run may go on outside c.Consecutive
		}
		short, long := ranges[cut:end], ranges[start:cut]
		if len(short) > len(long) {
			short, long = long, short
		}
		if p.exchange(short, long[0].Leader) || p.exchange(long, short[0].Leader) {
			cut = end // both runs must stay as they are until the transfers have ended
		}
	}
}

// exchange transfers the leaders of a run to a store, and as many leaders of whole tenants back. It does nothing and
// returns false unless all of them may move.
func (p *Planner) exchange(run []*Range, store proto.StoreID) bool {
	from, to := p.view.load(run[0].Leader), p.view.load(store)
	if from == nil || to == nil || from.Pool != to.Pool || len(run) > gatheredRangesMax/2 ||
		slices.ContainsFunc(run, func(r *Range) bool { return !p.mayGather(r, to) }) {
		return false
	}
	var spare, back []*Range
	for _, r := range p.candidates(to).led {
		if p.effort--; !insideTenant(r.Desc.GetStart()) && !insideTenant(r.Desc.GetEnd()) && p.mayGather(r, from) {
			spare = append(spare, r)
		}
	}
	if len(spare) < len(run) {
		return false
	}
	shift := 0.0 // the load that the store gains
	for _, r := range run {
		shift += leadersLoad(r)
		best := slices.MinFunc(spare, func(a, b *Range) int {
			return cmp.Compare(math.Abs(shift-leadersLoad(a)), math.Abs(shift-leadersLoad(b)))
		})
		shift -= leadersLoad(best)
		back, spare = append(back, best), slices.DeleteFunc(spare, func(r *Range) bool { return r == best })
	}
	if !p.staysEven(from, to, shift) {
		return false
	}
	for i, r := range run {
		p.begin(newOperator(r, TransferLeader, fmt.Sprintf("store %d leads other ranges of the tenant", to.ID),
			step{action: transfer, store: to.ID}), r)
		p.begin(newOperator(back[i], TransferLeader, fmt.Sprintf("store %d takes range %d in exchange", to.ID, r.ID()),
			step{action: transfer, store: from.ID}), back[i])
	}
	return true
}

// mayGather reports whether an exchange may make a store the leader of a range.
func (p *Planner) mayGather(r *Range, to *load) bool {
	rep := r.replicaOn(to.ID)
	return rep != nil && r.ID() != proto.SystemRange && p.movable(r) && p.view.healthy(r) && p.view.mayLead(r, rep) &&
		!r.Merging && p.pinned[r.ID()] <= p.tick && !p.awaitsLoad(r) && (r.traffic == nil || r.traffic.restsUntil <= p.tick)
}

// leadersLoad returns the load that moves with a range's leadership.
func leadersLoad(r *Range) float64 {
	if r.traffic == nil {
		return 0
	}
	return r.traffic.ofLeader() - r.traffic.ofFollower()
}

// staysEven reports whether load may shift from one store to another without a later move by balanceLoad. It is false
// while balancing by load is off, because nothing would then spread a gathered tenant that becomes busy.
func (p *Planner) staysEven(from, to *load, shift float64) bool {
	if shift < 0 {
		from, to, shift = to, from, -shift
	}
	report := p.reportOf(to.ID)
	if report == nil || report.busyFrom == 0 || p.reportOf(from.ID) == nil {
		return false
	}
	p.effort -= len(p.traffic.ranges) + len(p.view.loads)
	sums, pool := p.sumTraffic(true), p.traffic.pools[to.Pool]
	if pool == nil && sums[to.index]+shift < report.busyFrom/2 {
		return true
	}
	total, stores := 0.0, 0.0
	for _, l := range p.balancedStores() {
		if l.Pool == to.Pool {
			total, stores = total+sums[l.index], stores+1
		}
	}
	mean := total / stores
	return (pool == nil || pool.unevenSince == 0) &&
		sums[to.index]+shift <= comfortable*mean && sums[from.index]-shift >= (1-gapMin)*mean
}
