package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/vipkv/vipkv/cmd/bench/chat"
	"github.com/vipkv/vipkv/cmd/bench/delay"
)

// The names of the figures that only the chat workload has.
const (
	deliveryP99    = "delivery p99 ms" // from the start of a send to its delivery
	compacted      = "compacted MB"    // by the nodes of VIPKV
	compactedPerOp = "compacted B/op"
	allocated      = "allocated B/op"   // on the heaps of VIPKV's nodes
	attempted      = "all operations"   // with those of the lead-in
	poolSize       = "connections"      // in PostgreSQL's pool
	backgroundCPU  = "background us/op" // the part of serverCPU that was used after the window
	// forwarded is the number of calls between VIPKV's nodes for 100 inboxes. It is an upper bound of the percentage of inboxes
	// that needed another node: an inbox may take several calls, and the calls of other operations count too.
	forwarded = "forwarded % of inboxes"
)

// chatReport holds the results of the chat workload.
type chatReport struct {
	Date   time.Time `json:"date"`
	Commit string    `json:"commit"` // see measure.CommitOf
	Load   string    `json:"load"`   // the machine's load average before the run
	chat.Size
	Messages       uint64        `json:"messages"`
	DataBytes      int64         `json:"data_bytes"`
	CacheBytes     int64         `json:"cache_bytes"`
	GeneratedTexts bool          `json:"generated_texts"`
	SubkeyHours    float64       `json:"subkey_hours"` // see -subkey-age
	Callers        int           `json:"callers"`
	Windows        int           `json:"windows"`
	Restarts       int           `json:"restarts"`
	RestartSeconds float64       `json:"restart_seconds"`
	WindowSeconds  float64       `json:"window_seconds"`
	Systems        []*chatResult `json:"systems"`
	// Delays is what -delays has added, as measured before the windows. It is nil without that flag.
	Delays *delay.Latencies `json:"delays,omitempty"`
}

// chatResult holds the results of one system.
type chatResult struct {
	System      string               `json:"system"`
	Note        string               `json:"note"`
	Ranges      int                  `json:"ranges,omitempty"`  // of VIPKV, at the end
	Subkeys     uint64               `json:"subkeys,omitempty"` // of VIPKV's history
	LoadSeconds float64              `json:"load_seconds"`
	Cells       map[string][]figures `json:"cells"`           // the windows of each, by name; those with the same index are of one round
	Error       string               `json:"error,omitempty"` // if set, cells may be missing
}

// isVariant reports whether the system is VIPKV with other ranges, other data or another binary.
func (s *chatResult) isVariant() bool {
	return isVIPKV(s.System) && s.System != chatSubject
}

func (r *chatReport) subtitle() string {
	return fmt.Sprintf("%d tenants, %d conversations, %.1f MB of messages, %.1f MB of cache",
		r.Tenants, r.Conversations, float64(r.DataBytes)/1e6, float64(r.CacheBytes)/1e6)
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
	if svgFile != "" && len(r.curve()) > 0 {
		err = errors.Join(err, os.WriteFile(svgFile, r.chart(), 0o644))
	}
	return err
}

// cells returns the cells that have a result, the headline first.
func (r *chatReport) cells() (cells []chatCell) {
	for _, c := range chatCells(r.Callers) {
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

// curve returns the points of the curve that have a result, by their number of callers.
func (r *chatReport) curve() []chatCell {
	return slices.SortedFunc(slices.Values(curveOf(r.cells())), func(a, b chatCell) int { return a.callers - b.callers })
}

// measured returns the systems that have a result for c.
func (r *chatReport) measured(c chatCell) []*chatResult {
	return slices.DeleteFunc(slices.Clone(r.Systems), func(s *chatResult) bool { return s.Cells[c.name] == nil })
}

// failure returns an error if a system or an operation has failed.
func (r *chatReport) failure() (err error) {
	for _, s := range r.Systems {
		failed := 0.0
		for _, windows := range s.Cells {
			failed += overall(windows, failures)
		}
		if s.Error != "" {
			err = errors.Join(err, fmt.Errorf("%s: %s", s.System, s.Error))
		} else if failed > 0 {
			err = errors.Join(err, fmt.Errorf("%s: %.0f operations failed", s.System, failed))
		}
	}
	return err
}

// windows returns the windows of a cell on the system with the given name, or nil.
func (r *chatReport) windows(system, cell string) []figures {
	for _, s := range r.Systems {
		if s.System == system {
			return s.Cells[cell]
		}
	}
	return nil
}

// figuresTable has the figures of each cell and system.
func (r *chatReport) figuresTable() table {
	spread := []string{rate, p99, serverCPU, clientCPU, switches}
	names := slices.Concat(spread, []string{backgroundCPU, kernelCPU, p50, deliveryP99, memory, deviceIO, allocated, compacted, compactedPerOp,
		poolSize, forwarded, otherCores})
	t := table{append([]string{"cell", "system"}, names...)}
	for _, c := range r.cells() {
		for _, s := range r.measured(c) {
			row, windows := []string{c.name, s.System}, s.Cells[c.name]
			for i, name := range names {
				switch _, ok := windows[0][name]; {
				case !ok:
					row = append(row, "")
				case i < len(spread):
					row = append(row, spanOf(windows, name).String())
				default:
					row = append(row, readable(overall(windows, name)))
				}
			}
			t = append(t, row)
		}
	}
	return t
}

// ratiosTable has the ratios of one system to some others. It leaves out a figure that the other lacks.
func (r *chatReport) ratiosTable(system string, include func(other string) bool) table {
	names := []string{rate, p99, serverCPU, clientCPU, switches, memory, allocated, compactedPerOp}
	t := table{append([]string{"cell", system + " divided by"}, names...)}
	for _, c := range r.cells() {
		ours := r.windows(system, c.name)
		for _, s := range r.measured(c) {
			if ours == nil || !include(s.System) {
				continue
			}
			row := []string{c.name, s.System}
			for _, name := range names {
				text := ""
				if overall(s.Cells[c.name], name) > 0 {
					text = readable(ratioOf(ours, s.Cells[c.name], name))
				}
				row = append(row, text)
			}
			t = append(t, row)
		}
	}
	return t
}

// print prints all figures, and then the ratios.
func (r *chatReport) print(w io.Writer) {
	for _, t := range []table{
		r.figuresTable(),
		r.ratiosTable(chatSubject, func(other string) bool { return other != chatSubject && other != chatBase+newData }),
		r.ratiosTable(chatBase, func(other string) bool { return other == chatBase+newData }),
		append(r.head(""), r.highestRows()...),
	} {
		if len(t) > 1 {
			fmt.Fprintf(w, "\n%s", aligned(t))
		}
	}
	fmt.Fprintln(w, "\n"+rateNote, "The lowest and the highest window are in parentheses.")
	if r.Delays != nil {
		fmt.Fprintln(w, r.delaysNote())
	}
	for _, s := range r.Systems {
		if s.Ranges > 0 {
			fmt.Fprintf(w, "%s had %d ranges at the end.\n", s.System, s.Ranges)
		}
		if s.Subkeys > 0 {
			fmt.Fprintf(w, "%s had %d subkeys in its history.\n", s.System, s.Subkeys)
		}
		if s.Note != "" {
			fmt.Fprintf(w, "%s: %s.\n", s.System, s.Note)
		}
	}
	fmt.Fprintf(w, "If %q is above %g, other work has disturbed the windows: repeat the run later.\n", otherCores, disturbedCores)
}
