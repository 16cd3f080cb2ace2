package audit

import (
	"fmt"
	"maps"
	"slices"
)

const findingsMax = 1000

// The kinds of findings.
const (
	Changed   = "changed"
	Removed   = "removed"
	Reordered = "reordered"
	Repeated  = "repeated"
	CutOff    = "cut-off"
	Unchecked = "unchecked"
)

// Finding is a fault in a sequence of records.
type Finding struct {
	Kind  string `json:"kind"`
	Where string `json:"where"`
	Text  string `json:"text"`
}

// Report is the result of a verification. It has at most 1,000 findings.
type Report struct {
	Records  int       `json:"records"` // the authentic ones, in all copies
	Findings []Finding `json:"findings"`
}

func (r *Report) add(kind, where, format string, args ...any) {
	if len(r.Findings) < findingsMax {
		r.Findings = append(r.Findings, Finding{kind, where, fmt.Sprintf(format, args...)})
	}
}

// gap is a run's records that have not appeared although a later one has.
type gap struct {
	from, to uint64
	where    string
}

// chain is what a verifier has seen of one run.
type chain struct {
	last  uint64
	mac   string // of last; empty if that is not authentic
	gaps  []gap
	after ID
}

// nodeChains is what a verifier has seen of one node.
type nodeChains struct {
	runs          map[int64]*chain
	first, newest ID
}

// verifier checks one copy of the records. Its memory grows with the runs and faults, not with the records.
type verifier struct {
	report *Report
	source string // names the copy
	nodes  map[uint64]*nodeChains
	// pruned has the nodes whose oldest records may be absent.
	pruned map[uint64]bool
}

func newVerifier(report *Report, source string) *verifier {
	return &verifier{report: report, source: source, nodes: map[uint64]*nodeChains{}, pruned: map[uint64]bool{}}
}

// add checks the next line. where is its position, for findings.
func (v *verifier) add(line []byte, authentic bool, where string) {
	r, err := Parse(line)
	if err != nil || r.Seq == 0 {
		v.report.add(Changed, where, "the line is not an audit record")
		return
	}
	n := v.nodes[r.Node]
	if !authentic {
		v.report.add(Changed, where, "record %s of node %d does not match its signature", r.ID, r.Node)
		// If it stands in the expected place, the record is not also reported as removed.
		if r.Seq != 1 && (n == nil || r.ID != ID{n.newest.Run, n.newest.Seq + 1}) {
			return
		}
		r.Prev, r.MAC, r.After = "", "", ID{}
	} else {
		v.report.Records++
	}
	if n == nil {
		n = &nodeChains{runs: map[int64]*chain{}, first: r.ID}
		if v.nodes[r.Node] = n; v.pruned[r.Node] {
			n.runs[r.Run] = &chain{last: r.Seq - 1}
		}
	}
	if n.runs[r.Run] == nil {
		n.runs[r.Run] = &chain{}
	}
	c := n.runs[r.Run]
	if r.Seq == 1 {
		c.after = r.After
	}
	switch {
	case r.Seq <= c.last && !c.fill(r.Seq):
		v.report.add(Repeated, where, "record %s of node %d appears twice", r.ID, r.Node)
	case r.compare(n.newest) < 0:
		v.report.add(Reordered, where, "record %s of node %d comes after record %s", r.ID, r.Node, n.newest)
	default:
		n.newest = r.ID
	}
	if r.Seq > c.last+1 {
		c.gaps = append(c.gaps, gap{c.last + 1, r.Seq - 1, where})
	} else if r.Seq == c.last+1 && authentic && c.mac != "" && r.Prev != c.mac {
		v.report.add(Changed, where, "record %s of node %d was written after another record than the one before it", r.ID, r.Node)
	}
	if r.Seq > c.last {
		c.last, c.mac = r.Seq, r.MAC
	}
}

// fill takes a record out of its gap, and reports whether it was in one.
func (c *chain) fill(seq uint64) bool {
	i := slices.IndexFunc(c.gaps, func(g gap) bool { return g.from <= seq && seq <= g.to })
	if i >= 0 {
		g := c.gaps[i]
		rest := slices.DeleteFunc([]gap{{g.from, seq - 1, g.where}, {seq + 1, g.to, g.where}},
			func(g gap) bool { return g.from > g.to })
		c.gaps = slices.Replace(c.gaps, i, i+1, rest...)
	}
	return i >= 0
}

// reaches checks that the copy has a run up to a record whose existence the witness proves.
func (v *verifier) reaches(node uint64, id ID, witness string) {
	n, last := v.nodes[node], uint64(0)
	if n != nil && n.runs[id.Run] != nil {
		last = n.runs[id.Run].last
	} else if n != nil && v.pruned[node] && id.Run < n.first.Run {
		return
	}
	if last < id.Seq {
		v.report.add(CutOff, v.source, "%s; %s shows that the run went that far", missing(node, id.Run, last+1, id.Seq), witness)
	}
}

// finish reports the gaps, and the runs that end before the record which the next run names.
func (v *verifier) finish() {
	for _, node := range slices.Sorted(maps.Keys(v.nodes)) {
		v.finishNode(node)
	}
}

func (v *verifier) finishNode(node uint64) {
	runs := v.nodes[node].runs
	for _, run := range slices.Sorted(maps.Keys(runs)) {
		v.reaches(node, runs[run].after, "the node's next start")
		for _, g := range runs[run].gaps {
			v.report.add(Removed, g.where, "%s", missing(node, run, g.from, g.to))
		}
	}
}

// expire notes that retention has overtaken the verifier, so that the node's next line may be any later one (I7).
func (v *verifier) expire(node uint64) {
	if v.nodes[node] != nil {
		v.finishNode(node)
	}
	delete(v.nodes, node)
	v.pruned[node] = true
}

func missing(node uint64, run int64, from, to uint64) string {
	if from == to {
		return fmt.Sprintf("record %s of node %d is missing", ID{run, from}, node)
	}
	return fmt.Sprintf("records %s to %s of node %d are missing", ID{run, from}, ID{run, to}, node)
}
