package console

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/wait"
)

// page is the answer to a browser.
type page struct {
	Name      string   `json:"name"`
	Menu      string   `json:"menu"` // the entry of the menu that it belongs to
	Title     string   `json:"title"`
	Intro     string   `json:"intro"`
	Windows   []string `json:"windows,omitempty"` // the times that it can show
	Window    string   `json:"window,omitempty"`
	RefreshMs int64    `json:"refreshMs"`
	Notices   []string `json:"notices,omitempty"` // the errors that several widgets share
	Widgets   []widget `json:"widgets"`

	Operator bool    `json:"operator"`         // the menu has the pages of the cluster
	Tenant   string  `json:"tenant,omitempty"` // the menu has the pages of this tenant's data
	Cluster  string  `json:"cluster"`
	Version  string  `json:"version"`
	Verdict  verdict `json:"verdict"`
}

// part makes some widgets of a page. The parts of a page run at the same time.
type part func(s *source, ctx context.Context, q query) []widget

type layout struct {
	title, intro string
	windows      []string // the first is the default
	parts        []part

	ofData  bool          // it needs a tenant's credential, and otherwise an operator's
	refresh time.Duration // default: pollInterval
	// A page about one object belongs to the menu's entry of its list, and has the object's name as its title.
	menu string
	name func(s *source, ctx context.Context, q query) string
}

func layouts() map[string]layout {
	type s = *source
	figures, days := []string{"10m", "1h", "6h"}, []string{"24h", "7d", "30d"}
	numbered := func(title, param string) func(s, context.Context, query) string {
		return func(_ s, _ context.Context, q query) string { return fmt.Sprint(title, " ", q.number(param)) }
	}
	named := func(param string) func(s, context.Context, query) string {
		return func(_ s, _ context.Context, q query) string { return printable([]byte(q.name(param))) }
	}
	return map[string]layout{
		"overview": {title: "Overview", intro: "The health and the traffic of the whole cluster.", windows: figures,
			parts: []part{s.verdictPart, s.tilesPart, s.trafficPart, s.recentEventsPart, s.busyTenantsPart}},
		"nodes": {title: "Nodes", intro: "By pool and zone, with their load and their resources.", windows: figures,
			parts: []part{s.nodesPart, s.poolsPart, s.resourcesPart}},
		"node": {menu: "nodes", name: numbered("Node", "node"), intro: "Its state, its resources and its ranges.", windows: figures,
			parts: []part{s.nodePart, s.nodeChartsPart, s.nodeEventsPart, s.nodeRangesPart}},
		"ranges": {title: "Ranges", intro: "Those with problems, the busiest, and the changes that the placement driver is making.",
			parts: []part{s.rangesPart, s.operatorsPart, s.allRangesPart}},
		"range": {menu: "ranges", name: numbered("Range", "range"), intro: "Its keys, its replicas and its load.", parts: []part{s.rangePart}},
		"tenants": {title: "Tenants", intro: "What each tenant uses of its quota, and how long its calls take.", windows: figures,
			parts: []part{s.tenantChartsPart, s.tenantsPart}},
		"tenant": {menu: "tenants", name: s.tenantName, intro: "Its quota, access, placement, keys and backup.", windows: figures,
			parts: []part{s.tenantPart}},
		"report": {menu: "tenants", name: s.reportTitle, intro: "Its availability, latency and refusals.", refresh: browseInterval,
			parts: []part{s.reportPart}},
		"keymap": {title: "Key heat map", intro: "Where the load has been on each tenant's keys. A strong line is a hot prefix.",
			windows: []string{"15m", "2h", "24h"}, parts: []part{s.keyMapPart}},
		"latency": {title: "Latency", intro: "How long calls take inside the cluster, and in which phase.", windows: figures,
			parts: []part{s.latencyPart}},
		"slow":     {title: "Slow operations", intro: "The newest slow calls of all nodes.", parts: []part{s.slowPart}},
		"events":   {title: "Events", intro: "What has happened in the cluster, when and why.", parts: []part{s.eventsPart}},
		"backups":  {title: "Backups", intro: "To which moments each tenant can be restored.", parts: []part{s.backupsPart}},
		"usage":    {title: "Usage", intro: "What the tenants have used, for bills.", windows: days, parts: []part{s.usagePart}},
		"audit":    {title: "Audit log", intro: "Who has changed the cluster, and who was refused.", windows: days, parts: []part{s.auditPart}},
		"settings": {title: "Settings", intro: "The cluster's settings, and their last changes.", parts: []part{s.settingsPart}},

		"keys": {ofData: true, title: "Keys", intro: "The tenant's keys, in their order.", refresh: browseInterval, parts: []part{s.keysPart}},
		"key": {ofData: true, menu: "keys", name: named("key"), intro: "A key with its value.", refresh: browseInterval,
			parts: []part{s.keyPart}},
		"streams": {ofData: true, title: "Streams", intro: "The tenant's streams. One with members is a conversation.",
			refresh: browseInterval, parts: []part{s.streamsPart}},
		"stream": {ofData: true, menu: "streams", name: named("stream"), intro: "New records appear as they arrive.", refresh: tailInterval,
			parts: []part{s.streamPart}},
		"record": {ofData: true, menu: "streams", name: numbered("Record", "seq"), intro: "A record with its whole body.",
			refresh: browseInterval, parts: []part{s.recordPart}},
		"inbox": {ofData: true, title: "Inbox", intro: "A user's conversations, as that user's devices get them. Looking marks nothing as read.",
			refresh: browseInterval, parts: []part{s.inboxPart}},
		"consumers": {ofData: true, title: "Consumers", intro: "How far each durable consumer is behind.", refresh: browseInterval,
			parts: []part{s.consumersPart}},
		"service": {ofData: true, title: "Report", intro: "The tenant's availability, latency and refusals.", refresh: browseInterval,
			parts: []part{s.ownReportPart}},
		"quota": {ofData: true, title: "Quota and usage", intro: "What the tenant may use, and what it has used.", windows: days,
			refresh: browseInterval, parts: []part{s.ownQuotaPart}},
	}
}

// page builds a page. The name "home" stands for the first page that the credential can see. It ignores parameters that it
// does not know.
func (s *source) page(ctx context.Context, name string, params url.Values) (p page, ok bool) {
	l, ok := layouts()[name]
	if !ok && name != "home" {
		return p, false
	}
	if !s.isOperator.Load() && !s.isTenant.Load() {
		s.health(ctx) // see identify
	}
	if p.Operator = !s.isTenant.Load(); name == "home" {
		if name = "overview"; !p.Operator {
			name = s.dataHome(ctx)
		}
		l = layouts()[name]
	}
	p.Name, p.Menu, p.Title, p.Intro, p.Windows = name, cmp.Or(l.menu, name), l.title, l.intro, l.windows
	ctx = s.withOneHealth(ctx)
	q := query{Values: params, page: name}
	if len(l.windows) > 0 {
		p.Window = l.windows[max(0, slices.Index(l.windows, params.Get("window")))]
		q.window, _ = input.ParseDuration(p.Window) // one of the layout's
	}
	calls := []func(){func() { p.Verdict, p.Cluster, p.Version = s.state(ctx) }, func() { p.Tenant = s.dataTenant(ctx) }}
	if l.ofData && s.data() == nil || !l.ofData && !p.Operator {
		l.parts, l.name, p.Title, p.Windows = []part{(*source).otherCredentialPart}, nil, "No access", nil
	}
	if l.name != nil {
		calls = append(calls, func() { p.Title = l.name(s, ctx, q) })
	}
	widgets := make([][]widget, len(l.parts))
	for i, part := range l.parts {
		calls = append(calls, func() { widgets[i] = part(s, ctx, q) })
	}
	wait.All(wait.Real{}, calls...)
	p.Widgets, p.RefreshMs = slices.Concat(widgets...), cmp.Or(l.refresh, pollInterval).Milliseconds()
	for i, w := range p.Widgets {
		if w.Table != nil {
			p.RefreshMs += int64(len(w.Table.Rows)) // a long table is costly for the browser
		}
		if l.ofData && w.Title == commandsTitle { // a shell's context may have another tenant with the same names
			p.Widgets[i].Note = fmt.Sprintf("Run them with a credential of %s.", p.Tenant)
		}
	}
	p.liftErrors()
	return p, true
}

// state returns what the frame of each page says about the cluster.
func (s *source) state(ctx context.Context) (v verdict, cluster, version string) {
	if !s.isTenant.Load() {
		h := s.health(ctx)
		return h.verdict(), h.status.GetClusterId(), h.status.GetVersion()
	}
	switch _, err := s.access(ctx); {
	case err == nil:
		return verdict{Tone: good, Word: "Connected", Sentence: "The cluster answers."}, "", ""
	case unanswered(err):
		return verdict{bad, "No answer", "The cluster does not answer.", 1}, "", ""
	case status.Code(err) == codes.ResourceExhausted:
		return verdict{warn, "Throttled", errorText(err), 1}, "", ""
	default:
		return verdict{bad, "No access", errorText(err), 1}, "", ""
	}
}

// otherCredentialPart stands in for a page that needs the other kind of credential.
func (s *source) otherCredentialPart(context.Context, query) []widget {
	c := command{"An operator's credential shows no values. Start a console with a tenant's credential.", "vipkv console --credential @FILE"}
	if s.isTenant.Load() {
		c.Text = "A tenant's credential shows only its own data. Start a console with the admin or a viewer's credential."
	}
	return []widget{{Title: "This page needs another credential", Commands: []command{c}}}
}

// liftErrors marks the widgets that are not up to date, and shows an error once if several widgets have it.
func (p *page) liftErrors() {
	counts := map[string]int{}
	for _, w := range p.Widgets {
		counts[w.Error]++
	}
	for i := range p.Widgets {
		w := &p.Widgets[i]
		if w.Stale = strings.HasPrefix(w.Error, stalePrefix); w.Error == "" || counts[w.Error] == 1 {
			continue
		}
		if !slices.Contains(p.Notices, w.Error) {
			p.Notices = append(p.Notices, w.Error)
		}
		w.Error = ""
	}
}

// missing stands in for the widgets about an object that could not be read, or does not exist.
func missing(title string, err error, text string) []widget {
	w := widget{Title: title, Empty: text, Facts: []fact{}}
	if status.Code(err) != codes.NotFound {
		w.Error = failure(err)
	}
	return []widget{w}
}
