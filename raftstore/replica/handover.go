package replica

import (
	"slices"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// tryNextSuccessor starts a leadership transfer to a voter that has the log up to minMatch, and reports whether it
// found one. It tries all such voters before it tries one of them again.
func (r *replica) tryNextSuccessor(minMatch uint64) bool {
	to, _ := r.handOver(minMatch, r.transferees)
	if to == 0 {
		r.transferees = nil
		to, _ = r.handOver(minMatch, nil)
	}
	return to != 0
}

// handOver starts a leadership transfer and returns the chosen voter. The candidates are the other voters that are not
// in exclude. A candidate is ready if it is recently active, is not receiving a range snapshot, and has the log up to
// index minMatch. handOver chooses the ready candidate with the longest log. If no candidate is ready, it returns 0,
// and retry reports whether there are any candidates.
func (r *replica) handOver(
	minMatch uint64, exclude []proto.ReplicaID,
) (to proto.ReplicaID, retry bool) {
	var best *internalpb.ReplicaProgress
	for _, p := range r.progress() {
		if p.ReplicaId == uint64(r.replicaID) || !r.mayLead(p.ReplicaId) ||
			slices.Contains(exclude, proto.ReplicaID(p.ReplicaId)) {
			continue
		}
		retry = true
		if p.Match < minMatch || !p.RecentlyActive || p.InSnapshot {
			continue
		}
		if best == nil || p.Match > best.Match {
			best = p
		}
	}
	if best == nil {
		return 0, retry
	}
	r.transferLeader(best.ReplicaId)
	return proto.ReplicaID(best.ReplicaId), false
}

// mayLead reports whether a replica is a voter and will still be a voter after the current membership change.
func (r *replica) mayLead(id uint64) bool {
	p := replicaByID(r.state.Desc, id)
	return p != nil && staysVoter(p)
}

func staysVoter(p *internalpb.Replica) bool {
	return p.Role == internalpb.ReplicaRole_VOTER || p.Role == internalpb.ReplicaRole_VOTER_INCOMING
}

// Voters returns the number of voters that the range will have after the current membership change, if any.
func Voters(d *internalpb.Descriptor) (n int) {
	for _, p := range d.GetReplicas() {
		if staysVoter(p) {
			n++
		}
	}
	return n
}

// HandOver starts to transfer the range's leadership to the best voter that is not in exclude, and returns that voter.
// If no voter is ready, it returns 0, and retry is true if one may be ready later. A later Status shows the outcome of
// the transfer.
func (c *Core) HandOver(
	id proto.RangeID, exclude []proto.ReplicaID,
) (to proto.ReplicaID, retry bool) {
	c.guard(func() {
		if r := c.replicas[id]; r != nil && r.leads() && r.initialised() {
			to, retry = r.handOver(0, exclude)
		}
	})
	return to, retry
}
