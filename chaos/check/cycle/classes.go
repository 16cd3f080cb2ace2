package cycle

import (
	"fmt"
	"slices"
	"strings"
)

// class is a kind of cycle, with a name from Adya's thesis.
type class struct {
	name         string
	first        kind // at least one edge has one of these kinds; the search starts with that edge
	rest         kind // all other edges have one of these kinds
	noAdjacentRW bool // no rw edge comes directly after another
}

// classes returns the classes of cycles, the worst first.
func classes() []class {
	return []class{
		{"G0", ww, ww, false},
		{"G1c", wr, ww | wr, false},
		{"G-single", rw, dataKinds &^ rw, true},
		{"G-nonadjacent", dataKinds, dataKinds, true},
		{"G2-item", dataKinds, dataKinds, false},
	}
}

// findCycles finds the cycles that the level forbids.
func (c checker) findCycles(h *transactions, f *findings) {
	kinds := dataKinds
	if c.level == StrictSerializable {
		kinds |= process | realtime
	}
	s := &cycleSearch{h: h, f: f, g: h.graph(kinds)}
	whole := view{g: s.g, kinds: kinds, noAdjacentRW: c.level == SnapshotIsolation}
	components, _ := whole.components() // without a component, there is no cycle
	for _, timeKinds := range []kind{0, process, process | realtime} {
		if timeKinds&^kinds != 0 {
			break // the level ignores these edges
		}
		for _, k := range classes() {
			if timeKinds == 0 && k.name == "G-single" {
				h.reportLostUpdates(f) // they rank between G1c and G-single
			}
			permitted := c.level == SnapshotIsolation && k.name == "G2-item"
			if !permitted && len(components) > 0 {
				s.reportClass(k, timeKinds)
			}
		}
	}
}

// cycleSearch searches for the cycles of one class after another.
type cycleSearch struct {
	h *transactions
	f *findings
	g *graph
}

// reportClass reports one cycle of class k in each strongly connected component. It skips the components that contain
// an anomaly found earlier, so the caller must go through the classes worst first. The cycle may use the edges of k,
// and also those of timeKinds (process, realtime).
func (s *cycleSearch) reportClass(k class, timeKinds kind) {
	v := &view{g: s.g, kinds: k.first | k.rest | timeKinds, noAdjacentRW: k.noAdjacentRW}
	sets, componentOf := v.components()
	skip := make([]bool, len(sets))
	for _, txns := range s.f.covered {
		for side := range int32(2) { // a transaction has two states; see view
			if at := componentOf[2*txns[0]+side]; at >= 0 && within(txns, componentOf, at) {
				skip[at] = true
			}
		}
	}
	rest := *v
	rest.kinds = k.rest | timeKinds
	first := k.first
	if first == dataKinds {
		first |= timeKinds
	}
	found := 0
	for i, set := range sets {
		if skip[i] {
			continue
		}
		if found > describedMax { // further cycles would not be described, so skip the search
			s.f.covered = append(s.f.covered, s.sampleTxns(set))
			continue
		}
		cycle := rest.shortest(set, componentOf, first)
		if cycle == nil {
			continue
		}
		found++
		cycle = s.h.rotate(cycle)
		txns := make([]int32, len(cycle))
		for j := range cycle {
			txns[j] = cycle[j].from
		}
		s.f.covered = append(s.f.covered, txns)
		s.f.add(anomalyName(cycle), txns, func() string { return s.h.explain(cycle) })
	}
}

// within reports whether all txns are in the given component.
func within(txns, componentOf []int32, component int32) bool {
	return !slices.ContainsFunc(txns, func(t int32) bool {
		return componentOf[2*t] != component && componentOf[2*t+1] != component
	})
}

// sampleTxns returns two transactions of a component in which no cycle was searched for. The caller adds them to
// findings.covered instead of a cycle, so that the searches for less severe classes skip the component.
func (s *cycleSearch) sampleTxns(set []int32) []int32 {
	var out []int32
	for _, state := range set {
		if t := state / 2; t < s.g.txns && (len(out) == 0 || out[0] != t) {
			if out = append(out, t); len(out) == 2 {
				break
			}
		}
	}
	return out
}

// anomalyName returns the name of a cycle's anomaly.
func anomalyName(cycle []hop) string {
	var all kind
	rwEdges, adjacent := 0, false
	for i, e := range cycle {
		all |= e.kind
		if e.kind == rw {
			rwEdges++
			adjacent = adjacent || cycle[(i+1)%len(cycle)].kind == rw
		}
	}
	out := "G2-item"
	switch {
	case rwEdges == 0 && all&wr == 0:
		out = "G0"
	case rwEdges == 0:
		out = "G1c"
	case rwEdges == 1:
		out = "G-single"
	case !adjacent:
		out = "G-nonadjacent"
	}
	switch {
	case all&realtime != 0:
		out += "-realtime"
	case all&process != 0:
		out += "-process"
	}
	return out
}

// rotate rotates a cycle so that it begins with the transaction that was invoked first.
func (h *transactions) rotate(cycle []hop) []hop {
	first := 0
	for i := range cycle {
		if h.txns[cycle[i].from].op.Invoke < h.txns[cycle[first].from].op.Invoke {
			first = i
		}
	}
	return slices.Concat(cycle[first:], cycle[:first])
}

// explain describes a cycle: its transactions, and why each comes before the next.
func (h *transactions) explain(cycle []hop) string {
	var b strings.Builder
	number := map[int32]int{} // for each transaction, the n in its name Tn
	keys := map[keyID]bool{}
	var order []int32
	for _, e := range cycle {
		if number[e.from] == 0 {
			order = append(order, e.from)
			number[e.from] = len(order)
		}
		if e.kind&dataKinds != 0 {
			keys[h.lists[e.key].keyID] = true
		}
	}
	b.WriteString(h.introduce(order, keys))
	for _, e := range cycle {
		fmt.Fprintf(&b, "%s, so T%d comes before T%d.\n",
			h.reason(e, number), number[e.from], number[e.to])
	}
	fmt.Fprintf(&b, "That is a cycle: no order of these transactions explains their results.")
	return b.String()
}
