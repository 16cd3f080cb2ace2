package console

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

func (s *source) nodesPart(ctx context.Context, _ query) []widget {
	var h health
	var top *vipkvpb.TopRangesResponse
	var topErr error
	wait.All(wait.Real{}, func() { h = s.health(ctx) }, func() { top, topErr = s.topRanges(ctx) })
	loads := map[uint64]cell{}
	for _, n := range top.GetNodes() {
		loads[n.NodeId] = gauge(n.Load, n.Capacity, amount)
	}
	groups := []nodeGroup{}
	t := newTable(">Node", "State", "Clients", "Labels", ">Leaders", ">Replicas", ">Stored", ">Clock", "Binary")
	for _, n := range h.status.GetNodes() {
		card := nodeCard{Name: fmt.Sprint("Node ", n.Id), Address: n.ClientAddress, State: h.nodeState(n)}
		var leaders, replicas, used, clock cell
		if h.counted() {
			leaders, replicas = number(float64(n.Leaders), whole), number(float64(n.Replicas), whole)
			card.Facts = counted(int(n.Leaders), "leader") + " · " + counted(int(n.Replicas), "replica")
		}
		if h.counted() && !h.silent(n) {
			card.Load, card.Disk = loads[n.Id], gauge(float64(n.DiskBytes-n.DiskFreeBytes), float64(n.DiskBytes), size)
			used = number(float64(n.UsedBytes), size)
			clock = number(float64(n.ClockOffsetMs), func(ms float64) string { return fmt.Sprintf("%+.0f ms", ms) })
		}
		if n.Id == h.status.PlacementLeaderNode {
			card.Name += " · driver"
		}
		pool, zone := poolName(n.Locality["pool"]), zoneOf(n)
		i := slices.IndexFunc(groups, func(g nodeGroup) bool { return g.Pool == pool && g.Zone == zone })
		if i < 0 {
			i, groups = len(groups), append(groups, nodeGroup{Pool: pool, Zone: zone})
		}
		groups[i].Nodes = append(groups[i].Nodes, card)
		var labels []string
		for _, key := range slices.Sorted(maps.Keys(n.Locality)) {
			labels = append(labels, key+"="+n.Locality[key])
		}
		t.add(idCell(n.Id), card.State, keyCell(n.ClientAddress), prose(strings.Join(labels, ", ")), leaders, replicas,
			used, clock, text(n.Version))
	}
	slices.SortFunc(groups, func(a, b nodeGroup) int { return cmp.Or(cmp.Compare(a.Pool, b.Pool), cmp.Compare(a.Zone, b.Zone)) })
	const none = "No node has answered yet."
	return []widget{
		{Title: "Pools and zones", Error: failure(cmp.Or(h.err, topErr)), Empty: none, Groups: groups},
		{Title: "All nodes", Error: failure(h.err), Empty: none, Table: t},
	}
}

func poolName(pool string) string { return cmp.Or(pool, "shared") }

func zoneOf(n *vipkvpb.Node) string {
	return cmp.Or(strings.Trim(n.Locality["region"]+" / "+n.Locality["zone"], " /"), "no zone")
}

func (h health) nodeState(n *vipkvpb.Node) cell {
	switch {
	case h.err != nil:
		return badge("unknown", "")
	case n.State == vipkvpb.NodeState_NODE_STATE_LOST:
		return badge("lost", bad)
	case h.silent(n):
		return badge("unreachable", bad)
	case n.State != vipkvpb.NodeState_NODE_STATE_LIVE:
		return badge(proto.Word(n.State), warn)
	case n.Decommissioning:
		return badge("decommissioned", warn)
	case n.Drained:
		return badge("drained", warn)
	case slices.ContainsFunc(h.problems, func(p *vipkvpb.Problem) bool { return p.NodeId == n.Id }):
		return badge("has a problem", warn)
	}
	return badge("live", good)
}

func (s *source) poolsPart(ctx context.Context, _ query) []widget {
	pools, err := s.pools(ctx)
	t := &table{Columns: []string{"Pool", "Size", ">Live nodes", ">Needed", ">Load", ">Data"}, Brief: true}
	for _, p := range pools {
		state, nodes := badge("enough nodes", good), float64(p.Nodes)
		if p.NodesNeeded > p.Nodes {
			state = badge("needs "+counted(int(p.NodesNeeded-p.Nodes), "more node"), warn)
		}
		t.add(text(poolName(p.Pool)), state, number(nodes, whole), number(float64(p.NodesNeeded), whole),
			gauge(p.Load, nodes*p.NodeCapacity, amount), gauge(float64(p.DataBytes), nodes*float64(p.NodeSpaceBytes), size))
	}
	return []widget{{Title: "Capacity", Note: "Load counts small puts a second.", Error: failure(err),
		Empty: "The pools are not known yet.", Table: t}}
}

func (s *source) resourcesPart(ctx context.Context, q query) []widget {
	f := newFigures(s.figures(ctx, q.window, 0))
	return []widget{
		f.byNode("Calls", "per second", "1/s", "calls"),
		f.byNode("CPU", "cores in use", "cores", "cpu"),
		f.byNode("Memory", "", "bytes", "memory"),
		f.byNode("Stored", "size of the files", "bytes", "store"),
		f.byNode("Sent to clients", "", "bytes/s", "sent"),
		f.byNode("Compactions", "", "bytes/s", "compacted"),
	}
}
