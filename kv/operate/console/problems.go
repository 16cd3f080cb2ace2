package console

import (
	"fmt"
	"regexp"
	"strconv"

	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/locality"
	"github.com/vipkv/vipkv/proto/problem"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The cluster gives its warnings, and the ranges of its problems, only as text.
var (
	quotaWarning = regexp.MustCompile(`^tenant (\S+) uses \d+ % of its (?:quota of (\d+) request|storage quota of (\w+))`)
	namedRange   = regexp.MustCompile(`(?:\brange |\(first: )(\d+)`)
	namedTenant  = regexp.MustCompile(`\btenant "?([a-z0-9][a-z0-9._-]*)`)
)

// problemViews returns the problems and then the warnings, with links to what they name.
func (s *source) problemViews(h health, tenants tenantList) (views []problemView) {
	for _, p := range h.problems {
		views = append(views, s.problemView(h, p))
	}
	if h.err == nil {
		views = append(views, h.overloadViews()...)
		for _, text := range locality.Warnings(h.status.GetSurvival()) {
			views = append(views, problemView{Tone: info, Text: text, Reason: "Too few of their working replicas are elsewhere.",
				Remedy:  "Start the nodes that are down, or add nodes in another zone or region. The replicas then spread by themselves.",
				Command: "vipkv operator list"})
		}
		for _, text := range h.otherWarnings() {
			views = append(views, warningView(text))
		}
	}
	for i := range views {
		v := &views[i]
		if m := namedRange.FindStringSubmatch(v.Text); m != nil {
			v.Links = append(v.Links, choice{Text: "range " + m[1], Link: link("range", "range", m[1])}, choice{Text: "all ranges", Link: link("ranges")})
		}
		if m := namedTenant.FindStringSubmatch(v.Text); m != nil && tenants.ids[m[1]] != 0 {
			v.Links = append(v.Links, tenants.cell(m[1]).choice())
		}
	}
	return views
}

func (s *source) problemView(h health, p *vipkvpb.Problem) problemView {
	v := problemView{Tone: warn, Text: p.Text, Age: age(p.AgeMs), Reason: p.Reason, Remedy: p.Remedy, Command: p.Command}
	if p.Outage {
		v.Tone = bad
	}
	if h.err != nil { // the console knows only what it has seen
		v.Age = "≥ " + v.Age
	}
	if p.NodeId != 0 {
		v.Links = []choice{nodeCell(p.NodeId).choice()}
	} else if kind := problem.Kind(p.Kind); kind == problem.NoDriver || kind == problem.NoAnswer {
		v.Links = []choice{{Text: "all nodes", Link: link("nodes")}}
	}
	if p.Command == problem.StartCommand && s.cfg.StartNode != nil {
		node := p.NodeId
		if silent := h.silentNodes(); node == 0 && len(silent) > 0 {
			node = silent[0]
		}
		v.Remedy, v.Command = s.cfg.StartNode(node)
	}
	return v
}

// warningView explains one of the status's warnings. For a quota, its command doubles the limit.
func warningView(text string) problemView {
	m := quotaWarning.FindStringSubmatch(text)
	if m == nil {
		return problemView{Tone: info, Text: text, Reason: "The cluster serves, but this needs attention.",
			Remedy: "The doctor says more.", Command: "vipkv doctor"}
	}
	v := problemView{Tone: info, Text: text, Reason: "At 100 % of a quota, the tenant's calls are refused.",
		Remedy: "Raise the quota, or have the tenant use less.", Command: "vipkv tenant quota set " + m[1]}
	if units, err := strconv.ParseUint(m[2], 10, 64); err == nil {
		v.Command += fmt.Sprint(" --units ", 2*units)
	} else if bytes, err := input.ParseSize(m[3]); err == nil {
		v.Command += " --storage " + input.FormatSize(2*bytes)
	}
	return v
}
