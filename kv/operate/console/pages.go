package console

import (
	"context"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/vipkv/vipkv/proto/wait"
)

// page is the answer to a browser.
type page struct {
	Title     string   `json:"title"`
	Intro     string   `json:"intro"`
	Windows   []string `json:"windows,omitempty"` // the times that it can show
	Window    string   `json:"window,omitempty"`
	RefreshMs int64    `json:"refreshMs"`
	Widgets   []widget `json:"widgets"`

	Cluster string  `json:"cluster"`
	Version string  `json:"version"`
	Verdict verdict `json:"verdict"`
}

// query is what the address of a page chooses.
type query struct {
	window time.Duration
	tenant uint32
}

// part makes some widgets of a page. The parts of a page run at the same time.
type part func(s *source, ctx context.Context, q query) []widget

type layout struct {
	title, intro string
	windows      []string // the first is the default
	parts        []part
}

func layouts() map[string]layout {
	type s = *source
	figures := []string{"10m", "1h", "6h"}
	return map[string]layout{
		"overview": {"Overview", "The health and the traffic of the whole cluster.", figures,
			[]part{s.verdictPart, s.tilesPart, s.trafficPart, s.recentEventsPart, s.busyTenantsPart}},
		"nodes": {"Nodes", "By pool and zone, with their load and their resources.", figures,
			[]part{s.nodesPart, s.poolsPart, s.resourcesPart}},
		"tenants": {"Tenants", "What each tenant uses of its quota, and how long its calls take.", figures,
			[]part{s.tenantChartsPart, s.tenantsPart}},
		"keymap": {"Key heat map", "Where the load has been on the keys. A strong line is a hot prefix.",
			[]string{"15m", "2h", "24h"}, []part{s.keyMapPart}},
		"ranges": {"Top ranges", "The busiest ranges, and the changes that the placement driver is making.", nil,
			[]part{s.topRangesPart, s.operatorsPart}},
		"latency":  {"Latency", "How long calls take inside the cluster, and in which phase.", figures, []part{s.latencyPart}},
		"slow":     {"Slow operations", "The newest slow calls of all nodes.", nil, []part{s.slowPart}},
		"events":   {"Events", "What has moved in the cluster, when and why.", nil, []part{s.eventsPart}},
		"backups":  {"Backups", "To which moment each job can restore its tenants.", nil, []part{s.backupsPart}},
		"settings": {"Settings", "The cluster's settings, and their last changes.", nil, []part{s.settingsPart}},
	}
}

// page builds a page. It ignores parameters that it does not know.
func (s *source) page(ctx context.Context, name string, params url.Values) (p page, ok bool) {
	l, ok := layouts()[name]
	if !ok {
		return p, false
	}
	p = page{Title: l.title, Intro: l.intro, Windows: l.windows}
	var q query
	if len(l.windows) > 0 {
		p.Window = l.windows[max(0, slices.Index(l.windows, params.Get("window")))]
		q.window, _ = time.ParseDuration(p.Window) // one of the layout's
	}
	if id, err := strconv.ParseUint(params.Get("tenant"), 10, 32); err == nil {
		q.tenant = uint32(id)
	}
	widgets := make([][]widget, len(l.parts))
	calls := []func(){func() {
		h := s.health(ctx)
		p.Cluster, p.Version, p.Verdict = h.status.GetClusterId(), h.status.GetVersion(), h.verdict()
	}}
	for i, part := range l.parts {
		calls = append(calls, func() { widgets[i] = part(s, ctx, q) })
	}
	wait.All(wait.Real{}, calls...)
	p.Widgets, p.RefreshMs = slices.Concat(widgets...), pollInterval.Milliseconds()
	for _, w := range p.Widgets {
		if w.Table != nil {
			p.RefreshMs += int64(len(w.Table.Rows)) // a long table is costly for the browser
		}
	}
	return p, true
}
