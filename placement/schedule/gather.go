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

// hasWholeTenant reports whether all keys of some tenant id lie in a range.
func hasWholeTenant(r *Range) bool {
	first := keys.TenantOf(r.Desc.GetStart())
	if insideTenant(r.Desc.GetStart()) {
		first++
	}
	return len(r.Desc.GetEnd()) == 0 || keys.TenantOf(r.Desc.GetEnd()) > first
}

// linksOf reports for each border of some consecutive ranges whether both sides should have the same leader. Border i is
// the start of range i, and the last one is the end of all. A link divides a small tenant. A border between two ranges
// that both have whole tenants is none: a split by size cuts some tenant, however small it is.
//
// The first and the last border count as links if they divide any tenant, because its size is unknown.
func linksOf(ranges []*Range) []bool {
	n := len(ranges)
	border := func(i int) []byte {
		if i == n {
			return ranges[n-1].Desc.GetEnd()
		}
		return ranges[i].Desc.GetStart()
	}
	linked := make([]bool, n+1)
	for i := 0; i <= n; {
		tenant, end := keys.TenantOf(border(i)), i
		for end <= n && insideTenant(border(end)) && keys.TenantOf(border(end)) == tenant {
			end++
		}
		small := i > 0 && end <= n && end-i < gatheredRangesMax
		for j := i; j < end; j++ {
			linked[j] = j == 0 || j == n || small && !(hasWholeTenant(ranges[j-1]) && hasWholeTenant(ranges[j]))
		}
		i = max(end, i+1)
	}
	return linked
}

// gather gives the ranges of a small tenant one leader, so that its inboxes, batches and watches need no calls between
// nodes (I11). A run is a sequence of linked ranges with one leader. Each exchange joins a run to its neighbour, so the
// exchanges end. Gathering has the lowest priority, and waits for all other operators.
func (p *Planner) gather(c *Cluster) {
	ranges := c.Consecutive
	if len(p.ops) > 0 || len(ranges) == 0 {
		return
	}
	linked, spares := linksOf(ranges), map[proto.StoreID][]*Range{}
	for i, r := range ranges {
		if !linked[i] && !linked[i+1] && hasWholeTenant(r) {
			spares[r.Leader] = append(spares[r.Leader], r)
		}
	}
	joined := func(i int) bool {
		return i > 0 && i < len(ranges) && linked[i] && ranges[i-1].Leader == ranges[i].Leader
	}
	cut := max(p.gatherFrom, 1)
	for ; cut < len(ranges) && len(p.ops) < gatherTransfersMax && p.effort > 0; cut++ {
		if !linked[cut] || joined(cut) || max(p.held[ranges[cut-1].ID()], p.held[ranges[cut].ID()]) > p.tick {
			continue
		}
		start, end := cut-1, cut+1
		for joined(start) {
			start--
		}
		for joined(end) {
			end++
		}
		if start == 0 && linked[start] || end == len(ranges) && linked[end] {
			continue // the run may go on outside c.Consecutive
		}
		short, long := ranges[cut:end], ranges[start:cut]
		if len(short) > len(long) {
			short, long = long, short
		}
		if p.exchange(short, long[0].Leader, spares) || p.exchange(long, short[0].Leader, spares) {
			cut = end // both runs must stay as they are until the transfers have ended
		}
	}
	if p.gatherFrom = 0; cut < len(ranges) {
		p.gatherFrom = cut
	}
}

// exchange transfers the leaders of a run to a store, and as many of that store's spare ranges back. It does nothing and
// returns false unless all of them may move.
func (p *Planner) exchange(run []*Range, store proto.StoreID, spares map[proto.StoreID][]*Range) bool {
	from, to := p.view.load(run[0].Leader), p.view.load(store)
	if from == nil || to == nil || from.Pool != to.Pool || len(run) > gatheredRangesMax/2 ||
		slices.ContainsFunc(run, func(r *Range) bool { return !p.mayGather(r, to) }) {
		return false
	}
	var spare, back []*Range
	for _, r := range spares[store] {
		if p.effort--; p.mayGather(r, from) {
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
		!r.Merging && p.held[r.ID()] <= p.tick && !p.awaitsLoad(r)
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
