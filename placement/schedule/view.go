package schedule

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// load is a store together with its numbers of replicas and leaders. The numbers include the effects of running
// operators.
type load struct {
	replicas int
	bytes    int64 // the sum of its replicas' sizes
	leaders  int
	incoming int  // replicas that it is receiving or about to receive
	bulk     bulk // set by weighGroups
	Store
	index int // its position in view.loads
	// domains has a number for each level of Locality. Two stores have the same number if they agree in this level and
	// all outer ones. It is 0 for a level that the store does not name.
	domains []int
}

// add counts n more replicas of a range.
func (l *load) add(r *Range, n int) {
	l.replicas += n
	l.bytes += int64(n) * int64(r.Bytes)
}

// view is the state of the cluster during one tick.
type view struct {
	cfg   *Config
	loads []load                // sorted by store id
	index map[proto.StoreID]int // the position of each store in loads
	rules *rules

	shared    int      // the stores outside all pools
	largest   int64    // the bytes of the largest range
	unhealthy []*Range // sorted by id
	lagging   []*Range // the healthy ranges with a replica that is far behind
}

// newView returns the view of a cluster. rules are those of the previous view, or nil.
func newView(cfg *Config, c *Cluster, rules *rules) *view {
	v := &view{cfg: cfg, loads: make([]load, len(c.Stores)), index: make(map[proto.StoreID]int, len(c.Stores)),
		rules: rulesFor(rules, cfg, c)}
	type domain struct {
		outer int
		name  string
	}
	domains := map[domain]int{}
	for i, s := range c.Stores {
		v.loads[i], v.index[s.ID] = load{Store: s, index: i, domains: make([]int, len(s.Locality))}, i
		if s.Pool == "" {
			v.shared++
		}
		outer := 0
		for level, name := range s.Locality {
			d := domain{outer, name}
			if domains[d] == 0 {
				domains[d] = len(domains) + 1
			}
			if outer = domains[d]; name != "" {
				v.loads[i].domains[level] = outer
			}
		}
	}
	for _, class := range v.rules.classes {
		class.rate(v.loads)
	}
	for _, r := range c.Ranges {
		if !v.count(r) {
			v.unhealthy = append(v.unhealthy, r)
		} else if v.anyLags(r) {
			v.lagging = append(v.lagging, r)
		}
	}
	return v
}

// load returns the load of a store, or nil if the store is unknown.
func (v *view) load(id proto.StoreID) *load {
	if i, ok := v.index[id]; ok {
		return &v.loads[i]
	}
	return nil
}

// state returns the state of a store. An unknown store counts as Lost, because it is not a member of the cluster and so
// cannot come back.
func (v *view) state(id proto.StoreID) StoreState {
	if l := v.load(id); l != nil {
		return l.State
	}
	return Lost
}

func (v *view) stateOf(rep *internalpb.Replica) StoreState {
	return v.state(proto.StoreID(rep.GetStoreId()))
}

func (v *view) loadOf(rep *internalpb.Replica) *load {
	return v.load(proto.StoreID(rep.GetStoreId()))
}

// loadsOf returns the loads of those stores that are known.
func (v *view) loadsOf(ids []proto.StoreID) (loads []*load) {
	for _, id := range ids {
		if l := v.load(id); l != nil {
			loads = append(loads, l)
		}
	}
	return loads
}

// countOperator adds the effects of an operator's remaining steps to the loads.
func (v *view) countOperator(o *operator, r *Range) {
	for i := o.current; i < len(o.steps); i++ {
		s := &o.steps[i]
		switch s.action {
		case addLearner:
			if l := v.load(s.store); l != nil {
				l.add(r, 1)
				l.incoming++
			}
		case enterJoint:
			for _, store := range s.promote {
				// The learner exists, but it may still be receiving its data.
				if l := v.load(store); l != nil && r.replicaOn(store) != nil {
					l.incoming++
				}
			}
			for _, id := range s.remove {
				v.countRemoval(r, id)
			}
		case removeLearner:
			if r.replica(s.remove[0]).GetRole() == internalpb.ReplicaRole_LEARNER { // otherwise its joint step counts
				v.countRemoval(r, s.remove[0])
			}
		case transfer:
			if from, to := v.load(r.Leader), v.load(s.store); from != nil && to != nil {
				from.leaders--
				to.leaders++
			}
		}
	}
}

func (v *view) countRemoval(r *Range, id uint64) {
	rep := r.replica(id)
	if rep == nil {
		return
	}
	if l := v.loadOf(rep); l != nil {
		l.add(r, -1)
	}
}

// countLive counts the replicas that keep selects. all is their number, and live is the number of them that are on live
// stores. ok is true if live is a majority of all.
func (v *view) countLive(r *Range, keep func(*internalpb.Replica) bool) (live, all int, ok bool) {
	for _, rep := range r.Desc.GetReplicas() {
		if !keep(rep) {
			continue
		}
		all++
		if v.stateOf(rep) == Live {
			live++
		}
	}
	return live, all, live > all/2
}

// checkEnterJoint checks I1 and I2 for an enterJoint step. It returns the replicas to promote, or the reason to wait.
func (v *view) checkEnterJoint(r *Range, s *step) (ids []uint64, blocker string) {
	removed := make(map[uint64]bool, len(s.remove))
	for _, id := range s.remove {
		removed[id] = true
	}
	promoted := make(map[uint64]bool, len(s.promote))
	for _, store := range s.promote {
		rep := r.replicaOn(store)
		if rep == nil {
			return nil, fmt.Sprintf("the learner on store %d has not been added yet", store)
		}
		if !r.caughtUp(rep.GetReplicaId(), v.cfg.LagEntriesMax) {
			return nil, fmt.Sprintf("the learner on store %d is catching up", store)
		}
		promoted[rep.GetReplicaId()] = true
		ids = append(ids, rep.GetReplicaId())
	}
	if live, all, ok := v.countLive(r, inOldHalf); !ok {
		return nil, fmt.Sprintf("only %d of %d voters are on live stores", live, all)
	}
	live, all, ok := v.countLive(r, func(rep *internalpb.Replica) bool {
		return promoted[rep.GetReplicaId()] || (inNewHalf(rep) && !removed[rep.GetReplicaId()])
	})
	if !ok {
		return nil, fmt.Sprintf("afterwards only %d of %d voters would be on live stores", live, all)
	}
	return ids, ""
}

// successor returns the voter that should take over from the current leader, or nil if there is none. The voter must
// pass canLead, and its replica id must not be in removed. It prefers the stores that suit the range's policy
// best, and of those the one with the fewest leaders.
func (v *view) successor(r *Range, removed []uint64) *internalpb.Replica {
	var best *internalpb.Replica
	var bestLoad *load
	for _, rep := range r.Desc.GetReplicas() {
		if !v.canLead(r, rep) || slices.Contains(removed, rep.GetReplicaId()) {
			continue
		}
		l := v.loadOf(rep)
		if best == nil || cmp.Or(cmp.Compare(v.fit(r, bestLoad), v.fit(r, l)),
			cmp.Compare(l.leaders, bestLoad.leaders), cmp.Compare(l.ID, bestLoad.ID)) < 0 {
			best, bestLoad = rep, l
		}
	}
	return best
}

// drainingSuccessor returns a voter on a draining store that could lead, or nil. A joint configuration whose new half has
// no other voter can only be left through it, and before that the store cannot be emptied.
func (v *view) drainingSuccessor(r *Range) *internalpb.Replica {
	for _, rep := range r.Desc.GetReplicas() {
		if v.couldLead(r, rep) {
			return rep
		}
	}
	return nil
}

// canLead reports whether a replica other than the leader could become leader now.
func (v *view) canLead(r *Range, rep *internalpb.Replica) bool {
	return v.couldLead(r, rep) && !v.loadOf(rep).Draining
}

// couldLead is canLead without regard to draining.
func (v *view) couldLead(r *Range, rep *internalpb.Replica) bool {
	l := v.loadOf(rep)
	return l != nil && l.ID != r.Leader && l.State == Live && inNewHalf(rep) && r.caughtUp(rep.GetReplicaId(), v.cfg.LagEntriesMax)
}

// transferBlocked explains why a transfer for balance or draining must be cancelled, or returns "". A transfer is
// cancelled as soon as its target cannot lead. Retrying it would do harm, because each attempt blocks the range's
// writes.
func (v *view) transferBlocked(o *operator, r *Range) string {
	if o.steps[o.current].action != transfer {
		return ""
	}
	to := o.steps[o.current].store
	if rep := r.replicaOn(to); rep == nil || !v.canLead(r, rep) {
		return fmt.Sprintf("the replica on store %d cannot lead now", to)
	}
	return ""
}

// hasSpace reports whether a store has enough free disk space for a new replica, or has not reported its capacity.
func (v *view) hasSpace(l *load) bool {
	return l.CapacityBytes == 0 || l.AvailableBytes >= l.CapacityBytes/100*uint64(v.cfg.LowSpacePercent)
}

// pickTarget picks the store for a new replica of a range. It must suit the range at least as well as least. The others
// parameter lists the stores of the range's other replicas. Stores that have a replica or are in taken are excluded.
//
// A store is eligible if it is live, is not draining and has space. The candidates are the eligible stores that share
// the fewest locality levels with the other replicas. pickTarget skips candidates that already have addsMax incoming
// replicas, and picks the remaining candidate with the fewest replicas. If all candidates are skipped, it returns nil
// rather than a store that shares more levels.
//
// When the store is nil, why gives the reason. why is empty if there are simply too few live stores.
func (v *view) pickTarget(r *Range, least fit, taken, others []proto.StoreID, addsMax int) (best *load, why string) {
	return v.pickAmong((*Store).available, r, least, taken, others, addsMax)
}

// pickAmong is pickTarget for the stores that usable accepts, whether they are draining or not.
func (v *view) pickAmong(usable func(*Store) bool, r *Range, least fit, taken, others []proto.StoreID, addsMax int) (best *load, why string) {
	fits, neighbours := v.summary(r).class.fits, v.loadsOf(others)
	taken = append(r.storesExcept(0), taken...)
	var busy *load
	fewestShared, lowOnSpace := -1, false
	for i := range v.loads {
		l := &v.loads[i]
		if best != nil && fewestShared == 0 && l.replicas >= best.replicas {
			continue
		}
		if fits[i] < least || !usable(&l.Store) || slices.Contains(taken, l.ID) {
			continue
		}
		if !v.hasSpace(l) {
			lowOnSpace = true
			continue
		}
		n := v.sharedLevels(l, neighbours)
		if fewestShared < 0 || n < fewestShared {
			fewestShared, best, busy = n, nil, nil
		}
		switch {
		case n > fewestShared:
		case l.incoming >= addsMax:
			busy = l
		case best == nil || l.replicas < best.replicas:
			best = l
		}
	}
	switch {
	case best != nil:
		return best, ""
	case busy != nil:
		return nil, fmt.Sprintf("store %d is receiving %d replicas, which is the limit", busy.ID, busy.incoming)
	case lowOnSpace:
		return nil, "the stores that could take a replica are low on space"
	}
	return nil, ""
}

// levelWeightBits makes a shared locality level weigh 16 times as much as the next inner one, which is more than the
// number of pairs among five voters. So replicas never share a zone in order to be in different racks.
const levelWeightBits = 4

// sharedLevels weighs the locality levels, such as zone or rack, that a store shares with each of the others, and
// returns the sum. The lower the sum, the fewer replicas one failure can affect.
func (v *view) sharedLevels(l *load, others []*load) (n int) {
	for _, o := range others {
		levels := min(len(l.domains), len(o.domains))
		for i := range levels {
			if o != l && l.domains[i] != 0 && l.domains[i] == o.domains[i] {
				n += 1 << (levelWeightBits * (levels - 1 - i))
			}
		}
	}
	return n
}

// tolerance returns how much the numbers of leaders or replicas may differ between two stores before balancing starts.
// mean is the mean number per store.
func (v *view) tolerance(configured int, mean int) int {
	return max(configured, mean*v.cfg.TolerancePercent/100)
}
