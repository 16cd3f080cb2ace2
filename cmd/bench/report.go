package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// report holds the results of a run.
type report struct {
	Date    time.Time `json:"date"`
	Commit  string    `json:"commit"` // see measure.CommitOf
	Load    string    `json:"load"`   // the machine's load average before the run
	Peer    string    `json:"peer"`   // the name of the baseline
	Keys    int       `json:"keys"`
	Seconds float64   `json:"seconds"` // of all windows of a cell on one system
	Cells   []result  `json:"cells"`

	subject string // the name of what is compared with the baseline
}

// result holds the windows of one cell. Windows with the same index were measured one right after the other.
type result struct {
	Cell  string    `json:"cell"`
	VIPKV []figures `json:"vipkv"`
	Peer  []figures `json:"peer"`
	cell  cell
}

func loadAverage() string {
	text, _ := os.ReadFile("/proc/loadavg")
	fields := strings.Fields(string(text) + " - - -")
	return strings.Join(fields[:3], " ")
}

// writeJSON writes a report to a file.
func writeJSON(file string, report any) error {
	text, err := json.MarshalIndent(report, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(file, append(text, '\n'), 0o644)
}

const verdictRow = "| %-13s | %-12s | %9s | %9s | %5s | %6s | %-7s |\n"

func (r *report) printHead(w io.Writer) {
	fmt.Fprintln(w)
	fmt.Fprintf(w, verdictRow, "cell", "figure", r.subject, r.Peer, "ratio", "target", "verdict")
	fmt.Fprintln(w, "|---|---|---|---|---|---|---|")
}

// printVerdicts prints a row for each target of the cell, with both systems' figures and the verdict. If the cell has
// no targets, or targetsApply is false, it prints the rate and the p99 latency without a verdict.
func (r *result) printVerdicts(w io.Writer, targetsApply bool) {
	rows := r.cell.targets()
	if len(rows) == 0 || !targetsApply {
		rows = []target{{figure: rate}, {figure: p99}}
	}
	for _, t := range rows {
		ours, theirs := overall(r.VIPKV, t.figure), overall(r.Peer, t.figure)
		ratio, goal, verdict := r.ratio(t.figure), "-", "-"
		if t.ratio > 0 {
			goal, verdict = strconv.FormatFloat(t.ratio, 'g', -1, 64), t.verdict(ratio)
		}
		fmt.Fprintf(w, verdictRow, r.Cell, t.figure, threeDigits(ours), threeDigits(theirs),
			fmt.Sprintf("%.2f", ratio), goal, verdict)
	}
}

// ratio divides VIPKV's figure by the baseline's.
func (r *result) ratio(figure string) float64 { return ratioOf(r.VIPKV, r.Peer, figure) }

// threeDigits formats a number with about three digits.
func threeDigits(n float64) string {
	switch {
	case n >= 100:
		return strconv.FormatFloat(n, 'f', 0, 64)
	case n >= 10:
		return strconv.FormatFloat(n, 'f', 1, 64)
	}
	return strconv.FormatFloat(n, 'f', 2, 64)
}

// printFigures prints all figures.
func (r *report) printFigures(w io.Writer) {
	names := []string{
		rate, p50, p90, p99, p999, serverCPU, clientCPU, memory, deviceIO, otherCores, failures,
	}
	width := max(len("system"), len(r.subject), len(r.Peer))
	fmt.Fprintf(w, "\n| %-13s | %-*s | %s |\n", "cell", width, "system", strings.Join(names, " | "))
	fmt.Fprintln(w, strings.Repeat("|---", len(names)+2)+"|")
	for _, c := range r.Cells {
		for i, windows := range [][]figures{c.VIPKV, c.Peer} {
			fmt.Fprintf(w, "| %-13s | %-*s |", c.Cell, width, [...]string{r.subject, r.Peer}[i])
			for _, name := range names {
				fmt.Fprintf(w, " %*s |", len(name), threeDigits(overall(windows, name)))
			}
			fmt.Fprintln(w)
		}
	}
	fmt.Fprintf(w, "\nLoad of the machine after: %s\n", loadAverage())
	fmt.Fprintf(w, "Processors used by other work: %.2f (if above 0.2, repeat the run later)\n",
		r.otherCores())
}

// otherCores returns the mean number of cores used by unrelated processes.
func (r *report) otherCores() float64 {
	var all []figures
	for _, c := range r.Cells {
		all = slices.Concat(all, c.VIPKV, c.Peer)
	}
	return overall(all, otherCores)
}

// failed returns how many operations failed in all windows.
func (r *report) failed() (n int) {
	for _, c := range r.Cells {
		n += int(overall(slices.Concat(c.VIPKV, c.Peer), failures))
	}
	return n
}
