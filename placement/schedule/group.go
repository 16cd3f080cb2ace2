package schedule

import (
	"math"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// gatheredRangesMax is the number of ranges above which a tenant's leaders stay spread. Most calls of a larger tenant
// would reach several nodes anyway.
const gatheredRangesMax = 16

// The limits of groups, as multiples of a store's fair share (see share). A group is gathered up to a lower limit than it
// is kept together, so that the noise of the reports does not gather and divide it in turns.
const (
	// A group is gathered up to gatheredLoadMax, and kept together up to keptLoadMax. That is below 1, because a store that
	// sheds calls may report less load than its tenants ask for.
	gatheredLoadMax, keptLoadMax = 0.75, 0.9
	// chainLoadMax is the load above which a group of several tenants is split between two of them.
	chainLoadMax = 0.6
	// bulkyFrom is the load above which a single range is as hard to move as a group.
	bulkyFrom = 0.5
	// groupedLeadersMax bounds the number of leaders in all groups of a store.
	groupedLeadersMax = 1.25
)

// group is a sequence of at least two linked ranges, which should have one leader (I11). It has the ranges of one small
// tenant, or those of several if a range has the end of one tenant and the start of the next.
type group struct {
	ranges   []*Range // in key order
	versions uint64   // the sum of their versions; a split or a merge changes it, and dissolves the group

	// The state during one tick, including the effects of running operators. Set by weighGroups.
	tick   uint64
	leader *load   // the store that leads all ranges; nil if there is none
	load   float64 // the sum of leadersLoad
	share  *share  // of the pool of the first range's leader
}

// share is the mean of a pool's stores, during one tick.
type share struct {
	leaders float64
	load    float64 // without the load of followers, which no transfer changes
	busy    bool    // the pool is balanced by load
}

// bulk is the part of a store's leaders that balancing cannot move in small steps.
type bulk struct {
	leaders int     // in groups
	load    float64 // of groups, and of single ranges above bulkyFrom
}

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

// leadersLoad returns the load that moves with a range's leadership.
func leadersLoad(r *Range) float64 {
	if r.traffic == nil {
		return 0
	}
	return r.traffic.ofLeader() - r.traffic.ofFollower()
}

func versionsOf(ranges []*Range) (sum uint64) {
	for _, r := range ranges {
		sum += r.Desc.GetEpoch().GetVersion()
	}
	return sum
}

// findGroups sets Range.group for some consecutive ranges. Linked ranges that may go on beyond them form no group.
func findGroups(ranges []*Range) {
	if len(ranges) == 0 {
		return
	}
	linked := linksOf(ranges)
	for start, end := 0, 0; start < len(ranges); start = end {
		for end++; end < len(ranges) && linked[end]; {
			end++
		}
		var g *group
		if members := ranges[start:end]; len(members) > 1 && !linked[start] && !linked[end] {
			g = &group{ranges: slices.Clone(members), versions: versionsOf(members)}
		}
		for _, r := range ranges[start:end] {
			r.group = g
		}
	}
}

// plannedLeader returns the store that leads a range once its operator has ended, or nil if that is unknown.
func (p *Planner) plannedLeader(r *Range) *load {
	leader := r.Leader
	if i, ok := p.find(r.ID()); ok {
		for _, s := range p.ops[i].steps[p.ops[i].current:] {
			if s.action == transfer {
				leader = s.store
			}
		}
	}
	return p.view.load(leader)
}

// shares returns the fair share of a store in each pool that has a balanced store.
func (p *Planner) shares() map[string]*share {
	loads := make([]float64, len(p.view.loads))
	for _, t := range p.traffic.ranges {
		if l := p.view.load(t.r.Leader); l != nil {
			loads[l.index] += leadersLoad(t.r)
		}
	}
	shares := map[string]*share{}
	for _, stores := range p.pools() {
		s := &share{busy: p.traffic.pools[stores[0].Pool] != nil}
		for _, l := range stores {
			s.leaders, s.load = s.leaders+float64(l.leaders), s.load+loads[l.index]
			if report := p.reportOf(l.ID); report != nil {
				s.load += report.other
				s.busy = s.busy || report.busyFrom > 0 && loads[l.index] >= report.busyFrom
			}
		}
		s.leaders, s.load = s.leaders/float64(len(stores)), s.load/float64(len(stores))
		shares[stores[0].Pool] = s
	}
	return shares
}

// weighGroups sets the state of all groups and the bulk of all stores for this tick. It returns the groups.
func (p *Planner) weighGroups(c *Cluster) (groups []*group) {
	findGroups(c.Consecutive)
	shares := p.shares()
	for _, r := range c.Ranges {
		g := r.group
		if g == nil || g.tick == p.tick {
			continue
		}
		first := p.plannedLeader(g.ranges[0])
		if first == nil || shares[first.Pool] == nil || g.versions != versionsOf(g.ranges) {
			r.group = nil
			continue
		}
		g.tick, g.leader, g.load, g.share = p.tick, nil, 0, shares[first.Pool]
		for _, member := range g.ranges {
			g.load += leadersLoad(member)
		}
		if !slices.ContainsFunc(g.ranges, func(member *Range) bool { return p.plannedLeader(member) != first }) {
			g.setLeader(first)
		}
		groups = append(groups, g)
	}
	for _, t := range p.traffic.ranges {
		if l := p.plannedLeader(t.r); l != nil && t.r.group == nil && shares[l.Pool] != nil &&
			leadersLoad(t.r) > bulkyFrom*shares[l.Pool].load {
			l.bulk.load += leadersLoad(t.r)
		}
	}
	return groups
}

// setLeader records that a store leads all of the group, or with nil that none does.
func (g *group) setLeader(l *load) {
	if from := g.leader; from != nil {
		from.bulk = bulk{from.bulk.leaders - len(g.ranges), from.bulk.load - g.load}
	}
	if g.leader = l; l != nil {
		l.bulk = bulk{l.bulk.leaders + len(g.ranges), l.bulk.load + g.load}
	}
}

// small reports whether the number of the group's ranges suits one store.
func (g *group) small() bool {
	return len(g.ranges) <= min(gatheredRangesMax, int(math.Ceil(g.share.leaders)))
}

// leadersMax returns how many leaders the groups of one store may have.
func (s *share) leadersMax() int { return int(math.Ceil(groupedLeadersMax * s.leaders)) }

// heavy reports whether the group is too much load for one store.
func (g *group) heavy() bool { return g.load > keptLoadMax*g.share.load }

// keptByLoad reports whether balancing by load moves the group as a whole. g may be nil.
func (g *group) keptByLoad() bool { return g != nil && g.leader != nil && g.small() && !g.heavy() }

// keptByNumbers reports whether balancing by numbers must not divide the group. g may be nil.
func (g *group) keptByNumbers() bool {
	return g != nil && g.leader != nil && g.small() && (g.leader.bulk.leaders <= g.share.leadersMax() || g.hot())
}

// hot reports whether some of the group's ranges are placed by their load.
func (g *group) hot() bool {
	return slices.ContainsFunc(g.ranges, func(r *Range) bool { return r.Hot })
}

// mayLeadGroup reports whether a store may become the leader of all of a group's ranges now.
func (p *Planner) mayLeadGroup(c *Cluster, g *group, to *load) bool {
	if to == nil || to == g.leader || !to.available() {
		return false
	}
	for _, r := range g.ranges {
		if !p.view.healthy(r) || !p.movable(r) || r.Merging || p.awaitsLoad(r) || p.filling(r) || p.view.load(r.Leader).Pool != to.Pool {
			return false
		}
		if rep := r.replicaOn(to.ID); r.Leader != to.ID && (rep == nil || r.ID() == proto.SystemRange || !p.view.mayLead(r, rep)) {
			return false
		}
	}
	return !slices.ContainsFunc(g.ranges, func(r *Range) bool { return c.rangeByID(r.ID()) != r })
}

// moveGroup begins the transfers that make a store the leader of all of a group's ranges.
func (p *Planner) moveGroup(g *group, to *load, reason string) {
	for _, r := range g.ranges {
		if r.Leader != to.ID {
			p.begin(newOperator(r, TransferLeader, reason, step{action: transfer, store: to.ID}), r)
		}
	}
	g.setLeader(to)
}
