package live

import (
	"errors"
	"math/rand/v2"
	"slices"

	"github.com/vipkv/vipkv/chaos/live/nemesis"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// choose returns the nodes that match target t now, or none for a range or the clients. tenant is the run's main
// tenant.
func (v *view) choose(t nemesis.Target, tenant proto.TenantID, r *rand.Rand) ([]Node, error) {
	if len(v.nodes) == 0 {
		return nil, errors.New("the cluster reports no nodes")
	}
	var match func(Node) bool
	switch t.Kind {
	case nemesis.One:
		return []Node{v.nodes[r.IntN(len(v.nodes))]}, nil
	case nemesis.Minority:
		some := slices.Clone(v.nodes)
		r.Shuffle(len(some), func(i, j int) { some[i], some[j] = some[j], some[i] })
		return some[:min(v.minoritySize(), len(some))], nil
	case nemesis.All:
		return v.nodes, nil
	case nemesis.Numbered:
		match = func(n Node) bool { return n.ID == t.Node }
	case nemesis.Placement:
		match = func(n Node) bool { return n.ID == v.status.PlacementLeaderNode }
	case nemesis.Leader:
		ranges := slices.DeleteFunc(v.rangesOf(tenant), func(r *vipkvpb.RangeInfo) bool {
			return t.Key != "" && !keys.Within(keys.Plain(tenant, []byte(t.Key)), r.Start, r.End)
		})
		store := uint64(ranges.TopLeader(0))
		match = func(n Node) bool { return n.Store == store && store != 0 }
	default: // a range, or the clients
		return nil, nil
	}
	if nodes := v.find(match); len(nodes) > 0 {
		return nodes, nil
	}
	return nil, errors.New("no node matches the target")
}

// rangesOf returns the ranges that hold keys of a tenant.
func (v *view) rangesOf(tenant proto.TenantID) observe.Ranges {
	return slices.DeleteFunc(slices.Clone(v.ranges), func(r *vipkvpb.RangeInfo) bool {
		_, _, ok := keys.Clip(tenant, r.Start, r.End)
		return !ok
	})
}
