package live

import (
	"fmt"
	"slices"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// quorumLoss checks whether every range keeps its quorum if the nodes in failing go down, in addition to the nodes that
// are down already. If so, it returns "". Otherwise it describes the first range that does not. A range without a known
// leader counts as having no quorum.
func (v *view) quorumLoss(failing map[uint64]bool) string {
	for _, r := range v.ranges {
		if reason := v.rangeQuorumLoss(r, failing); reason != "" {
			return fmt.Sprintf("range %d: %s", r.Id, reason)
		}
	}
	return ""
}

// rangeQuorumLoss returns why range r would have no quorum if the given nodes failed, or "". In a joint configuration
// the old and the new voters each need a majority.
func (v *view) rangeQuorumLoss(r *vipkvpb.RangeInfo, failing map[uint64]bool) string {
	if r.LeaderStore == 0 {
		return "its leader is unknown"
	}
	const (
		voter    = vipkvpb.ReplicaRole_REPLICA_ROLE_VOTER
		incoming = vipkvpb.ReplicaRole_REPLICA_ROLE_INCOMING
		outgoing = vipkvpb.ReplicaRole_REPLICA_ROLE_OUTGOING
	)
	for _, role := range []vipkvpb.ReplicaRole{outgoing, incoming} { // old voters, then new voters
		voters, left := 0, 0
		for _, p := range r.Replicas {
			if p.Role != voter && p.Role != role {
				continue
			}
			voters++
			remains := func(n Node) bool { return n.Store == p.StoreId && n.live && !failing[n.ID] }
			if slices.ContainsFunc(v.nodes, remains) && (p.Live || p.StoreId == r.LeaderStore) {
				left++
			}
		}
		if 2*left <= voters {
			return fmt.Sprintf("%d of its %d voters would be left", left, voters)
		}
	}
	return ""
}

// minoritySize returns how many nodes a fault with the target nemesis.Minority hits. That is the number of failures
// that every range tolerates, but at least 1.
func (v *view) minoritySize() int {
	fewest := 0
	for _, r := range v.ranges {
		n := 0
		for _, p := range r.Replicas {
			if p.Role == vipkvpb.ReplicaRole_REPLICA_ROLE_VOTER {
				n++
			}
		}
		if fewest == 0 || n < fewest {
			fewest = n
		}
	}
	return max((fewest-1)/2, 1)
}
