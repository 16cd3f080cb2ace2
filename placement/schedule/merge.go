package schedule

import (
	"fmt"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// The kinds of operators for merges.
const (
	LineUp     Kind = "line-up"     // moves a replica to a store of the neighbour with which its range will merge
	MergeRange Kind = "merge-range" // merges a range with its right-hand neighbour
)

// mergesMax bounds the operators for merges that run at the same time.
const mergesMax = 16

// mergePauseMax bounds the pause between two automatic attempts at one border, in multiples of Config.RetryTicks.
const mergePauseMax = 512

// mergeRetry spaces the attempts to remove one border. A merge may fail for days, and each attempt takes one of mergesMax
// places and may freeze a range. So the pause doubles with each.
type mergeRetry struct{ pause, next uint64 }

// Neighbours are two adjacent ranges that may merge, as far as their sizes, borders and tenants are concerned.
type Neighbours struct {
	Left, Right *Range
	ColdTicks   uint64 // how long both must have been cold; 0 if an administrator has asked for the merge
}

// merge takes the next step towards the merge of each of c.Neighbours. It first moves the replicas of one range to the
// stores of the other, one at a time. A range takes part in one merge at a time, and earlier pairs go first.
func (p *Planner) merge(c *Cluster) {
	taken, running := p.watchMerges(c)
	pauseMax := mergePauseMax * p.cfg.RetryTicks
	maps.DeleteFunc(p.mergeRetries, func(_ proto.RangeID, r mergeRetry) bool { return r.next+pauseMax < p.tick })
	for _, n := range c.Neighbours {
		left, right := n.Left.ID(), n.Right.ID()
		if _, ok := p.PolicyOf(n.Left.Desc.GetStart(), n.Right.Desc.GetEnd()); !ok {
			continue
		}
		cold := n.ColdTicks == 0 || min(p.ColdTicks(n.Left), p.ColdTicks(n.Right)) >= n.ColdTicks
		if !cold || taken[left] || taken[right] || n.ColdTicks > 0 && (chains(n.Left, n.Right) || p.tick < p.mergeRetries[right].next) {
			continue
		}
		why := "too many other merges are in progress"
		if running < mergesMax || n.ColdTicks == 0 {
			why = p.whyNotReady(n, c.LearnersMerge)
		}
		if why == "" {
			why = p.beginMerge(n)
		}
		if why == "" {
			running++
		} else if n.ColdTicks == 0 && p.notes[left] == "" {
			p.notes[left] = why
		}
		if p.busy(left) || p.busy(right) {
			taken[left], taken[right] = true, true
		}
	}
}

// watchMerges cancels the merges that cannot succeed any more. It returns the ranges of the others, and the number of
// all operators for merges.
func (p *Planner) watchMerges(c *Cluster) (taken map[proto.RangeID]bool, running int) {
	taken = map[proto.RangeID]bool{}
	p.ops = slices.DeleteFunc(p.ops, func(o *operator) bool {
		if o.kind == LineUp || o.kind == MergeRange {
			running++
		}
		if o.kind != MergeRange {
			return false
		}
		want := o.steps[0].right
		right := c.rangeByID(proto.RangeID(want.RangeId))
		if right != nil && right.Desc != want && !right.Merging {
			p.event(o, fmt.Sprintf("cancelled: range %d has changed, or the attempt was aborted", want.RangeId))
			p.backoff[o.rangeID] = p.tick + p.cfg.RetryTicks
			return true
		}
		taken[o.rangeID], taken[proto.RangeID(want.RangeId)] = true, true
		return false
	})
	return taken, running
}

// whyNotReady returns why no operator for the merge of two ranges may begin now, or "".
func (p *Planner) whyNotReady(n Neighbours, learners bool) string {
	for _, r := range []*Range{n.Left, n.Right} {
		switch {
		case r.Merging:
			return fmt.Sprintf("range %d takes part in a merge that has not ended", r.ID())
		case !p.view.healthy(r) && !p.view.fillsSmallCluster(r, learners):
			return fmt.Sprintf("range %d must first have all its replicas in place, on live stores", r.ID())
		case !p.movable(r):
			return fmt.Sprintf("range %d is being changed", r.ID())
		case p.view.anyLags(r):
			return fmt.Sprintf("a replica of range %d is catching up", r.ID())
		}
	}
	return ""
}

// fillsSmallCluster reports whether a range lacks replicas only because its policy admits too few stores: it has all that grow
// can give it, on live stores. On two stores one of them is a learner, which counts only if learners is true.
func (v *view) fillsSmallCluster(r *Range, learners bool) bool {
	stores := 0
	for i := range v.loads {
		if l := &v.loads[i]; l.State != Lost && v.mayHold(r, l) {
			stores++
		}
	}
	voters, replicas := 0, r.Desc.GetReplicas()
	for _, rep := range replicas {
		if l := v.loadOf(rep); !v.mayHold(r, l) || l.State != Live {
			return false
		} else if rep.GetRole() == internalpb.ReplicaRole_VOTER {
			voters++
		}
	}
	switch {
	case stores >= v.wanted(r) || v.summary(r).straddles:
		return false
	case stores == 2:
		return learners && len(replicas) == 2
	}
	return voters == len(replicas) && voters >= stores-1+stores%2 // the number of voters is odd
}

// beginMerge begins the merge, or a move that prepares it, and returns "". Otherwise it returns the reason.
func (p *Planner) beginMerge(n Neighbours) (why string) {
	left, right := n.Left, n.Right
	reason := fmt.Sprintf("ranges %d and %d are small and cold", left.ID(), right.ID())
	if n.ColdTicks == 0 {
		reason = fmt.Sprintf("an administrator merges ranges %d and %d", left.ID(), right.ID())
	}
	if len(p.storesOnlyOf(left, right)) == 0 {
		p.hold(right.ID())
		delete(p.held, left.ID()) // the merged range may be balanced at once
		delete(p.apart, left.ID())
		delete(p.divisions, left.ID())
		pause := min(max(2*p.mergeRetries[right.ID()].pause, p.cfg.RetryTicks), mergePauseMax*p.cfg.RetryTicks)
		p.mergeRetries[right.ID()] = mergeRetry{pause, p.tick + pause}
		p.begin(newOperator(left, MergeRange, reason, step{action: merge, right: right.Desc}), left)
		return ""
	}
	if !p.lineUp(right, left, reason) && !p.lineUp(left, right, reason) {
		return fmt.Sprintf("ranges %d and %d are on different stores, and no replica can move now", left.ID(), right.ID())
	}
	p.hold(left.ID())
	p.hold(right.ID())
	return ""
}

// lineUp begins to move a replica of r to a store of the other range, and reports whether that is possible.
func (p *Planner) lineUp(r, other *Range, reason string) bool {
	for _, from := range p.storesOnlyOf(r, other) {
		for _, to := range p.storesOnlyOf(other, r) {
			if to.incoming < p.balanceMovesMax() && p.view.mayMove(r, from, to) {
				p.begin(moveOperator(r, LineUp, reason, from.ID, to.ID), r)
				return true
			}
		}
	}
	return false
}

// storesOnlyOf returns the stores that have a replica of the range r, but none of the other range.
func (p *Planner) storesOnlyOf(r, other *Range) (stores []*load) {
	for _, rep := range r.Desc.GetReplicas() {
		if l := p.view.loadOf(rep); other.replicaOn(l.ID) == nil {
			stores = append(stores, l)
		}
	}
	return stores
}

// mergeRequest is operator.request for a merge. An attempt that has begun needs no further request.
func mergeRequest(r *Range, right *internalpb.Descriptor) (req *internalpb.AdminRangeRequest, blocker string) {
	if r.Merging {
		return nil, "the replicas confirm the attempt"
	}
	return &internalpb.AdminRangeRequest{RangeId: uint64(r.ID()), Epoch: r.Desc.GetEpoch(),
		Step: &internalpb.AdminRangeRequest_Merge{Merge: &internalpb.MergeStep{Right: right}}}, ""
}
