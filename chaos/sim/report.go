package sim

import (
	"fmt"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/proto/fault"
)

// Counts holds the counters of a report, by column and then by row. They show which events, faults and code paths the
// runs have exercised.
type Counts map[string]map[string]int

// The columns of Counts. Each history.Type is a column too, with a row for each workload.
const (
	happened = "happened"  // events, by description
	verdicts = "verdicts"  // verdicts on histories: "pass", or else the outcome, workload and checker
	injected = "injected"  // faults by class
	noEffect = "no effect" // faults that found nothing to break or were not allowed, by class
	reached  = "reached"   // times that each probe (see proto/fault) was reached; needs the tag chaos
	inSeeds  = "in seeds"  // runs that reached each probe
	fired    = "fired"     // times that each quirk (see proto/fault) fired
)

func (c Counts) add(column, row string, n int) {
	if c[column] == nil {
		c[column] = map[string]int{}
	}
	c[column][row] += n
}

// addProbesAndQuirks adds the probes and quirks of one run.
func (c Counts) addProbesAndQuirks(probes map[fault.Probe]int, quirks map[fault.Quirk]int) {
	for _, p := range fault.Probes() {
		c.add(reached, string(p.Name), probes[p.Name])
		c.add(inSeeds, string(p.Name), min(1, probes[p.Name]))
	}
	for _, q := range fault.Quirks() {
		c.add(fired, string(q.Name), quirks[q.Name])
	}
}

// table formats the given columns as a table. Only the rows that occur in the first column are shown.
func (c Counts) table(title string, columns ...string) string {
	text := fmt.Sprintf("%-46s", title)
	for _, column := range columns {
		text += fmt.Sprintf("%11s", column)
	}
	for _, row := range slices.Sorted(maps.Keys(c[columns[0]])) {
		text += fmt.Sprintf("\n  %-44s", row)
		for _, column := range columns {
			text += fmt.Sprintf("%11d", c[column][row])
		}
	}
	return text + "\n"
}

// Report sums up many runs. Each of several processes makes a report, and Add merges them.
type Report struct {
	// Seeds is the number of runs. Replayed counts those that ran twice, to check for determinism.
	Seeds, Replayed int
	Simulated       int64 // total virtual time, in ns
	Events          uint64
	Failed          []string // seed, checker and error of each failed run
	Counts          Counts
}

// NewReport returns an empty report.
func NewReport() *Report { return &Report{Counts: Counts{}} }

// AddResult adds the result of a run.
func (r *Report) AddResult(res *Result) {
	r.Add(&Report{Seeds: 1, Simulated: res.Time, Events: res.Events, Counts: res.Counts})
}

// Add merges another report into r.
func (r *Report) Add(o *Report) {
	r.Seeds += o.Seeds
	r.Replayed += o.Replayed
	r.Simulated += o.Simulated
	r.Events += o.Events
	r.Failed = append(r.Failed, o.Failed...)
	for column, rows := range o.Counts {
		for row, n := range rows {
			r.Counts.add(column, row, n)
		}
	}
}

// unreachableProbes lists the probes that no run can reach yet, each with the reason.
func unreachableProbes() map[fault.Probe]string {
	return map[fault.Probe]string{
		"applied-in-other-term": "Propose refuses such a command; the check at apply is a backstop",
		"change-of-other-epoch": "a leader applies entries of earlier terms before any change",
		"foreign-proposal-id":   "a leader evaluates only after applying entries of earlier terms",
		"committed-after-all":   "routers repeat a commit until they hear the answer",
		"oracle-save-late":      "simulated clients take too few timestamps to reach the saved bound",
	}
}

// rareSeeds is the number of runs from which NeverReached also demands rareProbes. Only one run in several hundred
// reaches such a probe.
const rareSeeds = 1000

func rareProbes() []fault.Probe {
	return []fault.Probe{"split-of-doomed", "split-skips-right", "boot-of-removed", "snapshot-ignored"}
}

// NeverReached lists the probes that no run reached. It omits unreachableProbes. If there were fewer than rareSeeds
// runs, it also omits rareProbes.
func (r *Report) NeverReached() (names []string) {
	for _, p := range fault.Probes() {
		_, excused := unreachableProbes()[p.Name]
		excused = excused || r.Seeds < rareSeeds && slices.Contains(rareProbes(), p.Name)
		if !excused && r.Counts[reached][string(p.Name)] == 0 {
			names = append(names, string(p.Name))
		}
	}
	return names
}

// String returns the report as a table.
func (r *Report) String() string {
	c := r.Counts
	text := fmt.Sprintf("%d seeds, %.2f simulated hours, %d events; %d seeds run twice, same trace\n",
		r.Seeds, float64(r.Simulated)/3600e9, r.Events, r.Replayed)
	text += c.table("events", happened) + c.table("operations", "ok", "fail", "info") +
		c.table("verdicts (void, undecided: nothing proven)", verdicts) +
		c.table("faults", injected, noEffect)
	if fault.Built {
		text += c.table("probes", reached, inSeeds) + c.table("quirks", fired)
	}
	return text
}
