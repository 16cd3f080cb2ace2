package schedule

import (
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// OperatorInfo describes a running operator to administrators.
type OperatorInfo struct {
	Kind    Kind
	Reason  string
	Step    string
	Waiting string // what the step waits for, or ""
	Ticks   uint64 // since it began
}

// Operator describes the running operator of a range. ok is false if it has none.
func (p *Planner) Operator(r *Range) (info OperatorInfo, ok bool) {
	i, ok := p.find(r.ID())
	if !ok {
		return info, false
	}
	o := p.ops[i]
	_, waiting := o.request(r, p.view)
	return OperatorInfo{Kind: o.kind, Reason: o.reason, Step: o.steps[o.current].String(), Waiting: waiting,
		Ticks: p.tick - o.beganTick}, true
}

// Cancel ends the operator of a range, if it has one. Balancing leaves the range alone for holdTicks. A repair begins
// again after RetryTicks, and also removes what the operator leaves behind.
func (p *Planner) Cancel(id proto.RangeID) {
	if i, ok := p.find(id); ok {
		p.event(p.ops[i], "cancelled: an administrator asked for it")
		p.ops = slices.Delete(p.ops, i, i+1)
		delete(p.notes, id)
		p.backoff[id] = p.tick + p.cfg.RetryTicks
		p.hold(id)
	}
}

// Move begins to move the range's voter from one store to another for an administrator, or says why it cannot. It does
// nothing if that move is running or done. Balancing and respread leave the range alone for holdTicks.
func (p *Planner) Move(r *Range, from, to proto.StoreID) error {
	v, source, target := p.view, r.replicaOn(from), p.view.load(to)
	i, running := p.find(r.ID())
	switch {
	case target == nil || v.load(from) == nil:
		return fmt.Errorf("the cluster does not have both store %d and store %d", from, to)
	case running && p.ops[i].requested == [2]proto.StoreID{from, to}:
		return nil
	case source == nil && r.replicaOn(to) != nil:
		return nil
	case source == nil || source.GetRole() != internalpb.ReplicaRole_VOTER:
		return fmt.Errorf("store %d has no voter of the range", from)
	case running:
		return fmt.Errorf("the range is busy with %s (%s): wait, or cancel that", p.ops[i].kind, p.ops[i].reason)
	case r.replicaOn(to) != nil:
		return fmt.Errorf("store %d already has a replica of the range", to)
	case !v.mayHold(r, target):
		return fmt.Errorf("%s", v.misplacedText(r, target))
	case !target.available():
		return fmt.Errorf("store %d is down or drained, and takes no replicas", to)
	case !v.hasSpace(target):
		return fmt.Errorf("store %d is low on space", to)
	case r.joint():
		return fmt.Errorf("the range is changing its voters: try again")
	case p.blockedReason(r) != "":
		return fmt.Errorf("%s", p.blockedReason(r))
	case from == r.Leader && !slices.ContainsFunc(r.Desc.GetReplicas(), func(rep *internalpb.Replica) bool {
		return rep != source && inNewHalf(rep) && v.stateOf(rep) == Live && !v.loadOf(rep).Draining
	}):
		return fmt.Errorf("store %d leads the range, and no other voter can take over", from)
	}
	o := moveOperator(r, MoveReplica, fmt.Sprintf("an administrator moves it from store %d to store %d", from, to), from, to)
	o.requested = [2]proto.StoreID{from, to}
	delete(p.backoff, r.ID())
	p.hold(r.ID())
	p.pinned[r.ID()] = p.tick + holdTicks
	p.begin(o, r)
	return nil
}

// Shortages says what the stores lack for a policy. Stores that are only unreachable count as present.
func (p *Policy) Shortages(stores []Store) (missing []string) {
	admitted, leading := 0, 0
	for i := range stores {
		if s := &stores[i]; s.State != Lost && p.Admits(s) {
			if admitted++; p.Leaders.Match(s.Labels) {
				leading++
			}
		}
	}
	if admitted < p.Replicas {
		missing = append(missing, fmt.Sprintf("needs %d nodes%s, and the cluster has %d",
			p.Replicas, p.nodesText(stores), admitted))
	}
	if len(p.Leaders) > 0 && leading == 0 {
		missing = append(missing, fmt.Sprintf("prefers leaders with %s, which no node%s has", p.Leaders, p.nodesText(stores)))
	}
	return missing
}

// nodesText is storesText, and also mentions the pools if they matter.
func (p *Policy) nodesText(stores []Store) string {
	if p.Require[PoolLabel] == "" && slices.ContainsFunc(stores, func(s Store) bool { return s.Pool != "" }) {
		return p.storesText() + " outside the pools"
	}
	return p.storesText()
}

// Stranded says why some replicas of a store could not move to other stores now. It returns "" if all could. The
// replicas that ranges still lack count too, if the store could take them.
func (p *Planner) Stranded(c *Cluster, store proto.StoreID) string {
	type room struct {
		places  map[proto.StoreID]bool // the other stores that the policy admits; true if one takes new replicas
		targets int
		spare   int64 // bytes; negative once the replicas do not fit
	}
	rooms := map[*class]*room{}
	var staying Store // the store as it would be without a decommission
	if i := slices.IndexFunc(c.Stores, func(s Store) bool { return s.ID == store && s.State != Lost }); i >= 0 {
		staying = c.Stores[i]
		staying.Leaving = false
	}
	for _, r := range c.Ranges {
		class := p.view.summary(r).class
		if r.replicaOn(store) == nil && (staying.ID != store || !class.Admits(&staying)) {
			continue
		}
		in := rooms[class]
		if in == nil {
			in = &room{places: map[proto.StoreID]bool{}}
			rooms[class] = in
			for _, s := range c.Stores {
				if s.ID == store || s.State == Lost || !class.Admits(&s) {
					continue
				}
				if in.places[s.ID] = s.available() && p.view.hasSpace(&load{Store: s}); in.places[s.ID] {
					in.targets++
					in.spare += p.spareBytes(&s)
				}
			}
		}
		places, held := in.targets, 0
		for _, id := range r.storesExcept(store) {
			if takes, admitted := in.places[id]; admitted {
				if held++; !takes {
					places++
				}
			}
		}
		if held >= class.Replicas {
			continue // it has all its replicas elsewhere
		}
		if places < class.Replicas {
			return fmt.Sprintf("range %d needs %d other nodes%s that are live, not drained and not low on space, "+
				"and the cluster has %d", r.ID(), class.Replicas, class.nodesText(c.Stores), places)
		}
		if in.spare -= int64(r.Bytes); in.spare < 0 {
			return fmt.Sprintf("the other nodes%s have too little free space", class.nodesText(c.Stores))
		}
	}
	return ""
}

// spareBytes returns how much a store can take before it is low on space. A disk of unknown size takes a petabyte.
func (p *Planner) spareBytes(s *Store) int64 {
	if s.CapacityBytes == 0 {
		return 1 << 50
	}
	return int64(s.AvailableBytes) - int64(s.CapacityBytes/100)*int64(p.cfg.LowSpacePercent)
}
