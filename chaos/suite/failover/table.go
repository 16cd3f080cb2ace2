package failover

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
)

// Trial is the measurement of one fault. Times are in milliseconds.
type Trial struct {
	Target   string // the nodes that the fault hit
	Evidence string // observation that proves the fault's effect
	Gap      int64  // gap during the fault; see the package comment
	// Open is true if the gap had not ended when the fault ended. Gap is then only a lower bound.
	Open   bool
	Before int64          // gap in the seconds before the fault
	After  int64          // gap after the end of the fault
	Writes int            // acknowledged writes
	Failed int            // writes that failed or have an unknown outcome
	Errors map[string]int // failed writes by error text
}

// Row holds the description of one Mode, and all its trials.
type Row struct {
	Text   string
	Trials []Trial
}

// Table holds all measurements of one run.
type Table struct {
	Host   string // description of the machine, as free text
	Build  string // commit of the measured binary
	Ranges int    // number of ranges under load
	Hold   int64  // see Bench.Hold
	Rows   []Row
}

// compareGaps orders two trials by their gaps. An open gap (see Trial.Open) counts as longer than any other.
func compareGaps(a, b Trial) int {
	if a.Open != b.Open {
		if a.Open {
			return 1
		}
		return -1
	}
	return cmp.Compare(a.Gap, b.Gap)
}

func gapText(t Trial) string {
	if t.Open {
		return "> " + seconds(t.Gap)
	}
	return seconds(t.Gap)
}

func seconds(ms int64) string { return fmt.Sprintf("%.2f s", float64(ms)/1000) }

// Markdown returns the table in Markdown.
func (t *Table) Markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "Measured at commit %s, on %s; %d ranges, faults last up to %s by default.\n\n",
		t.Build, t.Host, t.Ranges, seconds(t.Hold))
	b.WriteString("| fault | trials | gap, p50 | gap, max | no fault, max | after the fault, max " +
		"| writes failed |\n|---|---|---|---|---|---|---|\n")
	for _, r := range t.Rows {
		if len(r.Trials) == 0 {
			continue
		}
		gaps := slices.SortedFunc(slices.Values(r.Trials), compareGaps)
		var before, after int64
		failed := 0
		for _, x := range r.Trials {
			before, after, failed = max(before, x.Before), max(after, x.After), failed+x.Failed
		}
		fmt.Fprintf(&b, "| %s | %d | %s | %s | %s | %s | %d |\n", r.Text, len(gaps),
			gapText(gaps[len(gaps)/2]), gapText(gaps[len(gaps)-1]),
			seconds(before), seconds(after), failed)
	}
	return b.String()
}

// WriteInto puts the table between these markers.
const (
	beginMarker = "<!-- failover: begin; written by make failover WRITE=1 -->"
	endMarker   = "<!-- failover: end -->"
)

// WriteInto replaces the text between the two markers in a file. It returns an error if a marker is missing.
func WriteInto(file, text string) error {
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	before, rest, ok := strings.Cut(string(b), beginMarker)
	_, after, ok2 := strings.Cut(rest, endMarker)
	if !ok || !ok2 {
		return fmt.Errorf("%s lacks the marker %q or %q", file, beginMarker, endMarker)
	}
	return os.WriteFile(file, []byte(before+beginMarker+"\n\n"+text+"\n"+endMarker+after), 0o644)
}
