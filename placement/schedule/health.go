package schedule

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Health counts ranges by problem.
type Health struct {
	// Ranges is the number of all ranges.
	Ranges uint32
	// WithoutLeader counts the ranges that have no known leader on a live store. Their keys can be neither read nor
	// written.
	WithoutLeader uint32
	// WithoutQuorum counts the ranges in WithoutLeader that have too few live voters to elect a leader.
	WithoutQuorum uint32
	// UnderReplicated counts the ranges with fewer live, up-to-date voters than they should have, given their policy
	// and the number of stores. A voter on an awaited store (see Store.Awaited) does not count as missing.
	UnderReplicated uint32
}

// Assess adds a range to the counts in h, and describes the range's problem. It returns "" when the range has a leader
// and all its voters are live and up to date. It uses the stores' states as of the last Tick.
func (p *Planner) Assess(r *Range, h *Health) (problem string) {
	v := p.view
	hasLeader, upToDateVoters := p.assess(r, h)
	if hasLeader && upToDateVoters >= v.wanted(r) {
		return ""
	}
	switch note := p.Explain(r); {
	case note != "":
		return note
	case !hasLeader:
		return p.blockedReason(r)
	}
	return fmt.Sprintf("%d of %d voters are live and up to date", upToDateVoters, v.wanted(r))
}

// assess adds a range to the counts in h.
func (p *Planner) assess(r *Range, h *Health) (hasLeader bool, upToDateVoters int) {
	v := p.view
	h.Ranges++
	hasLeader, upToDateVoters = v.hasLiveLeader(r), v.upToDateVoters(r)
	if !hasLeader {
		h.WithoutLeader++
		if !v.canElect(r) {
			h.WithoutQuorum++
		}
	}
	if upToDateVoters+len(v.awaitedVoters(r)) < v.wantedVoters(r) {
		h.UnderReplicated++
	}
	return hasLeader, upToDateVoters
}

// Health is the result of Assess for all of the ranges of the last Tick, of which there were so many.
func (p *Planner) Health(ranges int) (h Health) {
	for _, r := range slices.Concat(p.view.unhealthy, p.view.lagging) {
		p.assess(r, &h)
	}
	h.Ranges = uint32(ranges)
	return h
}

// Troubled returns the ranges that were unhealthy or had a lagging replica at the last Tick, sorted by id.
func (p *Planner) Troubled() []*Range {
	ranges := slices.Concat(p.view.unhealthy, p.view.lagging)
	slices.SortFunc(ranges, func(a, b *Range) int { return cmp.Compare(a.ID(), b.ID()) })
	return ranges
}

// Explain is Note for administrators. The planner treats an awaited store as unreachable, and its notes say so. But such
// a store is probably live, so while a voter's store is awaited, Explain says that instead, unless the range has no
// quorum in any case.
func (p *Planner) Explain(r *Range) string {
	if awaited := p.view.awaitedVoters(r); len(awaited) > 0 && p.view.canElect(r) {
		return "waits for the first heartbeat from " + storeList(awaited)
	}
	return p.Note(r.ID())
}

// awaitedVoters returns the awaited stores that have a voter of the range, sorted. In a joint configuration it looks at
// the old half.
func (v *view) awaitedVoters(r *Range) (stores []proto.StoreID) {
	for _, rep := range r.Desc.GetReplicas() {
		if l := v.loadOf(rep); l != nil && l.Awaited && inOldHalf(rep) {
			stores = append(stores, proto.StoreID(rep.GetStoreId()))
		}
	}
	slices.Sort(stores)
	return stores
}

// hasLiveLeader reports whether a leader on a live store has reported the range. Such a leader has a quorum: without
// one it would step down.
func (v *view) hasLiveLeader(r *Range) bool { return r.Reported && v.state(r.Leader) == Live }

// canElect reports whether the range may be able to elect a leader: a majority of its voters is on stores that are live
// or awaited (see Store.Awaited). In a joint configuration both halves need a majority.
func (v *view) canElect(r *Range) bool {
	for _, half := range []func(*internalpb.Replica) bool{inOldHalf, inNewHalf} {
		possiblyLive, all := 0, 0
		for _, rep := range r.Desc.GetReplicas() {
			if !half(rep) {
				continue
			}
			all++
			if l := v.loadOf(rep); l != nil && (l.State == Live || l.Awaited) {
				possiblyLive++
			}
		}
		if possiblyLive <= all/2 {
			return false
		}
	}
	return true
}

// upToDateVoters counts the live, up-to-date voters. In a joint configuration it counts the old half.
func (v *view) upToDateVoters(r *Range) (n int) {
	for _, rep := range r.Desc.GetReplicas() {
		if inOldHalf(rep) && v.liveAndNotLagging(r, rep) {
			n++
		}
	}
	return n
}

// wantedVoters returns how many voters a range should have. That is normally what its policy says. For the default
// policy in a cluster with fewer stores, it is the number of stores, rounded down to an odd number. Unreachable and lost
// stores are included in the number of stores.
func (v *view) wantedVoters(r *Range) int {
	if v.summary(r).class != v.rules.classes[0] {
		return v.wanted(r)
	}
	n := v.shared
	if n%2 == 0 {
		n--
	}
	return max(1, min(v.cfg.Replicas, n))
}

// liveAndNotLagging reports whether a replica is on a live store and is not known to be far behind the leader. Health
// calls such a replica up to date. Unlike caughtUp, it needs no progress report.
func (v *view) liveAndNotLagging(r *Range, rep *internalpb.Replica) bool {
	return v.stateOf(rep) == Live && !r.lags(rep.GetReplicaId(), v.cfg.LagEntriesMax)
}
