package schedule

import (
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// On two stores every range lacks voters for good. The ranges that already had their learner used up each tick's limit,
// so the ranges after them never got one.
func TestUnrepairableRangesDoNotStarveOthers(t *testing.T) {
	cfg := DefaultConfig()
	c := &Cluster{Stores: []Store{{ID: 1, State: Live}, {ID: 2, State: Live}}}
	for i := range cfg.ChecksPerTick + 1 {
		desc := &internalpb.Descriptor{RangeId: uint64(i + 1), Replicas: []*internalpb.Replica{
			{StoreId: 1, ReplicaId: 1, Role: internalpb.ReplicaRole_VOTER},
			{StoreId: 2, ReplicaId: 2, Role: internalpb.ReplicaRole_LEARNER},
		}}
		c.Ranges = append(c.Ranges, &Range{Desc: desc, Reported: true, Leader: 1})
	}
	last := c.Ranges[len(c.Ranges)-1]
	last.Desc.Replicas = last.Desc.Replicas[:1]
	p := New(cfg)
	for range 10 {
		p.Tick(c)
	}
	if p.Step(last).GetChange().GetAddLearnerStore() != 2 {
		t.Errorf("the last range gets no learner: %s", p.Note(last.ID()))
	}
}

// A cluster of three stores has lost one. No range can be repaired, and all stay unhealthy.
func BenchmarkTickWithUnrepairableRanges(b *testing.B) {
	c := &Cluster{Stores: []Store{{ID: 1, State: Live}, {ID: 2, State: Live}, {ID: 3, State: Lost}}}
	for id := range uint64(20_000) {
		desc := &internalpb.Descriptor{RangeId: id + 1}
		for store := range uint64(3) {
			desc.Replicas = append(desc.Replicas,
				&internalpb.Replica{StoreId: store + 1, ReplicaId: store + 1, Role: internalpb.ReplicaRole_VOTER})
		}
		c.Ranges = append(c.Ranges, &Range{Desc: desc, Reported: true, Leader: proto.StoreID(1 + id%2)})
	}
	p := New(DefaultConfig())
	for b.Loop() {
		p.Tick(c)
	}
}

// The merge ends only when its replica on the lost store is gone, and until then the range cannot split.
func TestMergingRangeLosesItsLearnerBeforeItSplits(t *testing.T) {
	r := &Range{Reported: true, Leader: 1, Merging: true, Desc: &internalpb.Descriptor{RangeId: 2, Start: keys.TenantPrefix(9)}}
	c := &Cluster{Ranges: []*Range{r}, Policies: []*Policy{{Tenant: 9, Replicas: 3}}}
	for id := uint64(1); id <= 4; id++ {
		c.Stores = append(c.Stores, Store{ID: proto.StoreID(id), State: Live})
		r.Desc.Replicas = append(r.Desc.Replicas, &internalpb.Replica{StoreId: id, ReplicaId: id, Role: internalpb.ReplicaRole_VOTER})
	}
	c.Stores[3].State, r.Desc.Replicas[3].Role = Lost, internalpb.ReplicaRole_LEARNER
	for merging, want := range map[bool]Kind{true: RemoveReplica, false: SplitRange} {
		r.Merging = merging
		if events := New(DefaultConfig()).Tick(c); len(events) != 1 || events[0].Kind != want {
			t.Errorf("merging %v: %v, want %s", merging, events, want)
		}
	}
}
