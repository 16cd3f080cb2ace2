package schedule

import (
	"cmp"
	"math"
	"slices"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// followerShare is the part of a leader's load from writes that each follower has.
	followerShare = 1.0 / 3
	// coldShare is the part of a node's capacity below which a range is cold.
	coldShare = 0.005
	// noiseShare is the change between two reports up to which the planner works with their mean.
	noiseShare = 0.3
)

// traffic is the load that the stores have reported. It outlives the ticks, but not the driver.
type traffic struct {
	stores map[proto.StoreID]*storeTraffic
	ranges []*rangeTraffic // sorted by range id
	pools  map[string]*poolTraffic
	placed map[string]placed // by pool
}

// storeTraffic is a store's last report, without its ranges.
type storeTraffic struct {
	other, capacity, busyFrom float64
	interval                  uint64 // ticks between two reports
	expires                   uint64 // the tick from which the report is too old
	// unsureUntil is the tick by which the pieces of a busy range on this store have been measured after a split.
	unsureUntil uint64
}

// rangeTraffic is the load of a range. It stays with the range when the leader changes, until the next leader reports.
type rangeTraffic struct {
	r             *Range
	last          *vipkvpb.RangeLoad
	reads, writes float64 // the load from each, smoothed
	expires       uint64  // the tick from which the range counts as idle
	restsUntil    uint64  // the tick before which it is not moved by load again
	version       uint64  // the range's newest known version; above that of last after a split
}

func (t *rangeTraffic) ofLeader() float64   { return t.reads + t.writes }
func (t *rangeTraffic) ofFollower() float64 { return t.writes * followerShare }

// ReportLoad records a store's load. interval is report.IntervalMs in ticks, and find returns a range or nil. The result
// is true if the load may call for a change, so that the caller should call Tick and not Skip.
func (p *Planner) ReportLoad(
	store proto.StoreID, report *internalpb.LoadReport, interval uint64, find func(proto.RangeID) *Range,
) bool {
	t := &p.traffic
	if t.stores == nil {
		t.stores, t.pools = map[proto.StoreID]*storeTraffic{}, map[string]*poolTraffic{}
	}
	s := cmp.Or(t.stores[store], &storeTraffic{})
	s.other, s.capacity, s.busyFrom = report.OtherLoad, report.Capacity, report.BusyFrom
	// A new leader may need one interval and a half for its first report of a range.
	s.interval, s.expires, t.stores[store] = interval, p.tick+3*interval, s
	sum := s.other
	for _, l := range report.Ranges {
		r := find(proto.RangeID(l.RangeId))
		if r == nil || r.Leader != store || r.Desc.GetEpoch().GetVersion() != l.EpochVersion {
			continue
		}
		if r.traffic == nil {
			r.traffic = &rangeTraffic{r: r}
			i, _ := slices.BinarySearchFunc(t.ranges, r.ID(), func(e *rangeTraffic, id proto.RangeID) int {
				return cmp.Compare(e.r.ID(), id)
			})
			t.ranges = slices.Insert(t.ranges, i, r.traffic)
		}
		r.traffic.update(l, s.expires)
		if sum += r.traffic.ofLeader(); r.traffic.ofLeader() >= coldShare*s.capacity {
			r.coldSince = 0
		}
	}
	l := p.view.load(store)
	return s.busyFrom > 0 && sum >= s.busyFrom || l != nil && t.pools[l.Pool] != nil
}

func (t *rangeTraffic) update(l *vipkvpb.RangeLoad, expires uint64) {
	if t.last.GetEpochVersion() == l.EpochVersion &&
		math.Abs(l.ReadLoad+l.WriteLoad-t.ofLeader()) < noiseShare*t.ofLeader() {
		t.reads, t.writes = (t.reads+l.ReadLoad)/2, (t.writes+l.WriteLoad)/2
	} else {
		t.reads, t.writes = l.ReadLoad, l.WriteLoad
	}
	t.last, t.expires, t.version = l, expires, l.EpochVersion
}

// expireTraffic forgets the load that was not reported again in time.
func (p *Planner) expireTraffic() {
	p.traffic.ranges = slices.DeleteFunc(p.traffic.ranges, func(t *rangeTraffic) bool {
		if t.expires > p.tick {
			return false
		}
		t.r.traffic, t.r.Hot = nil, false
		return true
	})
}

// reportOf returns a store's last report, or nil if there is no recent one.
func (p *Planner) reportOf(store proto.StoreID) *storeTraffic {
	if s := p.traffic.stores[store]; s != nil && s.expires > p.tick {
		return s
	}
	return nil
}

// awaitsLoad reports whether a range may be a piece of a busy range that has not been measured yet.
func (p *Planner) awaitsLoad(r *Range) bool {
	s := p.traffic.stores[r.Leader]
	return s != nil && s.unsureUntil > p.tick
}

// ColdTicks returns for how long a range is known to have had next to no load. It is 0 while the store of the range's
// leader reports no load, and until a load would have been reported. The time begins at the first call for the range.
func (p *Planner) ColdTicks(r *Range) uint64 {
	s := p.reportOf(r.Leader)
	if s == nil {
		return 0
	}
	if r.traffic != nil && r.traffic.ofLeader() >= coldShare*s.capacity {
		return 0
	}
	r.coldSince = cmp.Or(r.coldSince, p.tick)
	if cold := p.tick - r.coldSince; cold >= 2*s.interval {
		return cold
	}
	return 0
}

// eachShare calls f for each store that has a part of a range's load. With planned, it goes by the placement that the
// range's operator aims for.
func (p *Planner) eachShare(t *rangeTraffic, planned bool, f func(l *load, share float64)) {
	r, leader := t.r, t.r.Leader
	var added []proto.StoreID
	var removed []uint64
	if i, ok := p.find(r.ID()); ok && planned {
		for _, s := range p.ops[i].steps[p.ops[i].current:] {
			added, removed = append(added, s.promote...), append(removed, s.remove...)
			if s.action == transfer {
				leader = s.store
			}
		}
	}
	visit := func(store proto.StoreID) {
		if l := p.view.load(store); l != nil && store != leader {
			f(l, t.ofFollower())
		}
	}
	if l := p.view.load(leader); l != nil {
		f(l, t.ofLeader())
	}
	for _, rep := range r.Desc.GetReplicas() {
		store := proto.StoreID(rep.GetStoreId())
		if inNewHalf(rep) && !slices.Contains(removed, rep.GetReplicaId()) && !slices.Contains(added, store) {
			visit(store)
		}
	}
	for _, store := range added {
		visit(store)
	}
}

// sumTraffic returns the load of each of view.loads. See eachShare for planned.
func (p *Planner) sumTraffic(planned bool) []float64 {
	sums := make([]float64, len(p.view.loads))
	for i := range sums {
		if s := p.reportOf(p.view.loads[i].ID); s != nil {
			sums[i] = s.other
		}
	}
	for _, t := range p.traffic.ranges {
		p.eachShare(t, planned, func(l *load, share float64) { sums[l.index] += share })
	}
	return sums
}

// TopRanges returns up to limit ranges, the busiest first. It leaves out a report from before a split or a merge, which
// is about other keys.
func (p *Planner) TopRanges(limit int) (top []*vipkvpb.BusyRange) {
	measured := func(t *rangeTraffic) float64 { return t.last.ReadLoad + t.last.WriteLoad }
	busy := slices.DeleteFunc(slices.Clone(p.traffic.ranges), func(t *rangeTraffic) bool {
		return measured(t) == 0 || t.last.EpochVersion != t.r.Desc.GetEpoch().GetVersion()
	})
	slices.SortStableFunc(busy, func(a, b *rangeTraffic) int { return cmp.Compare(measured(b), measured(a)) })
	for _, t := range busy[:min(limit, len(busy))] {
		top = append(top, &vipkvpb.BusyRange{
			Load: t.last, Start: t.r.Desc.GetStart(), End: t.r.Desc.GetEnd(), LeaderStore: uint64(t.r.Leader)})
	}
	return top
}

// StoreLoad is a store with its load. Capacity is 0 if the store has not reported its load recently.
type StoreLoad struct {
	Store
	Load, Capacity float64
}

// StoreLoads returns the stores of the last Tick with their load, sorted by id.
func (p *Planner) StoreLoads() []StoreLoad {
	out := make([]StoreLoad, len(p.view.loads))
	for i, sum := range p.sumTraffic(false) {
		out[i] = StoreLoad{Store: p.view.loads[i].Store, Load: sum}
		if s := p.reportOf(out[i].ID); s != nil {
			out[i].Capacity = s.capacity
		}
	}
	return out
}

// ReplicasByPool returns the most replicas that a policy asks of each pool.
func (p *Planner) ReplicasByPool() map[string]int {
	most := map[string]int{}
	for _, c := range p.view.rules.classes {
		most[c.Require[PoolLabel]] = max(most[c.Require[PoolLabel]], c.Replicas)
	}
	return most
}
