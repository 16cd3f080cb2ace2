package console

import (
	"context"
	"fmt"
	"math"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// briefRows is the length of the tables on the first page.
const briefRows = 6

func (s *source) verdictPart(ctx context.Context, _ query) []widget {
	var h health
	var backups *vipkvpb.ListBackupsResponse
	wait.All(wait.Real{}, func() { h = s.health(ctx) },
		func() { backups, _ = s.backups(ctx) }) // the page of the backups shows the error
	return []widget{{Title: "Health", Verdict: new(h.verdict()),
		Problems: append(s.problemViews(h), backupWarnings(backups.GetJobs())...)}}
}

func (s *source) tilesPart(ctx context.Context, q query) []widget {
	var h health
	var f figures
	wait.All(wait.Real{}, func() { h = s.health(ctx) }, func() { f = newFigures(s.figures(ctx, q.window, 0)) })
	blank := func(label, page string) tile {
		return tile{Label: label, Value: unknown, Sub: "not known now", Link: "#/" + page}
	}
	nodes, ranges, tenants := blank("Nodes", "nodes"), blank("Ranges", "ranges"), blank("Tenants", "tenants")
	stored, calls, latency := blank("Stored", "nodes"), blank("Calls a second", "latency"), blank("Latency, p99", "latency")
	online := blank("Users online", "nodes")
	st := h.status
	if silent := h.silentNodes(); h.err == nil {
		nodes.Value, nodes.Sub, nodes.Tone = fmt.Sprintf("%d / %d", len(st.Nodes)-len(silent), len(st.Nodes)), "all are live", good
		if len(silent) > 0 {
			nodes.Sub, nodes.Tone = fmt.Sprint(len(silent), " unreachable"), bad
		}
	}
	if h.counted() {
		ranges.Value, ranges.Sub, ranges.Tone = whole(float64(st.Ranges)), "fully replicated", good
		if st.WithoutLeader > 0 {
			ranges.Sub, ranges.Tone = whole(float64(st.WithoutLeader))+" without a leader", bad
		} else if st.UnderReplicated > 0 {
			ranges.Sub, ranges.Tone = whole(float64(st.UnderReplicated))+" under-replicated", warn
		}
		if tenants.Value, tenants.Sub = whole(float64(st.Tenants)), "none is near a quota"; len(h.otherWarnings()) > 0 {
			tenants.Sub, tenants.Tone = "some are near a quota", warn
		}
		var used, free uint64
		for _, n := range st.Nodes {
			used, free = used+n.UsedBytes, free+n.DiskFreeBytes
		}
		stored.Value, stored.Sub = size(float64(used)), size(float64(free))+" free"
	}
	if f.err == nil && h.err == nil {
		failing := f.series("errors", 0).latest()
		if calls.Value, calls.Sub = amount(f.series("calls", 0).latest()), "no errors"; failing > 0 {
			calls.Sub, calls.Tone = amount(failing)+" fail", bad
		}
		if users := f.series("online_users", 0).latest(); !math.IsNaN(users) {
			online.Value, online.Sub = whole(users), "follow their inboxes"
		}
		all := f.total("all")
		latency.Value, latency.Sub = millis(points(all.GetP99Ms()).latest()), "median "+millis(points(all.GetP50Ms()).latest())
		if latency.Value == unknown {
			latency.Sub = "no calls now"
		}
	}
	return []widget{{Title: "Figures", Tiles: []tile{nodes, ranges, tenants, stored, calls, latency, online}}}
}

func (s *source) trafficPart(ctx context.Context, q query) []widget {
	f := newFigures(s.figures(ctx, q.window, 0))
	reads, writes := f.total("reads"), f.total("writes")
	return []widget{
		f.chart("Calls", "per second", "1/s", 4, append([]line{{Name: "reads", Values: reads.GetPerSecond()},
			{Name: "writes", Values: writes.GetPerSecond()}}, f.failures()...)...),
		f.chart("Latency", "99th percentile", "ms", 4,
			line{Name: "reads", Values: reads.GetP99Ms()}, line{Name: "writes", Values: writes.GetP99Ms()}),
		f.byNode("CPU", "cores in use", "cores", "cpu"),
	}
}

func (s *source) recentEventsPart(ctx context.Context, _ query) []widget {
	events, err := s.events(ctx, briefRows)
	t := eventTable(events)
	t.Brief = true
	return []widget{{Title: "Recent events", Width: 8, Error: failure(err), Empty: "Nothing has happened yet.", Table: t}}
}

func (s *source) busyTenantsPart(ctx context.Context, _ query) []widget {
	top, err := s.topTenants(ctx)
	t := &table{Columns: []string{"Tenant", ">Units/s"}, Brief: true}
	for _, u := range top[:min(len(top), briefRows)] {
		t.add(tenantCell(u.TenantId, u.Tenant), bar(u.UnitsPerSecond, top[0].UnitsPerSecond, amount))
	}
	return []widget{{Title: "Busiest tenants", Width: 4, Error: failure(err), Empty: "No tenant is calling now.", Table: t}}
}
