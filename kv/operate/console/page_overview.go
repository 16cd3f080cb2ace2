package console

import (
	"context"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto/problem"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// briefRows is the length of the tables on the first page.
const briefRows = 6

func (s *source) verdictPart(ctx context.Context, _ query) []widget {
	var h health
	var backups *vipkvpb.ListBackupsResponse
	var tenants tenantList // without it, names are no links
	wait.All(wait.Real{}, func() { h = s.health(ctx) }, func() { tenants, _ = s.tenants(ctx) },
		func() { backups, _ = s.backups(ctx) }) // the page of the backups shows the error
	return []widget{{Title: "Health", Verdict: new(h.verdict()),
		Problems: slices.Concat(s.problemViews(h, tenants), backupWarnings(backups.GetJobs()), uncoveredWarning(backups))}}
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
			nodes.Sub, nodes.Tone = h.silentCounts(), bad
		}
	} else if h.members > 0 {
		nodes.Value, nodes.Sub, nodes.Tone = fmt.Sprintf("%d / %d", h.members-len(h.downSince), h.members), "answer pings", bad
	}
	if h.counted() {
		ranges.Value, ranges.Sub, ranges.Tone = whole(float64(st.Ranges)), "fully replicated", good
		if st.WithoutQuorum > 0 {
			ranges.Sub, ranges.Tone = whole(float64(st.WithoutQuorum))+" without a quorum", bad
		} else if st.WithoutLeader > 0 {
			ranges.Sub, ranges.Tone = whole(float64(st.WithoutLeader))+" without a leader", bad
		} else if st.UnderReplicated > 0 {
			ranges.Sub, ranges.Tone = whole(float64(st.UnderReplicated))+" under-replicated", warn
		}
		if !slices.ContainsFunc(h.problems, func(p *vipkvpb.Problem) bool { return p.Kind == string(problem.Unreadable) }) {
			tenants.Value, tenants.Sub = whole(float64(st.Tenants)), "none is near a quota"
		}
		if slices.ContainsFunc(st.Warnings, quotaWarning.MatchString) {
			tenants.Sub, tenants.Tone = "some are near a quota", warn
		}
		var used, free uint64
		for _, n := range st.Nodes {
			if !h.silent(n) {
				used, free = used+n.UsedBytes, free+n.DiskFreeBytes
			}
		}
		if stored.Value, stored.Sub = size(float64(used)), size(float64(free))+" free"; len(h.silentNodes()) > 0 {
			stored.Sub = "on the live nodes"
		}
	}
	if f.err == nil && h.err == nil {
		fillTraffic(f, h.verdict().Tone == bad, &calls, &latency)
		if users := f.series("online_users", 0).latest(); known(users) {
			online.Value, online.Sub = whole(users), "follow their inboxes"
		}
	}
	return []widget{{Title: "Figures", Tiles: append([]tile{nodes, ranges, tenants, stored, calls, latency, online}, standbyTiles(st.GetStandby())...)}}
}

// fillTraffic fills the tiles about calls. A call counts only when it ends, so during an outage, few errors prove nothing.
func fillTraffic(f figures, outage bool, calls, latency *tile) {
	failing, waiting := f.series("errors", 0).latest(), f.series("in_progress", 0).latest()
	shed := f.series("shed", 0).latest()
	calls.Value = amount(f.series("calls", 0).latest())
	switch {
	case outage && waiting > 0:
		calls.Sub, calls.Tone = whole(waiting)+" waiting, "+amount(failing)+" fail", bad
	case failing > 0:
		calls.Sub, calls.Tone = amount(failing)+" fail", bad
	case outage:
		calls.Sub, calls.Tone = "calls wait or fail", bad
	case shed > 0:
		calls.Sub, calls.Tone = amount(shed)+" shed", warn
	case known(failing):
		calls.Sub = "no errors"
	}
	p99, p50 := points(f.total("all").GetP99Ms()), points(f.total("all").GetP50Ms())
	if outage { // an earlier step would be from before it
		p99, p50 = p99[max(len(p99)-1, 0):], p50[max(len(p50)-1, 0):]
	}
	switch latency.Value = millis(p99.latest()); {
	case latency.Value != unknown:
		latency.Sub = "median " + millis(p50.latest())
	case outage || waiting > 0:
		latency.Sub = "no call has ended"
	case known(failing):
		latency.Sub = "no calls now"
	}
}

func (s *source) trafficPart(ctx context.Context, q query) []widget {
	f := newFigures(s.figures(ctx, q.window, 0))
	reads, writes := f.total("reads"), f.total("writes")
	return []widget{
		f.chart("Calls", "per second", "1/s", 4, append([]line{{Name: "reads", Values: reads.GetPerSecond()},
			{Name: "writes", Values: writes.GetPerSecond()}, {Name: "shed", Values: f.series("shed", 0), Colour: "line6"}}, f.failures()...)...),
		f.chart("Latency", "99th percentile", "ms", 4,
			line{Name: "reads", Values: reads.GetP99Ms()}, line{Name: "writes", Values: writes.GetP99Ms()}),
		f.byNode("Calls in progress", "", "count", "in_progress"),
	}
}

func (s *source) recentEventsPart(ctx context.Context, _ query) []widget {
	return []widget{s.eventsWidget(ctx, "Recent events", 8, briefRows, notable)}
}

func (s *source) busyTenantsPart(ctx context.Context, _ query) []widget {
	top, err := s.topTenants(ctx)
	t := &table{Columns: []string{"Tenant", ">Units/s"}, Brief: true}
	for _, u := range top[:min(len(top), briefRows)] {
		t.add(tenantCell(u.TenantId, u.Tenant), bar(u.UnitsPerSecond, top[0].UnitsPerSecond, amount))
	}
	return []widget{{Title: "Busiest tenants", Width: 4, Error: failure(err), Empty: "No tenant is calling now.", Table: t}}
}
