package placement

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	topDefault, topMax = 20, 1000 // how many ranges TopRanges returns
	// A pool has enough nodes if they use these shares of their capacity and of their space. The rest is for uneven
	// shares, bursts, compactions and the loss of a node.
	loadTarget, spaceTarget = 0.6, 0.7
	// capacityTicks is for how long the answers to heartbeats reuse the figures of the pools.
	capacityTicks = 5
)

// applyLoad passes a store's load to the planner, and returns the pools' figures for the store's metrics. It must follow
// applyReports, because the planner takes a range's load only from its leader.
func (a *activation) applyLoad(m *member, report *internalpb.LoadReport, cfg *Config) *vipkvpb.CapacityResponse {
	if report == nil {
		return nil
	}
	interval := uint64(max(1, report.IntervalMs/max(1, cfg.Tick.Milliseconds())))
	find := func(id proto.RangeID) *schedule.Range { return a.ranges.byID[id] }
	if a.planner.ReportLoad(m.store(), report, interval, find) {
		a.needsPlan = true
	}
	if a.pools == nil || a.ticks >= a.poolsTick+capacityTicks {
		a.pools, a.poolsTick = a.capacity(), a.ticks
	}
	return a.pools
}

// TopRanges returns the busiest ranges and the load of each live node. It fails with NotLeader if the driver is not
// active, and with InvalidArgument for a limit above 1000.
func (d *Driver) TopRanges(req *vipkvpb.TopRangesRequest) (*vipkvpb.TopRangesResponse, error) {
	if req.GetLimit() > topMax {
		return nil, rpcerr.Invalid("limit", fmt.Sprintf("is %d; the maximum is %d", req.GetLimit(), topMax))
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.mu.act
	if a == nil {
		return nil, notLeader()
	}
	resp := &vipkvpb.TopRangesResponse{Ranges: a.planner.TopRanges(int(cmp.Or(req.GetLimit(), topDefault)))}
	for _, s := range a.planner.StoreLoads() {
		if s.State == schedule.Live {
			resp.Nodes = append(resp.Nodes, &vipkvpb.NodeLoad{
				NodeId: uint64(a.member(s.ID).node()), Pool: s.Pool, Load: s.Load, Capacity: s.Capacity})
		}
	}
	return resp, nil
}

// Capacity returns how many nodes each pool has and needs. It fails with NotLeader if the driver is not active.
func (d *Driver) Capacity() (*vipkvpb.CapacityResponse, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.act == nil {
		return nil, notLeader()
	}
	return d.mu.act.capacity(), nil
}

// capacity describes the pools that have a node or that a policy asks for.
func (a *activation) capacity() *vipkvpb.CapacityResponse {
	replicas, stores := a.planner.ReplicasByPool(), map[string][]schedule.StoreLoad{}
	for pool := range replicas {
		stores[pool] = nil
	}
	for _, s := range a.planner.StoreLoads() {
		stores[s.Pool] = append(stores[s.Pool], s)
	}
	resp, committed := &vipkvpb.CapacityResponse{}, a.commitments(a.reservations(), 0)
	for _, pool := range slices.Sorted(maps.Keys(stores)) {
		c := a.poolCapacity(pool, stores[pool], replicas[pool])
		addCommitments(c, committed[pool])
		resp.Pools = append(resp.Pools, c)
	}
	return resp
}

// poolCapacity assumes that further nodes are like the pool's mean. The load and the data of a node that is leaving
// count, because the others will have to take them.
func (a *activation) poolCapacity(pool string, stores []schedule.StoreLoad, replicas int) *vipkvpb.PoolCapacity {
	c := &vipkvpb.PoolCapacity{Pool: pool, NodesForReplicas: uint32(replicas), Complete: true}
	var capacities, spaces []float64
	for _, s := range stores {
		if c.Load += s.Load; s.State == schedule.Lost {
			continue
		}
		m := a.member(s.ID)
		c.DataBytes += m.used
		c.Complete = c.Complete && s.Capacity > 0
		if s.State == schedule.Live && !s.Leaving {
			c.Nodes++
		}
		if s.Capacity > 0 {
			capacities = append(capacities, s.Capacity)
		}
		if m.capacity > 0 {
			spaces = append(spaces, float64(m.used+m.available-min(m.reserve, m.available)))
		}
	}
	c.NodeCapacity, c.NodeSpaceBytes = mean(capacities), uint64(mean(spaces))
	c.NodesForLoad = nodesFor(c.Load, loadTarget*c.NodeCapacity)
	c.NodesForData = nodesFor(float64(c.DataBytes), spaceTarget*float64(c.NodeSpaceBytes))
	c.NodesNeeded = max(c.NodesForLoad, c.NodesForData, c.NodesForReplicas)
	if !c.Complete {
		c.NodesNeeded = max(c.NodesNeeded, c.Nodes)
	}
	return c
}

// nodesFor returns how many nodes carry a total, or 0 if the share of one is unknown.
func nodesFor(total, each float64) uint32 {
	if each == 0 {
		return 0
	}
	return uint32(min(math.Ceil(total/each), math.MaxUint32))
}

// mean returns 0 for no values.
func mean(values []float64) (m float64) {
	for _, v := range values {
		m += v
	}
	return m / float64(max(1, len(values)))
}
