package main

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/chaos/measure"
)

type table = measure.Table

// aligned pads the columns to equal widths, for a terminal.
func aligned(t table) table {
	for column := range t[0] {
		width := 0
		for _, row := range t {
			width = max(width, len(row[column]))
		}
		for _, row := range t {
			row[column] = fmt.Sprintf("%-*s", width, row[column])
		}
	}
	return t
}

// readable is threeDigits with a separator of thousands.
func readable(n float64) string { return withCommas(threeDigits(n)) }

func withCommas(text string) string {
	for i := len(text) - 3; i > 0 && !strings.Contains(text, "."); i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// row returns the labels, followed by a text for each system that has windows of the cell.
func (r *chatReport) row(cell string, text func([]figures) string, labels ...string) []string {
	for _, s := range r.Systems {
		if windows := s.Cells[cell]; windows != nil {
			labels = append(labels, text(windows))
		} else {
			labels = append(labels, "")
		}
	}
	return labels
}

func overallText(figure string) func([]figures) string {
	return func(windows []figures) string { return readable(overall(windows, figure)) }
}

// ratioText returns a function that divides VIPKV's rate in a cell by that of another system.
func (r *chatReport) ratioText(cell string) func([]figures) string {
	ours := r.windows(chatSubject, cell)
	return func(theirs []figures) string {
		if ours == nil || &ours[0] == &theirs[0] {
			return ""
		}
		return readable(ratioOf(ours, theirs, rate))
	}
}

const ratioLabel = "VIPKV's rate divided by it"

const rateNote = "A rate is all operations divided by all time."

func (r *chatReport) head(labels ...string) table {
	for _, s := range r.Systems {
		labels = append(labels, s.System)
	}
	return table{labels}
}

// highestRows compares the highest points of the systems' curves. It returns nothing without a curve.
func (r *chatReport) highestRows() table {
	if len(r.curve()) < 2 {
		return nil
	}
	highest := map[string]float64{}
	for _, c := range r.curve() {
		for _, s := range r.measured(c) {
			highest[s.System] = max(highest[s.System], overall(s.Cells[c.name], rate))
		}
	}
	rates, ratios := []string{"highest rate with any number of callers"}, []string{"VIPKV's highest rate divided by it"}
	for _, s := range r.Systems {
		ratio := ""
		if ours, theirs := highest[chatSubject], highest[s.System]; s.System != chatSubject && ours > 0 && theirs > 0 {
			ratio = readable(ours / theirs)
		}
		rates, ratios = append(rates, readable(highest[s.System])), append(ratios, ratio)
	}
	return table{rates, ratios}
}

// curveTable has a row for each point of the chart.
func (r *chatReport) curveTable() table {
	t := table{{"callers", "system", rate, ratioLabel, p99, poolSize, "MB compacted in a window"}}
	for _, c := range r.curve() {
		label := withCommas(fmt.Sprint(c.callers))
		for _, s := range r.measured(c) {
			w := s.Cells[c.name]
			whole := func(figure string) string {
				if _, ok := w[0][figure]; !ok {
					return ""
				}
				return fmt.Sprintf("%.0f", overall(w, figure))
			}
			t = append(t, []string{label, s.System, overallText(rate)(w), r.ratioText(c.name)(w), overallText(p99)(w), whole(poolSize), whole(compacted)})
			label = ""
		}
	}
	return t
}

// cellsTable has the rate and p99 of each system, in the cells with the usual number of callers.
func (r *chatReport) cellsTable() table {
	t := table{{"workload", "system", rate, "lowest", "highest", ratioLabel, p99, "lowest", "highest"}}
	for _, c := range slices.DeleteFunc(r.cells(), func(c chatCell) bool { return c.callers != r.Callers }) {
		label := c.title
		for _, s := range r.measured(c) {
			w := s.Cells[c.name]
			rates, p99s := spanOf(w, rate), spanOf(w, p99)
			t = append(t, []string{label, s.System, readable(rates.all), readable(rates.low), readable(rates.high), r.ratioText(c.name)(w),
				readable(p99s.all), readable(p99s.low), readable(p99s.high)})
			label = ""
		}
	}
	return t
}

const chartLink = "![Rate against p99 of the chat workload, from 1 to 1,024 callers](%schat.svg)\n\n"

// text is the block of the performance page.
func (r *chatReport) text() string {
	costs := append(r.head(mixTitle), r.row(chatHeadline, overallText(deliveryP99), "p99 of delivery, ms"),
		r.row(chatHeadline, overallText(serverCPU), "CPU of the servers for an operation, µs"),
		r.row(chatHeadline, overallText(clientCPU), "CPU of the client for an operation, µs"),
		r.row(chatHeadline, overallText(memory), "memory of the servers, MB"),
		r.row(chatHeadline, overallText(deviceIO), "device bytes for an operation"))
	var b strings.Builder
	fmt.Fprintf(&b, chartLink+"%s.\n", "", r.subtitle())
	fmt.Fprintf(&b, "VIPKV's history is encrypted as over a year, with a new subkey every %g h, and then compacted.\n", r.SubkeyHours)
	fmt.Fprintf(&b, "At each point, PostgreSQL has the pool that gave it the highest rate. Waiting for a connection counts as latency.\n\n%s\n", r.curveTable())
	fmt.Fprintf(&b, "With %d callers:\n\n%s\n%s\n%s *Lowest* and *highest* are those of single windows.\n", r.Callers, r.cellsTable(), costs, rateNote)
	fmt.Fprintf(&b, "The mix has %d windows of %g s. They are half as long with fewer callers, and for single kinds of operations.\n", r.Windows, r.WindowSeconds)
	fmt.Fprintf(&b, "The figures after a restart are of %d windows of %g s.\n", r.Restarts, r.RestartSeconds)
	if r.GeneratedTexts {
		return b.String() + "The texts are generated.\n"
	}
	return b.String() + "The texts are from `MESSAGES=FILE`.\n"
}

// headline is the block of the README: the chart, and the mix without the variants of VIPKV.
func (r *chatReport) headline() string {
	short := chatReport{Callers: r.Callers, Systems: slices.DeleteFunc(slices.Clone(r.Systems), (*chatResult).isVariant)}
	with := fmt.Sprintf(" with %d callers", r.Callers)
	t := append(short.head(""), short.row(chatHeadline, overallText(rate), "operations a second"+with),
		short.row(chatHeadline, short.ratioText(chatHeadline), ratioLabel), short.row(chatHeadline, overallText(p99), "p99 in ms"+with))
	return fmt.Sprintf(chartLink+"%s", path.Dir(performancePage)+"/", append(t, short.highestRows()...))
}

// table has a row for each cell. ours and theirs name the two sides. If they are empty, each cell compares two workloads.
func (r *report) table(ours, theirs string) string {
	t := table{{"workload", ours + " ops/s", theirs + " ops/s", "ratio", ours + " p99 ms", theirs + " p99 ms"}}
	if ours == "" {
		t = table{{"workload", "baseline", "ops/s", "baseline ops/s", "ratio", "p99 ms", "baseline p99 ms"}}
	}
	for _, c := range r.Cells {
		t = append(t, []string{strings.Replace(c.Cell, " against ", " | ", 1),
			readable(overall(c.VIPKV, rate)), readable(overall(c.Peer, rate)), fmt.Sprintf("%.2f", c.ratio(rate)),
			readable(overall(c.VIPKV, p99)), readable(overall(c.Peer, p99))})
	}
	return t.String()
}
