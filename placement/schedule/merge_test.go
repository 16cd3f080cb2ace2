package schedule

import (
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

func TestSmallClustersMerge(t *testing.T) {
	for _, tc := range []struct {
		stores   string // v has a voter, l a learner, and - neither; in upper case or as ?, it is unreachable
		replicas int
		gateOpen bool
		want     bool
	}{
		{"v", 3, false, true}, {"vl", 3, true, true}, {"vvv", 5, false, true}, {"vvv-", 5, false, true},
		{"vl", 3, false, false}, {"vL", 3, true, false}, {"v?", 3, true, false}, {"vl?", 3, true, false},
		{"v--", 3, true, false}, {"vvV", 3, true, false}, {"vvv-?", 5, true, false},
	} {
		c := &Cluster{Policies: []*Policy{{Tenant: 9, Replicas: tc.replicas}}, LearnersMerge: tc.gateOpen}
		var replicas []*internalpb.Replica
		for i, kind := range tc.stores {
			if c.Stores = append(c.Stores, Store{ID: proto.StoreID(i + 1), State: Live}); kind == 'V' || kind == 'L' || kind == '?' {
				c.Stores[i].State = Unreachable
			}
			if kind != '-' && kind != '?' {
				replicas = append(replicas, &internalpb.Replica{StoreId: uint64(i + 1), ReplicaId: uint64(i + 1)})
			}
			if kind == 'l' || kind == 'L' {
				replicas[i].Role = internalpb.ReplicaRole_LEARNER
			}
		}
		for i := range byte(2) {
			c.Ranges = append(c.Ranges, &Range{Reported: true, Leader: 1, Desc: &internalpb.Descriptor{RangeId: uint64(2 + i),
				Start: keys.Plain(9, []byte{'a' + i}), End: keys.Plain(9, []byte{'b' + i}), Replicas: replicas}})
		}
		c.Neighbours = []Neighbours{{Left: c.Ranges[0], Right: c.Ranges[1]}}
		events := New(DefaultConfig()).Tick(c)
		if slices.ContainsFunc(events, func(e Event) bool { return e.Kind == MergeRange }) != tc.want {
			t.Errorf("%+v: %v", tc, events)
		}
	}
}

func TestFailingMergeIsRetriedEverMoreRarely(t *testing.T) {
	c, p := &Cluster{Stores: []Store{{ID: 1, State: Live}}}, New(DefaultConfig())
	for i := range byte(2) {
		c.Ranges = append(c.Ranges, &Range{Reported: true, Leader: 1, Desc: &internalpb.Descriptor{RangeId: uint64(2 + i),
			Start: keys.Plain(9, []byte{'a' + i}), End: keys.Plain(9, []byte{'b' + i}), Replicas: []*internalpb.Replica{{StoreId: 1, ReplicaId: 1}}}})
	}
	attempts := func(coldTicks, ticks uint64) (count int) {
		c.Neighbours = []Neighbours{{Left: c.Ranges[0], Right: c.Ranges[1], ColdTicks: coldTicks}}
		for range ticks {
			p.ReportLoad(1, &internalpb.LoadReport{Capacity: 1}, 1, c.rangeByID)
			for _, e := range p.Tick(c) {
				if e.Kind == MergeRange && strings.HasPrefix(e.Text, "begun") {
					count++
				}
			}
		}
		return count
	}
	pauseMax := mergePauseMax * p.cfg.RetryTicks
	if first, later := attempts(1, pauseMax), attempts(1, 2*pauseMax); first < 5 || first > 10 || later != 2 {
		t.Errorf("%d attempts and then %d, want 5 to 10 and then 2", first, later)
	}
	if attempts(0, 1) != 1 {
		t.Error("an administrator's merge has to wait")
	}
}
