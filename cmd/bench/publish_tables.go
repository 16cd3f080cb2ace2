package main

import (
	"fmt"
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
func readable(n float64) string {
	text := threeDigits(n)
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

func spanText(figure string) func([]figures) string {
	return func(windows []figures) string { return spanOf(windows, figure).String() }
}

// ratioRow returns the labels, followed by the ratio of VIPKV's rate to that of each system.
func (r *chatReport) ratioRow(cell string, labels ...string) []string {
	ours := r.windows(chatSubject, cell)
	return r.row(cell, func(theirs []figures) string {
		if ours == nil || &ours[0] == &theirs[0] {
			return ""
		}
		return readable(ratioOf(ours, theirs, rate))
	}, labels...)
}

const ratioLabel = "VIPKV's rate divided by it"

const spanNote = "A rate is all operations divided by all time. The lowest and the highest window are in parentheses."

func (r *chatReport) head(labels ...string) table {
	for _, s := range r.Systems {
		labels = append(labels, s.System)
	}
	return table{labels}
}

// table has a column for each system, and the rate and p99 of each cell.
func (r *chatReport) table() string {
	t := r.head("workload", "metric")
	for _, c := range r.cells() {
		t = append(t, r.row(c.name, spanText(rate), c.title, rate), r.ratioRow(c.name, "", ratioLabel), r.row(c.name, spanText(p99), "", p99))
		if c.name == chatHeadline {
			t = append(t, r.row(c.name, overallText(deliveryP99), "", "p99 of delivery, ms"),
				r.row(c.name, overallText(serverCPU), "", "CPU of the servers for an operation, µs"),
				r.row(c.name, overallText(clientCPU), "", "CPU of the client for an operation, µs"),
				r.row(c.name, overallText(memory), "", "memory of the servers, MB"),
				r.row(c.name, overallText(deviceIO), "", "device bytes for an operation"))
		}
	}
	return fmt.Sprintf("%s\n%s\nThe figures after a restart are of %d windows of %g s.\n",
		t, spanNote, r.Restarts, r.RestartSeconds)
}

// headline is the table of the README: the mix, without the variants of VIPKV.
func (r *chatReport) headline() string {
	short := chatReport{Systems: slices.DeleteFunc(slices.Clone(r.Systems), (*chatResult).isVariant)}
	return append(short.head(""), short.row(chatHeadline, overallText(rate), "operations a second"),
		short.ratioRow(chatHeadline, ratioLabel), short.row(chatHeadline, overallText(p99), "p99 in ms")).String()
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

// headline is the table of the README: the ratio of each workload with 64 callers.
func (r *report) headline() string {
	t := table{nil, nil}
	for _, c := range r.Cells {
		if workload, ok := strings.CutSuffix(c.Cell, ", 64"); ok {
			t[0], t[1] = append(t[0], workload), append(t[1], fmt.Sprintf("%.1f", c.ratio(rate)))
		}
	}
	return t.String()
}
