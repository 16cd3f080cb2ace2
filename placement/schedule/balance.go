package schedule

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// movable reports whether balancing or draining may begin an operator for the range. The range must have a live leader,
// and must not be busy or in a joint configuration.
func (p *Planner) movable(r *Range) bool {
	return p.view.hasLiveLeader(r) && !r.joint() && !p.busy(r.ID())
}

// drainLeaders moves leaders off draining stores.
func (p *Planner) drainLeaders(c *Cluster) {
	budget := p.cfg.DrainsPerTick
	for _, r := range c.Ranges {
		l := p.view.load(r.Leader)
		if budget == 0 || l == nil || !l.Draining || !p.movable(r) {
			continue
		}
		to := p.view.successor(r, nil)
		if to == nil {
			p.note(r, fmt.Sprintf("store %d drains, but no other voter is live and caught up", l.ID))
			continue
		}
		p.begin(newOperator(r, DrainLeader, fmt.Sprintf("store %d drains", l.ID),
			step{action: transfer, store: proto.StoreID(to.GetStoreId())}), r)
		budget--
	}
}

// balancedStores returns the stores among which leaders and replicas are balanced.
func (p *Planner) balancedStores() []*load {
	var out []*load
	for i := range p.view.loads {
		if l := &p.view.loads[i]; l.State == Live && !l.Draining {
			out = append(out, l)
		}
	}
	return out
}

// balanceLeaders transfers leaders from the stores with the most leaders to stores with fewer (I6). If no direct
// transfer is possible, it looks for the shortest chain of transfers. For example, one transfer from store 1 to store 2
// and another from store 2 to store 3 lower the count of store 1 and raise that of store 3.
func (p *Planner) balanceLeaders(c *Cluster) {
	stores := p.balancedStores()
	if len(stores) < 2 {
		return
	}
	total := 0
	for _, l := range stores {
		total += l.leaders
	}
	tolerance := p.view.tolerance(p.cfg.LeaderTolerance, total/len(stores))
	if spread(stores, func(l *load) int { return l.leaders }) <= tolerance {
		return
	}
	rangesByLeader := map[proto.StoreID][]*Range{}
	for _, r := range c.Ranges {
		// Skip the system range, because a transfer of its leadership briefly interrupts the driver and the timestamp
		// oracle.
		if p.movable(r) && r.ID() != proto.SystemRange {
			rangesByLeader[r.Leader] = append(rangesByLeader[r.Leader], r)
		}
	}
	for budget := p.cfg.TransfersPerTick; budget > 0; {
		slices.SortFunc(stores, func(a, b *load) int {
			return cmp.Or(cmp.Compare(b.leaders, a.leaders), cmp.Compare(a.ID, b.ID))
		})
		fewestLeaders := stores[len(stores)-1].leaders
		begun := 0
		for _, from := range stores {
			if from.leaders-fewestLeaders <= tolerance || begun > 0 {
				break
			}
			begun = p.transferChain(rangesByLeader, from, tolerance)
		}
		if begun == 0 {
			return
		}
		budget -= begun
	}
}

// spread returns the difference between the highest and the lowest count among the stores.
func spread(stores []*load, count func(*load) int) int {
	lo, hi := count(stores[0]), count(stores[0])
	for _, l := range stores {
		lo, hi = min(lo, count(l)), max(hi, count(l))
	}
	return hi - lo
}

// hop is one transfer in a chain: the range to transfer, and the store that leads it now.
type hop struct {
	from proto.StoreID
	r    *Range
}

// transferChain begins the shortest chain of transfers from the given store to any store whose leader count is lower by
// more than the tolerance. It searches breadth first through rangesByLeader, which lists the movable ranges that each
// store leads. It returns the number of transfers that it began.
func (p *Planner) transferChain(
	rangesByLeader map[proto.StoreID][]*Range, from *load, tolerance int,
) int {
	cameFrom := map[proto.StoreID]hop{from.ID: {}}
	queue := []proto.StoreID{from.ID}
	for len(queue) > 0 {
		at := queue[0]
		queue = queue[1:]
		for _, r := range rangesByLeader[at] {
			if p.busy(r.ID()) {
				continue
			}
			for _, rep := range r.Desc.GetReplicas() {
				to := proto.StoreID(rep.GetStoreId())
				if _, seen := cameFrom[to]; seen || !p.view.canLead(r, rep) {
					continue
				}
				cameFrom[to] = hop{at, r}
				if from.leaders-p.view.load(to).leaders > tolerance {
					return p.beginChain(cameFrom, from.ID, to)
				}
				queue = append(queue, to)
			}
		}
	}
	return 0
}

// beginChain begins all transfers of the chain that transferChain has found, and returns their number. cameFrom maps
// each store to the hop that leads to it.
func (p *Planner) beginChain(cameFrom map[proto.StoreID]hop, from, to proto.StoreID) int {
	n := 0
	for at := to; at != from; at = cameFrom[at].from {
		h := cameFrom[at]
		reason := fmt.Sprintf("store %d leads %d ranges, store %d leads %d",
			h.from, p.view.load(h.from).leaders, at, p.view.load(at).leaders)
		p.begin(newOperator(h.r, TransferLeader, reason, step{action: transfer, store: at}), h.r)
		n++
	}
	return n
}

// balanceReplicas moves replicas of healthy ranges from stores with many replicas to stores with fewer. It uses only
// half of AddsPerStoreMax, which leaves the other half for repairs.
func (p *Planner) balanceReplicas(c *Cluster) {
	stores := p.balancedStores()
	if len(stores) <= p.cfg.Replicas {
		return // every healthy range has a replica on each store
	}
	total := 0
	for _, l := range stores {
		total += l.replicas
	}
	tolerance := p.view.tolerance(p.cfg.ReplicaTolerance, total/len(stores))
	if spread(stores, func(l *load) int { return l.replicas }) <= tolerance {
		return
	}
	rangesOn := map[proto.StoreID][]*Range{}
	for _, r := range c.Ranges {
		if !p.view.healthy(r) || !p.movable(r) {
			continue
		}
		for _, rep := range r.Desc.GetReplicas() {
			rangesOn[proto.StoreID(rep.GetStoreId())] = append(rangesOn[proto.StoreID(rep.GetStoreId())], r)
		}
	}
	limit := max(1, p.cfg.AddsPerStoreMax/2)
	for p.moveOne(rangesOn, stores, tolerance, limit) {
	}
}

// moveOne begins to move one replica from a store with many replicas to a store with fewer. The target store must have
// fewer than limit incoming replicas. ranges lists the movable ranges on each store. moveOne returns false if no move
// is possible or needed.
func (p *Planner) moveOne(ranges map[proto.StoreID][]*Range, stores []*load, tolerance, limit int) bool {
	slices.SortFunc(stores, func(a, b *load) int {
		return cmp.Or(cmp.Compare(b.replicas, a.replicas), cmp.Compare(a.ID, b.ID))
	})
	for _, from := range stores {
		for i := len(stores) - 1; i >= 0; i-- {
			to := stores[i]
			if from.replicas-to.replicas <= tolerance {
				break
			}
			if to.incoming >= limit || !p.view.hasSpace(to) {
				continue
			}
			if r, rep := p.pickReplica(ranges[from.ID], from, to); r != nil {
				reason := fmt.Sprintf("store %d has %d replicas, store %d has %d",
					from.ID, from.replicas, to.ID, to.replicas)
				p.begin(newOperator(r, MoveReplica, reason,
					step{action: addLearner, store: to.ID},
					step{action: enterJoint, promote: []proto.StoreID{to.ID}, remove: []uint64{rep.GetReplicaId()}},
					step{action: leaveJoint}), r)
				return true
			}
		}
	}
	return false
}

// pickReplica chooses a replica to move from the source store (from) to the target store (to), and returns it with its
// range. The range must have no replica on the target, and the target must not share more failure domains with the
// range's other replicas than the source does (sharedLevels). pickReplica prefers ranges that the source does not lead.
// It returns nil if no range qualifies.
func (p *Planner) pickReplica(ranges []*Range, from, to *load) (*Range, *internalpb.Replica) {
	var fallback *Range
	for _, r := range ranges {
		if p.busy(r.ID()) || r.replicaOn(to.ID) != nil {
			continue
		}
		var others []proto.StoreID
		for _, rep := range r.Desc.GetReplicas() {
			if store := proto.StoreID(rep.GetStoreId()); store != from.ID {
				others = append(others, store)
			}
		}
		if p.view.sharedLevels(to.ID, others) > p.view.sharedLevels(from.ID, others) {
			continue
		}
		if r.Leader != from.ID {
			return r, r.replicaOn(from.ID)
		}
		if fallback == nil && p.view.successor(r, nil) != nil {
			fallback = r
		}
	}
	if fallback != nil {
		return fallback, fallback.replicaOn(from.ID)
	}
	return nil, nil
}
