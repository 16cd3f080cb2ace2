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

func (s *source) nodesPart(ctx context.Context, q query) []widget {
	var h health
	var top *vipkvpb.TopRangesResponse
	var topErr error
	var f figures
	wait.All(wait.Real{}, func() { h = s.health(ctx) }, func() { top, topErr = s.topRanges(ctx) },
		func() { f = newFigures(s.figures(ctx, q.window, 0)) })
	loads := map[uint64]cell{}
	for _, n := range top.GetNodes() {
		loads[n.NodeId] = gauge(n.Load, n.Capacity, amount)
	}
	groups := []nodeGroup{}
	t := newTable("Node", "State", ">Uptime", "Clients", "Labels", ">Leaders", ">Replicas", ">Stored", ">Clock", "Binary")
	for _, n := range h.status.GetNodes() {
		card := nodeCard{Name: fmt.Sprint("Node ", n.Id), Link: nodeCell(n.Id).Link, Address: n.ClientAddress, State: h.nodeState(n)}
		var leaders, replicas, used, clock cell
		if h.counted() {
			replicas, card.Facts = number(float64(n.Replicas), whole), counted(int(n.Replicas), "replica")
		}
		if h.reports(n) {
			leaders, card.Facts = number(float64(n.Leaders), whole), counted(int(n.Leaders), "leader")+" · "+card.Facts
			card.Load, card.Disk = loads[n.Id], diskCell(n)
			used = number(float64(n.UsedBytes), size)
			clock = clockCell(n)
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
		t.add(nodeCell(n.Id), card.State, h.uptime(n, f), keyCell(n.ClientAddress), prose(labels(n.Locality)), leaders, replicas,
			used, clock, prose(n.Version))
	}
	slices.SortFunc(groups, func(a, b nodeGroup) int { return cmp.Or(cmp.Compare(a.Pool, b.Pool), cmp.Compare(a.Zone, b.Zone)) })
	const none = "No node has answered yet."
	return []widget{
		{Title: "Pools and zones", Error: failure(cmp.Or(h.err, topErr)), Empty: none, Groups: groups},
		{Title: "All nodes", Error: failure(h.err), Empty: none, Table: t},
	}
}

// reports reports whether the status has a node's present figures.
func (h health) reports(n *vipkvpb.Node) bool {
	return h.counted() && !h.silent(n) && n.State == vipkvpb.NodeState_NODE_STATE_LIVE
}

// uptime shows for how long a node has been running, or silent.
func (h health) uptime(n *vipkvpb.Node, f figures) cell {
	if since, down := h.downSince[n.Id]; down {
		return cell{Text: "silent for " + age(h.checkedMs-since), Tone: bad, Value: new(float64(since - h.checkedMs))}
	}
	if f.err != nil {
		return cell{}
	}
	return number(1000*f.series("uptime", n.Id).latest(), func(ms float64) string { return age(int64(ms)) })
}

// diskCell tells the store's own bytes from the others on its disk.
func diskCell(n *vipkvpb.Node) cell {
	c := number(float64(n.UsedBytes), size)
	if total := float64(n.DiskBytes); total > 0 {
		own, others := float64(n.UsedBytes), max(total-float64(n.DiskFreeBytes)-float64(n.UsedBytes), 0)
		c.Sub = fmt.Sprintf("%s of other files, %s free", size(others), size(float64(n.DiskFreeBytes)))
		c.Phases = []phase{{"own", "the store: " + c.Text, max(own/total, 0.01)}, {"other", "other files: " + size(others), others / total}}
	}
	return c
}

func clockCell(n *vipkvpb.Node) cell {
	return number(float64(n.ClockOffsetMs), func(ms float64) string { return fmt.Sprintf("%+.0f ms", ms) })
}

func labels(all map[string]string) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(all)) {
		pairs = append(pairs, key+"="+all[key])
	}
	return strings.Join(pairs, ", ")
}

func poolName(pool string) string { return cmp.Or(pool, "shared") }

func zoneOf(n *vipkvpb.Node) string {
	return cmp.Or(strings.Trim(n.Locality["region"]+" / "+n.Locality["zone"], " /"), "no zone")
}

// silentBadge has the word that all pages use for a node that does not answer.
func silentBadge(n *vipkvpb.Node) cell {
	if n.State == vipkvpb.NodeState_NODE_STATE_LOST {
		return badge("lost", bad)
	}
	return badge("unreachable", bad)
}

// silentCounts returns a text such as "1 lost, 2 unreachable".
func (h health) silentCounts() string {
	counts := map[string]int{}
	for _, n := range h.status.GetNodes() {
		if h.silent(n) {
			counts[silentBadge(n).Text]++
		}
	}
	var parts []string
	for _, word := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprint(counts[word], " ", word))
	}
	return strings.Join(parts, ", ")
}

func (h health) nodeState(n *vipkvpb.Node) cell {
	switch {
	case h.err != nil && h.downSince[n.Id] == 0:
		return badge("unknown", "")
	case h.silent(n):
		return silentBadge(n)
	case n.State != vipkvpb.NodeState_NODE_STATE_LIVE:
		return badge(proto.Word(n.State), warn)
	case n.Decommissioning:
		return badge("decommissioned", warn)
	case n.Drained:
		return badge("drained", warn)
	case slices.ContainsFunc(h.problems, func(p *vipkvpb.Problem) bool { return p.NodeId == n.Id }):
		return badge("has a problem", warn)
	case staysOverloaded(n):
		return badge("overloaded", warn)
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
