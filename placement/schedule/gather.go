package schedule

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto/keys"
)

// gatherOperatorsMax is the number of operators after which gathering begins no further one in the same tick.
const gatherOperatorsMax = 16

// gather gives each group one leader, the busiest group first, so that a tenant's inboxes, batches and watches need no
// calls between nodes (I11). The other kinds of balancing then even out the stores with the remaining ranges.
func (p *Planner) gather(c *Cluster, groups []*group) {
	groups = slices.DeleteFunc(slices.Clone(groups), func(g *group) bool {
		return g.leader != nil && !g.share.overgrown(len(g.ranges), g.load) || !p.mayGather(g)
	})
	if len(groups) == 0 {
		return
	}
	slices.SortStableFunc(groups, func(a, b *group) int {
		return cmp.Or(cmp.Compare(b.load, a.load), cmp.Compare(len(b.ranges), len(a.ranges)))
	})
	sums, limit := p.sumTraffic(true), len(p.ops)+gatherOperatorsMax
	for _, g := range groups {
		if len(p.ops) >= limit {
			return
		}
		if p.unchain(c, g, sums) || g.leader != nil {
			continue
		}
		if to := p.gatherTarget(c, g, sums); to != nil {
			for _, r := range g.ranges {
				sums[p.view.load(r.Leader).index] -= leadersLoad(r)
			}
			sums[to.index] += g.load
			p.moveGroup(g, to, fmt.Sprintf("store %d gathers the leaders of the tenant", to.ID))
		}
	}
}

// mayGather reports whether gathering may touch a group. It is false while balancing by load is off, because nothing
// would then divide a gathered tenant that becomes busy.
func (p *Planner) mayGather(g *group) bool {
	return !slices.ContainsFunc(g.ranges, func(r *Range) bool {
		report := p.reportOf(r.Leader)
		return report == nil || report.busyFrom == 0 || p.keptApart(r)
	})
}

// hasRoom reports whether a store can take a group, so that balancing need not divide any of its groups.
func (g *group) hasRoom(to *load) bool {
	return g.small() && to.bulk.leaders+len(g.ranges) <= g.share.leadersMax() &&
		(!g.share.busy || g.load <= gatheredLoadMax*g.share.load && to.bulk.load+g.load <= comfortable*g.share.load)
}

// gatherTarget returns the store that should lead a divided group, or nil. It prefers a store that leads two thirds of
// the group already. Otherwise it takes the store with the least other load, or in a pool that is not busy the one with
// the fewest other leaders. sums has the load of each store.
func (p *Planner) gatherTarget(c *Cluster, g *group, sums []float64) (best *load) {
	least := 0.0
	for _, rep := range g.ranges[0].Desc.GetReplicas() {
		to := p.view.loadOf(rep)
		if to == nil || !g.hasRoom(to) || !p.mayLeadGroup(c, g, to) {
			continue
		}
		led, other := 0, sums[to.index]
		for _, r := range g.ranges {
			if r.Leader == to.ID {
				led, other = led+1, other-leadersLoad(r)
			}
		}
		if !g.share.busy {
			if report := p.reportOf(to.ID); report == nil || other+g.load >= report.busyFrom && g.heavy() {
				continue // the group would make the pool busy, and be divided again
			}
			other = float64(to.leaders - led)
		}
		if 3*led >= 2*len(g.ranges) {
			return to
		}
		if best == nil || other < least {
			best, least = to, other
		}
	}
	return best
}

// overgrown reports whether a group with so many ranges and so much load should not have more than one tenant.
func (s *share) overgrown(ranges int, load float64) bool {
	return ranges > gatheredRangesMax || s.busy && load > chainLoadMax*s.load
}

// unchain splits a range of an overgrown group at the start of a tenant, near the group's middle. That makes two groups
// and divides no tenant. It returns false if the group needs no such split, or has only one tenant.
func (p *Planner) unchain(c *Cluster, g *group, sums []float64) bool {
	if !g.share.overgrown(len(g.ranges), g.load) {
		return false
	}
	at, n := 0, len(g.ranges)
	for i := 1; i < n-1; i++ {
		d := g.ranges[i].Desc
		if keys.TenantOf(d.GetStart()) != keys.TenantOf(d.GetEnd()) && (at == 0 || min(i, n-1-i) > min(at, n-1-at)) {
			at = i
		}
	}
	if at == 0 {
		return false
	}
	r := g.ranges[at]
	if !p.view.healthy(r) || r.Merging || c.rangeByID(r.ID()) != r ||
		slices.ContainsFunc(g.ranges, func(r *Range) bool { return !p.movable(r) }) {
		return true
	}
	// A split delays moves by load until the pieces have been measured, so a range with much load waits for an even pool.
	delays := g.share.busy && r.traffic != nil && r.traffic.ofLeader() >= splitMin*g.share.load
	if !delays || !p.anyOverloaded(p.view.load(r.Leader).Pool, sums) {
		p.begin(newOperator(r, SplitRange, fmt.Sprintf("the range chains tenants with %d ranges together", n),
			step{action: split, key: keys.TenantPrefix(keys.TenantOf(r.Desc.GetEnd()))}), r)
	}
	return true
}

// anyOverloaded reports whether a store of a pool has more than unevenAbove times the mean of sums.
func (p *Planner) anyOverloaded(pool string, sums []float64) bool {
	most, total, stores := 0.0, 0.0, 0.0
	for _, l := range p.balancedStores() {
		if l.Pool == pool {
			most, total, stores = max(most, sums[l.index]), total+sums[l.index], stores+1
		}
	}
	return most*stores > unevenAbove*total
}

// chains reports whether the merge of two neighbours would join their groups into one that unchain splits again.
func chains(left, right *Range) bool {
	a, b := left.group, right.group
	return a != nil && b != nil && a != b && a.share.overgrown(len(a.ranges)+len(b.ranges)-1, a.load+b.load)
}

// balanceGroups moves one group to a store with fewer leaders, if that narrows the gap between the two stores (I6). It
// waits for all other operators, because transfers of single ranges are cheaper.
func (p *Planner) balanceGroups(c *Cluster, groups []*group) {
	for _, g := range groups {
		if len(p.ops) > 0 {
			return
		}
		if g.leader == nil {
			continue
		}
		from, gap := g.leader, len(g.ranges)+p.leaderTolerance(g.leader.Pool, int(g.share.leaders))
		for _, rep := range g.ranges[0].Desc.GetReplicas() {
			if to := p.view.loadOf(rep); to != nil && from.leaders-to.leaders >= gap && g.hasRoom(to) &&
				!slices.ContainsFunc(g.ranges, func(r *Range) bool { return !p.balanceable(r) }) && p.mayLeadGroup(c, g, to) {
				p.moveGroup(g, to, fmt.Sprintf("store %d leads %d ranges, store %d leads %d", from.ID, from.leaders, to.ID, to.leaders))
				break
			}
		}
	}
}
