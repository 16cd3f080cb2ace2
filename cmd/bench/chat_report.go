package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/cmd/bench/chat"
)

// The names of the figures that only the chat workload has.
const (
	deliveryP99 = "delivery p99 ms"      // from the start of a send to its delivery
	staleReads  = "stale"                // numbers that were out of date when they were read
	compacted   = "compacted MB"         // by the nodes of VIPKV
	scheduled   = "against no scheduler" // see compareScheduler
)

// chatReport holds the results of the chat workload.
type chatReport struct {
	Date   time.Time `json:"date"`
	Commit string    `json:"commit"` // see commitOf
	Load   string    `json:"load"`   // the machine's load average before the run
	chat.Size
	Messages       uint64        `json:"messages"`
	DataBytes      int64         `json:"data_bytes"`
	CacheBytes     int64         `json:"cache_bytes"`
	GeneratedTexts bool          `json:"generated_texts"`
	Callers        int           `json:"callers"`
	WindowSeconds  float64       `json:"window_seconds"`
	Systems        []*chatResult `json:"systems"`
}

// chatResult holds the results of one system.
type chatResult struct {
	System      string             `json:"system"`
	Note        string             `json:"note"`
	Ranges      int                `json:"ranges,omitempty"` // of VIPKV, at the end
	LoadSeconds float64            `json:"load_seconds"`
	Cells       map[string]figures `json:"cells"`           // one window of each, by name
	Error       string             `json:"error,omitempty"` // if set, cells may be missing
}

// isVariant reports whether the system is VIPKV with other ranges or another schema.
func (s *chatResult) isVariant() bool { return s.System == chatKeys || s.System == chatFewRanges }

func (r *chatReport) subtitle() string {
	return fmt.Sprintf("%d tenants, %d conversations, %.1f MB of messages, %.1f MB of cache, %d callers, windows of %g s",
		r.Tenants, r.Conversations, float64(r.DataBytes)/1e6, float64(r.CacheBytes)/1e6, r.Callers, r.WindowSeconds)
}

// save writes the report as JSON and as a chart. It skips a file whose name is empty. A report without results is not
// written, so that it does not replace an earlier one.
func (r *chatReport) save(jsonFile, svgFile string) (err error) {
	if len(r.cells()) == 0 {
		return nil
	}
	if jsonFile != "" {
		err = writeJSON(jsonFile, r)
	}
	if svgFile != "" {
		err = errors.Join(err, os.WriteFile(svgFile, r.chart(), 0o644))
	}
	return err
}

// cells returns the cells that have a result, the headline first.
func (r *chatReport) cells() (cells []chatCell) {
	for _, c := range chatCells() {
		switch {
		case len(r.measured(c)) == 0:
		case c.name == chatHeadline:
			cells = slices.Insert(cells, 0, c)
		default:
			cells = append(cells, c)
		}
	}
	return cells
}

// measured returns the systems that have a result for c.
func (r *chatReport) measured(c chatCell) []*chatResult {
	return slices.DeleteFunc(slices.Clone(r.Systems), func(s *chatResult) bool { return s.Cells[c.name] == nil })
}

// contenders returns VIPKV and the peer with the highest rate in c. Either is nil if it was not measured.
func (r *chatReport) contenders(c chatCell) (ours, fastest *chatResult) {
	for _, s := range r.measured(c) {
		switch {
		case s.System == chatSubject:
			ours = s
		case s.isVariant(): // is no peer
		case fastest == nil || s.Cells[c.name][rate] > fastest.Cells[c.name][rate]:
			fastest = s
		}
	}
	return ours, fastest
}

// print prints all figures, and then VIPKV's ratios to the fastest peer.
func (r *chatReport) print(w io.Writer) {
	names := []string{rate, p50, p99, deliveryP99, serverCPU, clientCPU, memory, deviceIO, compacted, otherCores, staleReads, failures}
	fmt.Fprintf(w, "\n| cell    | system          | %s |\n%s|\n", strings.Join(names, " | "), strings.Repeat("|---", len(names)+2))
	for _, c := range r.cells() {
		for _, s := range r.measured(c) {
			fmt.Fprintf(w, "| %-7s | %-15s |", c.name, s.System)
			for _, name := range names {
				text := ""
				if n, ok := s.Cells[c.name][name]; ok {
					text = threeDigits(n)
				}
				fmt.Fprintf(w, " %*s |", len(name), text)
			}
			fmt.Fprintln(w)
		}
	}
	fmt.Fprintln(w)
	for _, c := range r.cells() {
		if ours, fastest := r.contenders(c); ours != nil && fastest != nil {
			a, b := ours.Cells[c.name], fastest.Cells[c.name]
			fmt.Fprintf(w, "%s: VIPKV has %.2f times the rate and %.2f times the p99 of %s, the fastest peer.\n",
				c.name, a[rate]/b[rate], a[p99]/b[p99], fastest.System)
		}
		for _, s := range r.measured(c) {
			if ratio, ok := s.Cells[c.name][scheduled]; ok {
				fmt.Fprintf(w, "%s: %s has %.2f times the rate that it has without admission control.\n", c.name, s.System, ratio)
			}
		}
	}
	for _, s := range r.Systems {
		if s.Ranges > 0 {
			fmt.Fprintf(w, "%s had %d ranges at the end.\n", s.System, s.Ranges)
		}
		if s.Note != "" {
			fmt.Fprintf(w, "%s: %s.\n", s.System, s.Note)
		}
	}
	fmt.Fprintf(w, "If %q is above 0.2, other work has disturbed the window: repeat the run later.\n", otherCores)
}
