package placement

import (
	"testing"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

func TestNodesNeeded(t *testing.T) {
	for _, c := range []struct {
		name          string
		load          float64 // of each of five nodes, which can carry 1000
		used          uint64  // of each, with 1000 for its files
		first         func(*schedule.StoreLoad)
		nodes, needed uint32
	}{
		{"idle", 1, 1, nil, 5, 3},
		{"load", 900, 1, nil, 5, 8},
		{"data", 1, 900, nil, 5, 7},
		{"a node's load is unknown", 1, 1, func(s *schedule.StoreLoad) { s.Capacity = 0 }, 5, 5},
		{"a node is leaving", 550, 1, func(s *schedule.StoreLoad) { s.Leaving = true }, 4, 5},
		{"a node is lost", 1, 600, func(s *schedule.StoreLoad) { s.State, s.Capacity = schedule.Lost, 0 }, 4, 4},
	} {
		a := &activation{}
		var stores []schedule.StoreLoad
		for id := range uint64(5) {
			a.members = append(a.members, &member{rec: &internalpb.NodeRecord{StoreId: id + 1},
				capacity: 2000, used: c.used, available: 1100 - c.used, reserve: 100})
			stores = append(stores, schedule.StoreLoad{
				Store: schedule.Store{ID: proto.StoreID(id + 1), State: schedule.Live}, Load: c.load, Capacity: 1000})
		}
		if c.first != nil {
			c.first(&stores[0])
		}
		if got := a.poolCapacity("", stores, 3); got.Nodes != c.nodes || got.NodesNeeded != c.needed {
			t.Errorf("%s: %v, want %d nodes and %d needed", c.name, got, c.nodes, c.needed)
		}
	}
	if got := new(activation).poolCapacity("vip", nil, 5); got.Nodes != 0 || got.NodesNeeded != 5 {
		t.Errorf("a pool without nodes: %v", got)
	}
}
