package schedule

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// gathering is a cluster of three stores whose transfers succeed at once.
type gathering struct {
	Cluster
	planner   *Planner
	busyFrom  float64
	reads     map[proto.RangeID]float64
	transfers int
}

// newGathering has a range for each digit of the layout, which names its leader. The words are tenants.
func newGathering(layout string) *gathering {
	g := &gathering{planner: New(DefaultConfig()), busyFrom: 1000, reads: map[proto.RangeID]float64{}}
	g.Stores = []Store{{ID: 1, State: Live}, {ID: 2, State: Live}, {ID: 3, State: Live}}
	for tenant, leaders := range strings.Fields(layout) {
		for i, leader := range leaders {
			r := &Range{Reported: true, Leader: proto.StoreID(leader - '0'), Applied: 1, Desc: &internalpb.Descriptor{
				RangeId: uint64(len(g.Ranges) + 2), Start: keys.TenantPrefix(proto.TenantID(tenant + 10))}}
			if i > 0 {
				r.Desc.Start = append(r.Desc.Start, byte(i))
			}
			for id := uint64(1); id <= 3; id++ {
				r.Desc.Replicas = append(r.Desc.Replicas, &internalpb.Replica{StoreId: id, ReplicaId: id, Role: internalpb.ReplicaRole_VOTER})
				r.Progress = append(r.Progress, &internalpb.ReplicaProgress{ReplicaId: id, Match: 1, RecentlyActive: true})
			}
			if n := len(g.Ranges); n > 0 {
				g.Ranges[n-1].Desc.End = r.Desc.Start
			}
			g.Ranges = append(g.Ranges, r)
		}
	}
	g.Consecutive = g.Ranges
	return g
}

// run returns the layout after some ticks.
func (g *gathering) run(ticks int) string {
	for range ticks {
		for _, s := range g.Stores {
			report := &internalpb.LoadReport{Capacity: 10_000, BusyFrom: g.busyFrom}
			for _, r := range g.Ranges {
				if load := g.reads[r.ID()]; load > 0 && r.Leader == s.ID {
					report.Ranges = append(report.Ranges, &vipkvpb.RangeLoad{RangeId: uint64(r.ID()), ReadLoad: load})
				}
			}
			g.planner.ReportLoad(s.ID, report, 5, g.rangeByID)
		}
		g.planner.Tick(&g.Cluster)
		for _, o := range g.planner.ops {
			g.rangeByID(o.rangeID).Leader = o.steps[0].store
			g.transfers++
		}
	}
	var layout []byte
	for i, r := range g.Ranges {
		if i > 0 && keys.TenantOf(r.Desc.Start) != keys.TenantOf(g.Ranges[i-1].Desc.Start) {
			layout = append(layout, ' ')
		}
		layout = append(layout, '0'+byte(r.Leader))
	}
	return string(layout)
}

func TestGather(t *testing.T) {
	const gathered = "" // the first tenant has one leader, and each store has three
	const spread, large = "123 1 2 3 1 2 3", "123123123123123123 1 2 3 1 2 3"
	load := func(reads ...float64) func(*gathering) {
		return func(g *gathering) {
			for i, r := range g.Ranges {
				g.reads[r.ID()] = reads[min(i, len(reads)-1)]
			}
		}
	}
	// Each border lies inside a tenant, and the ranges after the first three have many tenants.
	cutEverywhere := func(g *gathering) {
		for i, r := range g.Ranges[1:] {
			if !insideTenant(r.Desc.Start) {
				r.Desc.Start = append(keys.TenantPrefix(proto.TenantID(100*(i+1))), 0)
				g.Ranges[i].Desc.End = r.Desc.Start
			}
		}
	}
	for _, c := range []struct {
		name, layout, want string
		prepare            func(*gathering)
	}{
		{"idle", spread, gathered, nil},
		{"less than a store's share of the load", spread, "111 2 2 3 1 2 3", load(600, 600, 600, 1000)},
		{"a store's whole share of the load", spread, spread, load(1000)},
		{"light load", spread, gathered, load(100, 100, 100, 0)},
		{"the tenant has all the load", spread, spread, load(900, 900, 900, 0)},
		{"split by size", spread, gathered, cutEverywhere},
		{"only tiny tenants", "1 2 3 1 2 3", "1 2 3 1 2 3", cutEverywhere},
		{"the only tenant", "123123", "123123", nil},
		{"a large tenant", large, large, nil},
		{"no balancing by load", spread, spread, func(g *gathering) { g.busyFrom = 0 }},
		{"the tenant may go on", spread, spread, func(g *gathering) { g.Consecutive = g.Ranges[1:3] }},
		{"moved by an administrator", spread, spread, func(g *gathering) {
			for _, r := range g.Ranges[:3] {
				g.planner.hold(r.ID())
			}
		}},
	} {
		g := newGathering(c.layout)
		if c.prepare != nil {
			c.prepare(g)
		}
		got := g.run(100)
		if c.want == gathered && strings.Count(got[:3], got[:1]) == 3 && strings.Count(got, "1") == 3 && strings.Count(got, "2") == 3 {
			continue
		}
		if got != c.want || c.want == c.layout && g.transfers > 0 {
			t.Errorf("%s: %s after %d transfers, want %s", c.name, got, g.transfers, c.want)
		}
	}
}

// Gathering and the other kinds of balancing must not undo each other's work for ever.
func TestGatheringEnds(t *testing.T) {
	for seed := range uint64(200) {
		rng, layout := rand.New(rand.NewPCG(seed, 0)), []byte("1")
		for range 10 + rng.IntN(60) {
			if rng.IntN(3) > 0 {
				layout = append(layout, ' ')
			}
			layout = append(layout, '1'+byte(rng.IntN(3)))
		}
		g, most := newGathering(string(layout)), []float64{0, 30, 1000}[seed%3]
		for _, r := range g.Ranges {
			g.reads[r.ID()] = most * rng.Float64() * rng.Float64()
		}
		before := g.run(100)
		g.transfers = 0
		if after := g.run(50); g.transfers > 0 {
			t.Errorf("seed %d: %d late transfers turn %s into %s", seed, g.transfers, before, after)
		}
	}
}

func TestBurstsKeepATenantSpread(t *testing.T) {
	g := newGathering("111 2 2 3 3 2 3")
	burst := func(load float64) string {
		for _, r := range g.Ranges[:3] {
			g.reads[r.ID()] = load
		}
		return g.run(100)
	}
	spread := burst(900)
	if burst(0)[:3] != spread[:3] || spread[:3] == "111" {
		t.Errorf("%s during the burst, and %s after it", spread, g.run(0))
	}
	if later := g.run(holdTicks + 100); later[0] != later[1] || later[1] != later[2] {
		t.Errorf("%s long after the burst", later)
	}
}
