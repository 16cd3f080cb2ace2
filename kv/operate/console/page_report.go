package console

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/activity/report"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// reportInterval is how long a report lasts. Each of its days adds as much again, because it is that much dearer to read.
const reportInterval = 10 * time.Second

// reportCall reads a report.
type reportCall func(context.Context, *vipkvpb.ReportPeriod) (*vipkvpb.TenantReport, error)

func (s *source) reportTitle(ctx context.Context, q query) string {
	return "Report of " + s.tenantName(ctx, q)
}

func (s *source) reportPart(ctx context.Context, q query) []widget {
	list, err := s.tenants(ctx)
	name := list.names[q.tenant()]
	if name == "" {
		return missing("State", err, "There is no such tenant. It may have been deleted.")
	}
	return s.reportWidgets(ctx, q, "report of "+name, func(ctx context.Context, p *vipkvpb.ReportPeriod) (*vipkvpb.TenantReport, error) {
		return s.admin.TenantReport(ctx, name, p)
	})
}

func (s *source) ownReportPart(ctx context.Context, q query) []widget {
	return s.reportWidgets(ctx, q, "own report", s.data().Report)
}

// reportPeriod reads the parameter period, which may also be a duration up to now. Charts get finer steps than tables.
func reportPeriod(text string, now time.Time) (*vipkvpb.ReportPeriod, error) {
	const day = 24 * time.Hour
	p, err := report.ParsePeriod(text, now)
	if ago, notDuration := input.ParseDuration(text); notDuration == nil && ago > 0 {
		p = report.Between(now.Add(-ago), time.Time{})
	} else if err != nil {
		return nil, err
	}
	if p.FromMs >= now.Add(-7*day).UnixMilli() {
		p.StepMs = time.Hour.Milliseconds()
		if cmp.Or(p.ToMs, now.UnixMilli())-p.FromMs <= day.Milliseconds() {
			p.StepMs = (5 * time.Minute).Milliseconds()
		}
	}
	return p, nil
}

func periodWidget(q query, chosen string, now time.Time) widget {
	// The search appends its text to the link, so period must be the last parameter.
	base := "#/" + q.page + "?period="
	if q.tenant() != 0 {
		base = fmt.Sprintf("#/%s?tenant=%d&period=", q.page, q.tenant())
	}
	w := widget{Title: "Period", Facts: []fact{}, Search: &search{"2027-01-15 or 14:03 (UTC)", q.Get("period"), base}}
	for _, text := range []string{"3h", "24h", "7d", now.Format("2006-01"), now.AddDate(0, 0, -now.Day()).Format("2006-01")} {
		w.Tabs = append(w.Tabs, choice{text, base + text, text == chosen})
	}
	return w
}

func (s *source) reportWidgets(ctx context.Context, q query, key string, call reportCall) []widget {
	chosen, now := cmp.Or(q.Get("period"), "24h"), time.Now().UTC()
	head := periodWidget(q, chosen, now)
	period, err := reportPeriod(chosen, now)
	if err != nil {
		head.Empty = err.Error()
		return []widget{head}
	}
	r, err := fetch(ctx, &s.cache, key+" "+chosen, func(ctx context.Context, _ *vipkvpb.TenantReport) (*vipkvpb.TenantReport, time.Duration, error) {
		r, err := call(ctx, period)
		days := time.Duration(r.GetPeriod().GetToMs()-r.GetPeriod().GetFromMs()) * time.Millisecond / (24 * time.Hour)
		return r, (1 + min(days, 7)) * reportInterval, err
	})
	if err != nil {
		return []widget{dataWidget(head, err)}
	}
	if r.Incomplete {
		head.Error = "A node does not answer, so the last minute of its calls may be missing."
	}
	t := r.Total
	head.Facts = []fact{{"From", timeCell(r.Period.FromMs)}, {"To", timeCell(r.Period.ToMs)},
		{"Unavailable or without data", text(report.Duration(t.UnavailableMs + t.NoDataMs))}, {"Idle", text(report.Duration(t.IdleMs))}}
	export := fmt.Sprintf("vipkv tenant report %s --from %s --to %s --json", argument(r.Tenant),
		input.FormatTime(time.UnixMilli(r.Period.FromMs)), input.FormatTime(time.UnixMilli(r.Period.ToMs)))
	return slices.Concat([]widget{head, reportTiles(r)}, reportCharts(r), reportTables(r),
		[]widget{commandsWidget(0, command{"Export this report", export})})
}

// optional returns NaN for a figure that is absent.
func optional(v *float64) float64 {
	if v == nil {
		return math.NaN()
	}
	return *v
}

func reportTiles(r *vipkvpb.TenantReport) widget {
	t, calls := r.Total, r.Total.Calls
	availability := tile{Label: "Availability", Value: unknown, Sub: "no calls"}
	if t.Availability != nil {
		availability.Value, availability.Sub, availability.Tone = report.Percent(*t.Availability), counted(int(r.OutageCount), "outage"), good
	}
	if r.OutageCount > 0 {
		availability.Tone = warn
	}
	below := tile{Label: "Refused below reserve", Value: whole(float64(t.RefusedBelowReserved)), Sub: "nothing is reserved"}
	if r.ReservedUnitsPerSecond > 0 {
		below.Sub = whole(float64(r.ReservedUnitsPerSecond)) + " units a second"
	}
	if t.RefusedBelowReserved > 0 {
		below.Tone = bad
	}
	return widget{Title: "Totals", Tiles: []tile{availability,
		{Label: "p99 with retries", Value: millis(optional(calls.P99Ms)), Sub: "p50 " + millis(optional(calls.P50Ms))},
		{Label: "Served", Value: whole(float64(calls.Served)), Sub: counted(int(calls.Failed), "failed attempt")},
		{Label: "Refused", Value: whole(float64(calls.Refused)), Sub: "attempts"}, below}}
}

func reportCharts(r *vipkvpb.TenantReport) []widget {
	type step = *vipkvpb.ReportStep
	// A time axis needs some width, so a short period begins with steps that have no figures.
	lead := max(6-len(r.Steps), 0)
	series := func(name, colour string, of func(step) float64) line {
		l := line{Name: name, Colour: colour, Values: unknownPoints(lead)}
		for _, s := range r.Steps {
			l.Values = append(l.Values, of(s))
		}
		l.Values = append(l.Values, math.NaN()) // the axis must reach an outage in the last step
		return l
	}
	var gaps []gap
	for _, o := range r.Outages {
		gaps = append(gaps, gap{o.FromMs, o.ToMs, "outage"})
	}
	stepMs := r.Period.StepMs
	draw := func(title, unit, empty string, lines ...line) widget {
		return widget{Title: title, Note: "in steps of " + input.FormatDuration(time.Duration(stepMs)*time.Millisecond), Width: 6, Empty: empty,
			Chart: &chart{Unit: unit, StartMs: r.Steps[0].StartMs - int64(lead)*stepMs, StepMs: stepMs, Lines: lines, Gaps: gaps}}
	}
	var refusals []line
	for _, of := range r.Total.Refusals {
		refusals = append(refusals, series(of.Cause, "", func(s step) float64 {
			if i := slices.IndexFunc(s.Refusals, func(c *vipkvpb.ReportRefusals) bool { return c.Cause == of.Cause }); i >= 0 {
				return float64(s.Refusals[i].Count)
			}
			return 0
		}))
	}
	refusals = append(refusals, series("below the reserved rate", "bad", func(s step) float64 { return float64(s.RefusedBelowReserved) }))
	const idle = "No call was served in this period."
	return []widget{
		draw("Availability", "%", idle, series("available", "good", func(s step) float64 { return 100 * optional(s.Availability) })),
		draw("Latency with retries", "ms", idle, series("p50", "", func(s step) float64 { return optional(s.Calls.P50Ms) }),
			series("p99", "", func(s step) float64 { return optional(s.Calls.P99Ms) })),
		draw("Attempts", "count", idle, series("served", "", func(s step) float64 { return float64(s.Calls.Served) }),
			series("refused", "warn", func(s step) float64 { return float64(s.Calls.Refused) }),
			series("failed", "bad", func(s step) float64 { return float64(s.Calls.Failed) })),
		draw("Refusals over time", "count", idle, refusals...),
	}
}

func reportTables(r *vipkvpb.TenantReport) []widget {
	brief := func(columns ...string) *table { return &table{Columns: columns, Brief: true} }
	count := func(n uint64) cell { return number(float64(n), whole) }
	lasted := func(ms int64) cell { return cell{Text: report.Duration(ms), Value: new(float64(ms))} }
	outages := brief("From", "Until", ">Lasted", ">Without data")
	for _, o := range r.Outages {
		outages.add(timeCell(o.FromMs), timeCell(o.ToMs), lasted(o.ToMs-o.FromMs), lasted(o.NoDataMs))
	}
	operations := brief("Operation", ">Served", ">Failed", ">Refused", ">p50", ">p99")
	for _, op := range r.Operations {
		c := op.Calls
		operations.add(text(op.Name), count(c.Served), count(c.Failed), count(c.Refused), number(optional(c.P50Ms), millis), number(optional(c.P99Ms), millis))
	}
	refusals := brief("Cause", ">Attempts")
	for _, c := range r.Total.Refusals {
		refusals.add(text(c.Cause), bar(float64(c.Count), float64(r.Total.Calls.Refused), whole))
	}
	phases := brief("Phase", ">Share of their time")
	for _, p := range r.SlowPhases {
		if p.Share >= 0.01 {
			phases.add(text(p.Name), bar(p.Share, 1, percent))
		}
	}
	callers := func(title string, list []*vipkvpb.ReportCaller) widget {
		t := brief("Name", ">Attempts", ">Refused")
		for _, c := range list {
			name := keyCell(c.Pseudonym)
			if len(c.Name) > 0 {
				name.Text, name.Sub = printable(c.Name), c.Pseudonym
			}
			t.add(name, count(c.Attempts), count(c.Refused))
		}
		return widget{Title: title, Note: "Only the tenant sees their names.", Width: 6, Table: t,
			Empty: "None are known. They are listed for periods within the last week."}
	}
	note := ""
	if int(r.OutageCount) > len(r.Outages) {
		note = fmt.Sprintf("the %d longest of %d", len(r.Outages), r.OutageCount)
	}
	return []widget{{Title: "Outages", Note: note, Empty: "There was no outage.", Table: outages},
		{Title: "Operations", Empty: "There were no calls.", Table: operations},
		{Title: "Refusals by cause", Width: 6, Empty: "Nothing was refused.", Table: refusals},
		{Title: "Slow phases", Note: counted(int(r.SlowCalls), "call") + " took 200 ms or longer", Width: 6, Empty: "No call was slow.", Table: phases},
		callers("Busiest users", r.Users), callers("Busiest conversations", r.Conversations)}
}
