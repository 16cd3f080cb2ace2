package load

import (
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Each disk has a reserve of 400, so a large load leaves 500. A free space of 0 stands for a node that is down.
func TestRoomForReplicas(t *testing.T) {
	for _, c := range []struct {
		free     []uint64
		replicas uint32
		most     uint64
	}{
		{[]uint64{1500}, 0, 1000},
		{[]uint64{460}, 0, 30},
		{[]uint64{1500, 1500}, 0, 2000},
		{[]uint64{1500, 9500, 9500}, 0, 1000},
		{[]uint64{1500, 1500, 1500, 1500, 1500, 1500}, 0, 2000},
		{[]uint64{1500, 1500, 1500, 1500, 1500}, 5, 1000},
		{[]uint64{300, 1500, 1500}, 0, 1000},
		{[]uint64{300, 300, 1500}, 0, 0},
		{[]uint64{0, 1500, 1500}, 0, 1000},
	} {
		nodes := []*vipkvpb.Node{{Locality: map[string]string{"pool": "other"}}}
		for _, free := range c.free {
			n := &vipkvpb.Node{DiskFreeBytes: free, DiskReserveBytes: 400}
			if free > 0 {
				n.State = vipkvpb.NodeState_NODE_STATE_LIVE
			}
			nodes = append(nodes, n)
		}
		if policy := (&vipkvpb.PlacementPolicy{Replicas: c.replicas}); !fits(nodes, policy, c.most) || fits(nodes, policy, c.most+1) {
			t.Errorf("%+v: the limit is another", c)
		}
	}
	if old := []*vipkvpb.Node{{State: vipkvpb.NodeState_NODE_STATE_LIVE}}; !fits(old, nil, 1<<40) || !fits(nil, nil, 1<<40) {
		t.Error("a load is refused although the space is unknown")
	}
}
