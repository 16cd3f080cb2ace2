package schedule

import (
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// splitAtBorder returns the operator that separates a tenant with a policy from its neighbours, or nil.
func (p *Planner) splitAtBorder(r *Range) *operator {
	_, border := p.view.rules.lookup(r.Desc.GetStart(), r.Desc.GetEnd())
	if border == nil {
		return nil
	}
	tenant := keys.TenantOf(border)
	return newOperator(r, SplitRange, fmt.Sprintf("tenants %d and %d are placed separately", tenant-1, tenant),
		step{action: split, key: border})
}

// misplacedText says why a range must leave a store that its policy excludes.
func (v *view) misplacedText(r *Range, l *load) string {
	switch c := v.summary(r).class; {
	case l.Leaving:
		return fmt.Sprintf("store %d is being decommissioned", l.ID)
	case !c.Require.Match(l.Labels):
		return fmt.Sprintf("its tenant requires %s, which store %d lacks", c.Require, l.ID)
	}
	return fmt.Sprintf("store %d is reserved for pool %s", l.ID, l.Pool)
}

// relocate returns the operator that replaces one voter on a store that the range's policy excludes. If there is such a
// voter and it cannot be replaced now, note says why. The voter then stays (I8).
func (p *Planner) relocate(r *Range, groups *replicaGroups) (o *operator, note string) {
	v := p.view
	var from *load
	var others []proto.StoreID // the voters that stay
	for _, rep := range groups.voters {
		switch l := v.loadOf(rep); {
		case v.mayHold(r, l):
			others = append(others, l.ID)
		case from == nil || from.ID == r.Leader || l.State != Live: // the leader goes last
			from = l
		}
	}
	if from == nil {
		return nil, ""
	}
	reason := v.misplacedText(r, from)
	if from.ID == r.Leader && v.successor(r, nil) == nil {
		return nil, reason + ", but no other voter can lead"
	}
	if len(groups.learners) > 0 {
		return moveOperator(r, RelocateReplica, reason, from.ID, proto.StoreID(groups.learners[0].GetStoreId())), ""
	}
	to, why := v.pickTarget(r, admitted, nil, others, p.relocationsMax())
	if to == nil {
		if why == "" {
			why = "no other store can take the replica"
		}
		return nil, reason + ", but " + why
	}
	return moveOperator(r, RelocateReplica, reason, from.ID, to.ID), ""
}

// relocationsMax is how many replicas a store may be receiving before it gets no more for a policy. That leaves room for
// the repair of an endangered range.
func (p *Planner) relocationsMax() int { return max(1, p.cfg.AddsPerStoreMax-1) }

// preferLeader returns the operator that brings the leader to a store that the range's policy prefers, or nil. If no
// such store has a voter, it first moves one there.
func (p *Planner) preferLeader(r *Range) (o *operator, note string) {
	v, c := p.view, p.view.summary(r).class
	if c.preferred == 0 || v.fit(r, v.load(r.Leader)) == preferred {
		return nil, ""
	}
	reason := "its tenant prefers leaders with " + c.Leaders.String()
	if r.ID() == proto.SystemRange {
		reason = "its policy prefers leaders with " + c.Leaders.String()
	}
	if to := v.successor(r, nil); to != nil && v.fit(r, v.loadOf(to)) == preferred {
		return newOperator(r, TransferLeader, reason, step{action: transfer, store: v.loadOf(to).ID}), ""
	}
	if slices.ContainsFunc(r.Desc.GetReplicas(), func(rep *internalpb.Replica) bool {
		return v.fit(r, v.loadOf(rep)) == preferred
	}) {
		return nil, reason + ", but no such voter can lead now"
	}
	to, why := v.pickTarget(r, preferred, nil, r.storesExcept(0), p.relocationsMax())
	if to == nil {
		return nil, reason + ", but " + why
	}
	var from proto.StoreID // the voter that shares the most failure domains, and not the leader if there is a choice
	most := -1
	for _, id := range r.storesExcept(0) {
		n := v.sharedLevels(v.load(id), v.loadsOf(append(r.storesExcept(id), to.ID)))
		if n > most || n == most && from == r.Leader {
			from, most = id, n
		}
	}
	return moveOperator(r, RelocateReplica, reason, from, to.ID), ""
}

// moveOperator returns the operator that replaces the voter on one store by a voter on another. It uses a learner that
// the other store already has.
func moveOperator(r *Range, kind Kind, reason string, from, to proto.StoreID) *operator {
	steps := []step{
		{action: addLearner, store: to},
		{action: enterJoint, promote: []proto.StoreID{to}, remove: []uint64{r.replicaOn(from).GetReplicaId()}},
		{action: leaveJoint},
	}
	if r.replicaOn(to) != nil {
		steps = steps[1:]
	}
	return newOperator(r, kind, reason, steps...)
}

// mayMove reports whether balancing may move the range's replica from one store to another. The target must be able to
// take it, and must suit the range's policy and spread its replicas at least as well as the source.
func (v *view) mayMove(r *Range, from, to *load) bool {
	if !to.available() || !v.hasSpace(to) || v.crowds(from, to) || !v.mayHold(r, to) || r.replicaOn(to.ID) != nil {
		return false
	}
	var buffer [8]*load
	others, preferredStays := buffer[:0], false
	for _, rep := range r.Desc.GetReplicas() {
		if l := v.loadOf(rep); l != nil && l != from {
			others = append(others, l)
			preferredStays = preferredStays || v.fit(r, l) == preferred && l.available()
		}
	}
	if v.fit(r, to) < v.fit(r, from) && (from.ID == r.Leader || !preferredStays) {
		return false
	}
	return v.sharedLevels(to, others) <= v.sharedLevels(from, others) &&
		(r.Leader != from.ID || v.successor(r, nil) != nil)
}

// mayLead reports whether balancing may transfer the range's leadership to a replica.
func (v *view) mayLead(r *Range, rep *internalpb.Replica) bool {
	return v.canLead(r, rep) && v.fit(r, v.loadOf(rep)) >= max(admitted, v.fit(r, v.load(r.Leader)))
}
