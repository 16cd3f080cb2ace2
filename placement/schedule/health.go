package schedule

import (
	"fmt"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Health counts ranges by problem.
type Health struct {
	// Ranges is the number of all ranges.
	Ranges uint32
	// WithoutLeader ranges have no leader that reported from a live store: their keys can be neither read nor written.
	WithoutLeader uint32
	// WithoutQuorum ranges, a part of WithoutLeader, have too few live voters to elect a leader.
	WithoutQuorum uint32
	// UnderReplicated ranges have fewer live, up-to-date voters than they should have, given Config.Replicas and the
	// number of stores.
	UnderReplicated uint32
}

// Assess counts a range in h and describes its problem. It returns "" when the range has a leader and Config.Replicas
// live, up-to-date voters. It uses the stores of the last Tick.
func (p *Planner) Assess(r *Range, h *Health) (problem string) {
	v := p.view
	h.Ranges++
	led, upToDateVoters := v.led(r), v.upToDateVoters(r)
	if !led {
		h.WithoutLeader++
		if !v.mayElect(r) {
			h.WithoutQuorum++
		}
	}
	if upToDateVoters < v.wanted() {
		h.UnderReplicated++
	}
	switch note := p.Note(r.ID()); {
	case led && upToDateVoters >= v.cfg.Replicas:
		return ""
	case note != "":
		return note
	case !led:
		return p.blockedReason(r)
	}
	return fmt.Sprintf("%d of %d voters are live and up to date", upToDateVoters, v.cfg.Replicas)
}

// led reports whether a leader on a live store has reported the range. Such a leader has a quorum: without one it
// would step down.
func (v *view) led(r *Range) bool { return r.Reported && v.state(r.Leader) == Live }

// mayElect reports whether enough voters to elect a leader are on stores that may be live. In a joint configuration
// both halves need enough.
func (v *view) mayElect(r *Range) bool {
	for _, half := range []func(*internalpb.Replica) bool{inOldHalf, inNewHalf} {
		may, all := 0, 0
		for _, rep := range r.Desc.GetReplicas() {
			if !half(rep) {
				continue
			}
			all++
			if l := v.loadOf(rep); l != nil && (l.State == Live || l.Awaited) {
				may++
			}
		}
		if may <= all/2 {
			return false
		}
	}
	return true
}

// upToDateVoters counts the live, up-to-date voters. In a joint configuration it counts the old half.
func (v *view) upToDateVoters(r *Range) (n int) {
	for _, rep := range r.Desc.GetReplicas() {
		if inOldHalf(rep) && v.upToDate(r, rep) {
			n++
		}
	}
	return n
}

// wanted returns how many voters a range should have: Config.Replicas or, if there are fewer stores, the number of
// stores rounded down to an odd number. Unreachable and lost stores count too.
func (v *view) wanted() int {
	n := len(v.loads)
	return max(1, min(v.cfg.Replicas, n-(n+1)%2))
}

// Needed returns, for each store, the number of ranges that would have no quorum if that store stopped.
func (p *Planner) Needed(ranges []*Range) map[proto.StoreID]uint32 {
	needed := map[proto.StoreID]uint32{}
	for _, r := range ranges {
		for _, rep := range r.Desc.GetReplicas() {
			if !p.view.survives(r, rep) {
				needed[proto.StoreID(rep.GetStoreId())]++
			}
		}
	}
	return needed
}

// survives reports whether the range's live, up-to-date voters are still a quorum without the given replica. In a joint
// configuration both halves need a quorum.
func (v *view) survives(r *Range, without *internalpb.Replica) bool {
	for _, half := range []func(*internalpb.Replica) bool{inOldHalf, inNewHalf} {
		if !half(without) {
			continue
		}
		left, all := 0, 0
		for _, rep := range r.Desc.GetReplicas() {
			if !half(rep) {
				continue
			}
			all++
			if rep != without && v.upToDate(r, rep) {
				left++
			}
		}
		if left <= all/2 {
			return false
		}
	}
	return true
}

// upToDate reports whether a replica is on a live store and not far behind the leader.
func (v *view) upToDate(r *Range, rep *internalpb.Replica) bool {
	return v.stateOf(rep) == Live && !r.lags(rep.GetReplicaId(), v.cfg.LagEntriesMax)
}
