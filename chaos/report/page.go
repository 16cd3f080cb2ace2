package report

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"

	"github.com/vipkv/vipkv/chaos/history"
)

//go:embed page.html
var pageText string

//go:embed page.css
var styleText string

// Maximum lengths of the lists on the page. The other files of the report have the complete lists.
const (
	anomaliesMax  = 60
	anomalyOpsMax = 12 // operations shown for each anomaly
	faultsMax     = 300
	eventsMax     = 500
	groupsMax     = 25
	opCharsMax    = 600 // characters of an operation
)

// page is the data of the template.
type page struct {
	*Run
	Outcome   Outcome
	Headline  string
	Reasons   []string
	Took      string // duration of the run
	Figures   []Fact // the key numbers at the top of the page
	Lanes     []lane
	Bands     chart // the drawing of faults
	Charts    []chart
	Strip     strip // the drawing of availability
	Anomalies []anomaly
	// Each field whose name starts with More counts the items that the page omits from a list.
	MoreAnomalies int
	FaultRows     []history.Fault
	MoreFaults    int
	EventRows     []Event
	MoreEvents    int
	Groups        []groupStats
	MoreGroups    int
	Style         template.CSS
}

type anomaly struct {
	Checker, Name, Text string
	Ops                 []string
	MoreOps             int
	Open                bool // shown expanded when the page loads
}

// HTML writes the page.
func HTML(w io.Writer, r *Run) error {
	d := newDrawing(r, summarize(r))
	t, err := template.New("page").Funcs(template.FuncMap{
		"span": fmtNs, "clock": d.a.clock, "title": title, "share": share,
		"lasted": func(f history.Fault) string { return fmtNs(f.End - f.Start) },
	}).Parse(pageText)
	if err != nil {
		return err
	}
	return t.Execute(w, newPage(d))
}

func newPage(d *drawing) *page {
	r, s := d.r, d.s
	p := &page{Run: r, Style: template.CSS(styleText)}
	p.Outcome, p.Reasons = r.Conclude()
	p.Headline = headline(p.Outcome, r, s)
	if took := r.Ended.Sub(r.Began); took > 0 {
		p.Took = fmtNs(int64(took))
	}
	p.setFigures(s)
	if len(r.Faults) > 0 {
		p.Lanes = d.lanes
		p.Bands = newChart("Faults", len(d.lanes)*laneHeight, d.a, d.bands)
	}
	if len(r.Ops) > 0 {
		p.Charts = []chart{d.latency(), d.rate(), d.quantiles()}
		for _, plot := range r.Plots {
			p.Charts = append(p.Charts, d.plot(plot))
		}
		for i := range p.Charts {
			p.Charts[i].Marks = d.marks()
		}
		p.Strip = d.strip()
	}
	p.setAnomalies()
	p.FaultRows = firstOf(r.Faults, faultsMax, &p.MoreFaults)
	p.EventRows = firstOf(r.Events, eventsMax, &p.MoreEvents)
	p.Groups = firstOf(s.groups, groupsMax, &p.MoreGroups)
	return p
}

func headline(o Outcome, r *Run, s *summary) string {
	switch o {
	case Pass:
		faults := "without faults"
		if n := len(r.Faults); n > 0 {
			faults = fmt.Sprintf("during %s, of which %d had a visible effect",
				plural(n, "fault"), r.effectiveFaults())
		}
		return fmt.Sprintf("No guarantee was violated: %s passed on %s, %s.",
			plural(len(r.Verdicts), "checker"), plural(s.counts.All(), "operation"), faults)
	case Fail:
		return "A guarantee was violated, or a budget was exceeded."
	case Aborted:
		return "The run was ended early, and proves nothing."
	}
	return "The run is inconclusive, for example because a fault had no effect: this is not a pass."
}

// clip shortens a text to opCharsMax characters.
func clip(s string) string {
	if r := []rune(s); len(r) > opCharsMax {
		return string(r[:opCharsMax]) + fmt.Sprintf(" … (%d more characters)", len(r)-opCharsMax)
	}
	return s
}

// plural formats a count with its noun.
func plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// share formats the share of acknowledged operations. It rounds down, so that 100 % means all.
func share(c history.Counts) string { return fmt.Sprintf("%.2f %%", float64(c.OK*1e4/c.All())/100) }

func (p *page) setFigures(s *summary) {
	c := s.counts
	p.Figures = []Fact{{"operations", fmt.Sprint(c.All())}}
	if c.All() > 0 {
		p.Figures = append(p.Figures, Fact{"acknowledged", share(c)},
			Fact{"median", fmtNs(s.latency.P50)}, Fact{"99 %", fmtNs(s.latency.P99)},
			Fact{"slowest", fmtNs(s.latency.Max)})
		if len(s.groups) > 0 {
			p.Figures = append(p.Figures, Fact{"longest gap", fmtNs(s.groups[0].Gap)})
		}
	}
	if n := len(p.Faults); n > 0 {
		visible := fmt.Sprintf("%d of %d", p.effectiveFaults(), n)
		p.Figures = append(p.Figures, Fact{"visible faults", visible})
	}
}

func (p *page) setAnomalies() {
	for i := range p.Verdicts {
		v := &p.Verdicts[i]
		for _, a := range v.Anomalies {
			if len(p.Anomalies) == anomaliesMax {
				p.MoreAnomalies++
				continue
			}
			one := anomaly{Checker: title(v), Name: a.Name, Text: a.Text, Open: len(p.Anomalies) < 3}
			for _, op := range firstOf(a.Ops, anomalyOpsMax, &one.MoreOps) {
				one.Ops = append(one.Ops, clip(op.String()))
			}
			p.Anomalies = append(p.Anomalies, one)
		}
	}
}

// firstOf returns up to n leading items, and sets *more to the number omitted.
func firstOf[T any](items []T, n int, more *int) []T {
	*more = max(0, len(items)-n)
	return items[:len(items)-*more]
}
