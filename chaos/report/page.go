package report

import (
	_ "embed" // the page and its style
	"fmt"
	"html/template"
	"io"

	"github.com/vipkv/vipkv/chaos/check"
)

//go:embed page.html
var pageText string

//go:embed page.css
var styleText string

// Limits of the page's lists. The other files have everything.
const (
	anomaliesMax = 60
	anomalyOps   = 12
	faultsMax    = 300
	eventsMax    = 500
	groupsMax    = 25
	opMax        = 600 // characters of an operation
)

// page is the data of the template.
type page struct {
	*Run
	Outcome   Outcome
	Headline  string
	Reasons   []string
	Took      string
	Figures   []Fact
	Lanes     []lane
	Bands     chart
	Charts    []chart
	Strip     strip
	Anomalies []anomaly
	// The fields More* count the items that were cut from each list.
	MoreAnomalies int
	FaultRows     []faultRow
	MoreFaults    int
	EventRows     []Fact
	MoreEvents    int
	Groups        []groupRow
	MoreGroups    int
	Style         template.CSS
}

type anomaly struct {
	Checker, Name, Text string
	Ops                 []string
	MoreOps             int
	Open                bool // shown expanded when the page loads
}

type faultRow struct {
	Color                               int
	Name, Target, Start, Took, Evidence string
	Bit                                 bool
}

type groupRow struct {
	Name, Share, Gap, At string
	Ops                  int
}

// HTML writes the page.
func HTML(w io.Writer, r *Run) error {
	t, err := template.New("page").Parse(pageText)
	if err != nil {
		return err
	}
	return t.Execute(w, newPage(r))
}

func newPage(r *Run) *page {
	s := summarize(r)
	d := newDrawing(r, s)
	p := &page{Run: r, Style: template.CSS(styleText)}
	p.Outcome, p.Reasons = r.Conclude()
	p.Headline = headline(p.Outcome, r, s)
	if took := r.Ended.Sub(r.Began); took > 0 {
		p.Took = span(int64(took))
	}
	p.figures(s)
	if len(r.Faults) > 0 {
		p.Lanes = d.lanes
		p.Bands = newChart("Faults", len(d.lanes)*laneHeight, d.a, d.bands)
	}
	if len(r.Ops) > 0 {
		p.Charts = []chart{d.latency(), d.rate(), d.quantiles()}
		p.Strip = d.strip()
	}
	p.anomalies()
	p.tables(d)
	return p
}

func headline(o Outcome, r *Run, s *summary) string {
	switch o {
	case Pass:
		faults := "without faults"
		if n := len(r.Faults); n > 0 {
			faults = fmt.Sprintf("during %s, of which %d had a visible effect", number(n, "fault"), r.bit())
		}
		return fmt.Sprintf("No promise was broken: %s passed on %s, %s.",
			number(len(r.Verdicts), "checker"), number(s.counts.all(), "operation"), faults)
	case Fail:
		return "A promise or a budget was broken."
	case Aborted:
		return "The run was ended early, and proves nothing."
	}
	return "The run had too few operations or effects of faults for a verdict: this is not a pass."
}

// clip shortens a text to opMax characters.
func clip(s string) string {
	if r := []rune(s); len(r) > opMax {
		return string(r[:opMax]) + fmt.Sprintf(" … (%d more characters)", len(r)-opMax)
	}
	return s
}

// number formats a count with its noun.
func number(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func (p *page) figures(s *summary) {
	c := s.counts
	p.Figures = []Fact{{"operations", fmt.Sprint(c.all())}}
	if c.all() > 0 {
		share := 100 * float64(c.OK) / float64(c.all())
		text := fmt.Sprintf("%.2f %%", share)
		if c.OK < c.all() && text == "100.00 %" {
			text = "99.99 %"
		}
		p.Figures = append(p.Figures, Fact{"acknowledged", text}, Fact{"median", span(s.latency.P50)},
			Fact{"99 %", span(s.latency.P99)}, Fact{"slowest", span(s.latency.Max)})
		if len(s.groups) > 0 {
			p.Figures = append(p.Figures, Fact{"longest gap", span(s.groups[0].Gap)})
		}
	}
	if n := len(p.Faults); n > 0 {
		p.Figures = append(p.Figures, Fact{"visible faults", fmt.Sprintf("%d of %d", p.bit(), n)})
	}
}

func (p *page) anomalies() {
	for i := range p.Verdicts {
		v := &p.Verdicts[i]
		for _, a := range v.Anomalies {
			if len(p.Anomalies) == anomaliesMax {
				p.MoreAnomalies++
				continue
			}
			one := anomaly{Checker: title(v), Name: a.Name, Text: a.Text, Open: len(p.Anomalies) < 3}
			for _, op := range firstOf(a.Ops, anomalyOps, &one.MoreOps) {
				one.Ops = append(one.Ops, clip(op.String()))
			}
			p.Anomalies = append(p.Anomalies, one)
		}
	}
}

func (p *page) tables(d *drawing) {
	for i, f := range firstOf(p.Faults, faultsMax, &p.MoreFaults) {
		took := "not undone"
		if f.End > 0 {
			took = span(f.End - f.Start)
		}
		p.FaultRows = append(p.FaultRows, faultRow{
			d.bands[i].Color, f.Name, f.Target, d.a.clock(f.Start), took, f.Evidence, f.Bit})
	}
	for _, e := range firstOf(p.Events, eventsMax, &p.MoreEvents) {
		p.EventRows = append(p.EventRows, Fact{d.a.clock(e.At), e.Text})
	}
	for _, g := range firstOf(d.s.groups, groupsMax, &p.MoreGroups) {
		share := fmt.Sprintf("%.2f %%", 100*float64(g.OK)/float64(g.all()))
		p.Groups = append(p.Groups, groupRow{g.Name, share, span(g.Gap), d.a.clock(g.GapAt), g.all()})
	}
}

// firstOf returns the first n items at most, and sets more to the number of the others.
func firstOf[T any](items []T, n int, more *int) []T {
	*more = max(0, len(items)-n)
	return items[:len(items)-*more]
}

// Title returns the names of a verdict's checker and workload.
func (p *page) Title(v check.Verdict) string { return title(&v) }
