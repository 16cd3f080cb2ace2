package console

import (
	"context"
	"fmt"
	"slices"
	"strings"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

func (h health) node(id uint64) *vipkvpb.Node {
	for _, n := range h.status.GetNodes() {
		if n.Id == id {
			return n
		}
	}
	return nil
}

func (s *source) nodePart(ctx context.Context, q query) (widgets []widget) {
	var h health
	var f figures
	wait.All(wait.Real{}, func() { h = s.health(ctx) }, func() { f = newFigures(s.figures(ctx, q.window, 0)) })
	n := h.node(q.number("node"))
	if n == nil {
		return missing("State", h.err, "This node is no member of the cluster.")
	}
	var views []problemView
	for _, p := range h.problems {
		if p.NodeId == n.Id {
			v := s.problemView(h, p)
			v.Links = nil
			views = append(views, v)
		}
	}
	if len(views) > 0 {
		widgets = append(widgets, widget{Title: "Health", Problems: views,
			Verdict: &verdict{Tone: h.nodeState(n).Tone, Sentence: fmt.Sprintf("Node %d has %s.", n.Id, counted(len(views), "problem"))}})
	}
	var leaders, replicas, disk, clock, stop cell
	if h.counted() {
		replicas = number(float64(n.Replicas), whole)
	}
	if h.reports(n) {
		leaders, disk, clock, stop = number(float64(n.Leaders), whole), diskCell(n), clockCell(n), text("no range")
		if n.Needed > 0 {
			stop = cell{Text: counted(int(n.Needed), "range"), Tone: warn}
		}
		if n.Id == h.status.PlacementLeaderNode {
			leaders.Sub = "and the placement driver"
		}
	}
	return append(widgets, widget{Title: "State", Error: failure(h.err), Facts: []fact{
		{"State", h.nodeState(n)}, {"Uptime", h.uptime(n, f)}, {"Leaders", leaders}, {"Replicas", replicas},
		{"A stop would halt", stop}, {"Stored", disk}, {"Clients", keyCell(n.ClientAddress)}, {"Peers", keyCell(n.PeerAddress)},
		{"Metrics", keyCell(n.HttpAddress)}, {"Clock", clock}, {"Binary", prose(n.Version)}, {"Labels", prose(labels(n.Locality))},
	}})
}

func (s *source) nodeChartsPart(ctx context.Context, q query) []widget {
	f := newFigures(s.figures(ctx, q.window, 0)).ofNode(q.number("node"))
	one := func(title, note, unit, name string) widget {
		return f.chart(title, note, unit, 4, line{Name: strings.ReplaceAll(name, "_", " "), Values: f.series(name, 0)})
	}
	return []widget{
		f.chart("Calls", "per second", "1/s", 4, append([]line{{Name: "calls", Values: f.series("calls", 0)}}, f.failures()...)...),
		f.percentiles("Latency", "all", 4), one("Calls in progress", "", "count", "in_progress"),
		one("CPU", "cores in use", "cores", "cpu"), one("Memory", "", "bytes", "memory"), one("Goroutines", "", "count", "goroutines"),
		one("Free disk space", "", "bytes", "disk_free"), one("Compaction debt", "", "bytes", "compaction_debt"),
		one("Write stalls", "per second", "1/s", "write_stalls"),
	}
}

func (s *source) nodeEventsPart(ctx context.Context, q query) []widget {
	id := q.number("node")
	about := func(verb string) string { return fmt.Sprint("vipkv node ", verb, " ", id) }
	return []widget{
		s.eventsWidget(ctx, "Events", 8, 10, func(e *vipkvpb.ClusterEvent) bool { return e.NodeId == id && id != 0 }),
		commandsWidget(4, command{"Ask whether it can stop now", about("ok-to-stop")}, command{"Move its leaders away", about("drain")},
			command{"Use it again", about("undrain")}, command{"Move all its replicas away", about("decommission")},
			command{"Save a profile", about("profile") + " cpu"}),
	}
}

func (s *source) nodeRangesPart(ctx context.Context, q query) []widget {
	v := s.rangeView(ctx)
	store := v.node(q.number("node")).GetStoreId()
	return []widget{v.widget("Its ranges", "It has no replica.", func(r *vipkvpb.RangeInfo) bool {
		return slices.ContainsFunc(r.Replicas, func(rep *vipkvpb.ReplicaInfo) bool { return rep.StoreId == store })
	})}
}
