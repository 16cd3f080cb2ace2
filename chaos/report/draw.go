package report

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/vipkv/vipkv/chaos/history"
)

const (
	dotsMax          = 20_000 // size of the sample in the latency chart; see sample
	notOKMax         = 8_000  // dots reserved for operations that failed or have an unknown outcome
	laneHeight       = 18
	rowsMax          = 40 // maximum number of rows in the drawing of availability
	rowHeight        = 14
	nameMax          = 20  // maximum length of a row name, in characters
	colors           = 8   // number of fault colors in page.css
	labeledFaultsMax = 40  // with more faults, bands are faint and have no labels beside them
	linePoints       = 140 // approximate maximum number of points in a line
)

// drawing makes the charts of one run.
type drawing struct {
	r     *Run
	s     *summary
	a     axis
	bands []band
	lanes []lane
}

// lane is a row in the drawing of faults. It shows the faults of one name.
type lane struct {
	Name  string
	TextY int // baseline of the name
}

// newDrawing gives each fault name a lane and a color, in the order in which the names first occur. It also creates a
// band for each fault.
func newDrawing(r *Run, s *summary) *drawing {
	d := &drawing{r: r, s: s, a: axis{s.from, s.to}}
	laneOf := map[string]int{}
	for i := range d.r.Faults {
		f := &d.r.Faults[i]
		n, ok := laneOf[f.Name]
		if !ok {
			n = len(d.lanes)
			laneOf[f.Name] = n
			d.lanes = append(d.lanes, lane{Name: f.Name, TextY: top + (n+1)*laneHeight - 6})
		}
		end := cmp.Or(f.End, d.a.to)
		x0, x1 := d.a.x(f.Start), d.a.x(max(end, f.Start))
		b := band{X: coord(x0), Width: coord(max(x1-x0, 1.5)), Y: top + n*laneHeight, Color: n % colors,
			Effective: f.Effective, Open: f.End == 0, Text: d.tooltip(f, end)}
		b.Faint = len(d.r.Faults) > labeledFaultsMax || !f.Effective
		labelWidth := 6 * float64(utf8.RuneCountInString(f.Target)) // about 6 units per character
		b.LabelY = d.lanes[n].TextY
		switch {
		case labelWidth < x1-x0-6:
			b.Label, b.LabelX = f.Target, coord(x0+4)
		case x1+labelWidth+8 < d.freeUntil(f):
			b.Label, b.LabelX, b.Beside = f.Target, coord(x1+5), true
		}
		d.bands = append(d.bands, b)
	}
	return d
}

// freeUntil returns the x coordinate up to which a label beside f's band may extend: the start of the next band in the
// lane, or the end of the plot. It returns 0 if the run has too many faults for such labels.
func (d *drawing) freeUntil(f *history.Fault) float64 {
	x := float64(left + plotWidth)
	if len(d.r.Faults) > labeledFaultsMax {
		return 0
	}
	for i := range d.r.Faults {
		g := &d.r.Faults[i]
		if g != f && g.Name == f.Name && g.Start >= f.Start {
			x = min(x, d.a.x(g.Start))
		}
	}
	return x
}

// tooltip returns the tooltip of a band.
func (d *drawing) tooltip(f *history.Fault, end int64) string {
	effect := "visible effect"
	if !f.Effective {
		effect = "no visible effect"
	}
	if f.Evidence != "" {
		effect += ": " + f.Evidence
	}
	until := "not undone"
	if f.End > 0 {
		until = "to " + d.a.clock(end)
	}
	return fmt.Sprintf("%s, %s, from %s %s; %s", f.Name, f.Target, d.a.clock(f.Start), until, effect)
}

// latency draws a dot for each operation at the time of its call.
func (d *drawing) latency() chart {
	c := newChart("Latency of each operation", 260, d.a, d.bands)
	least, most := int64(math.MaxInt64), int64(0)
	for _, op := range d.s.byReturn {
		t := op.Return - op.Invoke
		least, most = min(least, t), max(most, t)
	}
	y := c.logScale(least, most)
	var ok, info, fail strings.Builder
	drawn, n := d.sample(), 0
	for i, op := range d.s.byReturn {
		if !drawn[i] {
			continue
		}
		n++
		x, v := coord(d.a.x(op.Invoke)), coord(y(op.Return-op.Invoke))
		switch op.Type { // draw a dot, a + or a ×
		case history.OK:
			fmt.Fprintf(&ok, "M%s %sh0", x, v)
		case history.Info:
			fmt.Fprintf(&info, "M%s %sm-3 0h6m-3-3v6", x, v)
		default:
			fmt.Fprintf(&fail, "M%s %sm-2.5-2.5l5 5m-5 0l5-5", x, v)
		}
	}
	c.Paths = []path{
		{"dot ok", ok.String()}, {"mark fail", fail.String()}, {"mark info", info.String()},
	}
	c.Legend = []legendItem{
		{"ok", fmt.Sprintf("ok (%d)", d.s.counts.OK)},
		{"fail", fmt.Sprintf("× failed without effect (%d)", d.s.counts.Failed)},
		{"info", fmt.Sprintf("+ outcome unknown (%d)", d.s.counts.Unknown)},
	}
	if n < len(drawn) {
		c.Note = fmt.Sprintf("%d of %d operations are drawn: an even sample and the slowest ones.",
			n, len(drawn))
	}
	return c
}

// sample chooses the operations for the latency chart; element i of the result is true if d.s.byReturn[i] is chosen. If
// there are at most dotsMax operations, all are chosen. Otherwise sample takes one evenly spaced sample of the
// acknowledged operations and one of the others. It then adds the slowest acknowledged operation at each x coordinate.
func (d *drawing) sample() []bool {
	ops := d.s.byReturn
	drawn := make([]bool, len(ops))
	ok, notOK := d.s.counts.OK, d.s.counts.Failed+d.s.counts.Unknown
	wantOK, wantNotOK := ok, notOK
	if len(ops) > dotsMax {
		wantNotOK = min(notOK, max(notOKMax, dotsMax-ok))
		wantOK = min(ok, dotsMax-wantNotOK)
	}
	slowest := map[int]int{} // by x coordinate: an index in ops
	nOK, nNotOK := 0, 0
	for i, op := range ops {
		if op.Type != history.OK {
			drawn[i] = nNotOK*wantNotOK/notOK != (nNotOK+1)*wantNotOK/notOK
			nNotOK++
			continue
		}
		drawn[i] = nOK*wantOK/ok != (nOK+1)*wantOK/ok
		nOK++
		column := int(d.a.x(op.Invoke))
		if j, seen := slowest[column]; !seen || op.Return-op.Invoke > ops[j].Return-ops[j].Invoke {
			slowest[column] = i
		}
	}
	for _, i := range slowest {
		drawn[i] = true
	}
	return drawn
}

// windows divides the run into windows of at least 100 ms, one for each point of a line. size is in nanoseconds.
func (d *drawing) windows() (size int64, n int) {
	size = int64(roundTime(max(float64(d.a.to-d.a.from)/linePoints, float64(100*time.Millisecond))))
	return size, int((d.a.to-d.a.from)/size) + 1
}

// line adds a line to c, with a point for each of n windows. The line is interrupted where y returns false.
func (d *drawing) line(c *chart, k legendItem, n int, y func(window int) (float64, bool)) {
	size, _ := d.windows()
	points, pen := "", "M"
	for i := range n {
		if at, ok := y(i); ok {
			middle := d.a.x(min(d.a.to, d.a.from+int64(i)*size+size/2))
			points, pen = points+pen+coord(middle)+" "+coord(at), "L"
		} else {
			pen = "M"
		}
	}
	c.Paths, c.Legend = append(c.Paths, path{"line " + k.Class, points}), append(c.Legend, k)
}

// rate draws the number of operations that ended per second, by outcome.
func (d *drawing) rate() chart {
	size, n := d.windows()
	c := newChart("Operations that ended, per second", 130, d.a, d.bands)
	n = max(1, n-1) // the last window is incomplete
	rates, most := map[history.Type][]float64{}, 0.0
	legend := []legendItem{{"ok", "ok"}, {"fail", "failed"}, {"info", "unknown"}}
	for _, k := range legend {
		rates[history.Type(k.Class)] = make([]float64, n)
	}
	for _, op := range d.s.byReturn {
		if i := int((op.Return - d.a.from) / size); i < len(rates[op.Type]) {
			rates[op.Type][i] += 1e9 / float64(size)
			most = max(most, rates[op.Type][i])
		}
	}
	y := c.linearScale(most)
	for _, k := range legend {
		d.line(&c, k, n, func(i int) (float64, bool) { return y(rates[history.Type(k.Class)][i]), true })
	}
	c.Note = "Each point is the average over " + fmtNs(size) + "."
	return c
}

// quantiles draws the latency quantiles of acknowledged operations.
func (d *drawing) quantiles() chart {
	size, n := d.windows()
	c := newChart("Latency of acknowledged operations, quantiles", 180, d.a, d.bands)
	times := make([][]int64, n)
	for _, op := range d.s.byReturn {
		if op.Type == history.OK {
			i := (op.Return - d.a.from) / size
			times[i] = append(times[i], op.Return-op.Invoke)
		}
	}
	least, most := int64(math.MaxInt64), int64(0)
	all := make([]quantiles, n)
	for i := range times {
		if len(times[i]) > 0 {
			all[i] = quantilesOf(times[i])
			least, most = min(least, all[i].P50), max(most, all[i].Max)
		}
	}
	y := c.logScale(least, most)
	line := func(class, format string, of func(quantiles) int64) {
		k := legendItem{class, fmt.Sprintf(format, fmtNs(of(d.s.latency)))}
		d.line(&c, k, n, func(i int) (float64, bool) { return y(of(all[i])), len(times[i]) > 0 })
	}
	line("half", "median (%s over the run)", func(q quantiles) int64 { return q.P50 })
	line("high", "99 %% (%s)", func(q quantiles) int64 { return q.P99 })
	line("most", "slowest (%s)", func(q quantiles) int64 { return q.Max })
	c.Note = "Each point covers " + fmtNs(size) + ". In a gap, no operation was acknowledged."
	return c
}
