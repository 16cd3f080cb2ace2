package main

import (
	"fmt"
	"slices"
	"strings"
)

// table is a table in Markdown. Its first row is the head.
type table [][]string

func (t table) String() string {
	var b strings.Builder
	for i, row := range t {
		fmt.Fprintf(&b, "| %s |\n", strings.Join(row, " | "))
		if i == 0 {
			fmt.Fprintf(&b, "%s|\n", strings.Repeat("|---", len(row)))
		}
	}
	return b.String()
}

// readable is threeDigits with a separator of thousands.
func readable(n float64) string {
	text := threeDigits(n)
	for i := len(text) - 3; i > 0 && !strings.Contains(text, "."); i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// row returns the labels, followed by a figure of a cell for each system.
func (r *chatReport) row(cell, figure string, labels ...string) []string {
	for _, s := range r.Systems {
		labels = append(labels, readable(s.Cells[cell][figure]))
	}
	return labels
}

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
		t = append(t, r.row(c.name, rate, c.title, rate), r.row(c.name, p99, "", p99))
		if c.name == chatHeadline {
			t = append(t, r.row(c.name, deliveryP99, "", "p99 of delivery, ms"), r.row(c.name, memory, "", "memory of the servers, MB"),
				r.row(c.name, deviceIO, "", "device bytes for an operation"))
		}
	}
	return t.String()
}

// headline is the table of the README: the mix, without the variants of VIPKV.
func (r *chatReport) headline() string {
	short := chatReport{Systems: slices.DeleteFunc(slices.Clone(r.Systems), (*chatResult).isVariant)}
	return append(short.head(""), short.row(chatHeadline, rate, "operations a second"), short.row(chatHeadline, p99, "p99 in ms")).String()
}

// table has a row for each cell. ours and theirs name the two sides.
func (r *report) table(ours, theirs string) string {
	t := table{{"workload", ours + " ops/s", theirs + " ops/s", "ratio", ours + " p99 ms", theirs + " p99 ms"}}
	for _, c := range r.Cells {
		t = append(t, []string{c.Cell, readable(median(c.VIPKV, rate)), readable(median(c.Peer, rate)), fmt.Sprintf("%.2f", c.ratio(rate)),
			readable(median(c.VIPKV, p99)), readable(median(c.Peer, p99))})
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
