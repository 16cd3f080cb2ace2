package cycle

import (
	"fmt"
	"slices"
	"strings"
)

// class is a kind of cycle, with a name from Adya's thesis.
type class struct {
	name  string
	kinds kind // the kinds of edges that its cycles may have
	first kind // at least one edge has one of these kinds
	rest  kind // all other edges have one of these kinds
	apart bool // no rw edge comes directly after another
}

// classes returns the classes of cycles, the worst first.
func classes() []class {
	return []class{
		{"G0", ww, ww, ww, false},
		{"G1c", ww | wr, wr, ww | wr, false},
		{"G-single", data, rw, data &^ rw, true},
		{"G-nonadjacent", data, data, data, true},
		{"G2-item", data, data, data, false},
	}
}

// cycles finds the cycles that the level forbids.
func (c checker) cycles(h *transactions, f *findings) {
	kinds := data
	if c.level == StrictSerializable {
		kinds |= process | realtime
	}
	s := &sweep{h: h, f: f, g: h.graph(kinds)}
	whole := view{g: s.g, kinds: kinds, apart: c.level == SnapshotIsolation}
	sets, _ := whole.components()
	for _, when := range []kind{0, process, process | realtime} {
		if when&^kinds != 0 {
			break
		}
		for _, k := range classes() {
			if when == 0 && k.name == "G-single" {
				h.lostUpdates(f)
			}
			if c.level == SnapshotIsolation && k.name == "G2-item" || len(sets) == 0 {
				continue
			}
			s.class(k, when)
		}
	}
}

// sweep searches for the cycles of one class after another.
type sweep struct {
	h *transactions
	f *findings
	g *graph
}

// class reports one cycle of class k in each component for which no worse anomaly was reported. when holds the kinds of
// time edges (process, realtime) that the cycle may use in addition to those of k.
func (s *sweep) class(k class, when kind) {
	v := &view{g: s.g, kinds: k.kinds | when, apart: k.apart}
	sets, of := v.components()
	skip := make([]bool, len(sets))
	for _, c := range s.f.covered {
		for side := range int32(2) {
			if at := of[2*c[0]+side]; at >= 0 && within(c, of, at) {
				skip[at] = true
			}
		}
	}
	rest := *v
	rest.kinds = k.rest | when
	first := k.first
	if first == data {
		first |= when
	}
	found := 0
	for i, set := range sets {
		if skip[i] {
			continue
		}
		if found > describedMax {
			s.f.covered = append(s.f.covered, s.twoOf(set))
			continue
		}
		cycle := rest.shortest(set, of, first)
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
		s.f.add(name(cycle), txns, func() string { return s.h.explain(cycle) })
	}
}

// within tells whether all txns are in component at.
func within(txns, of []int32, at int32) bool {
	for _, t := range txns {
		if of[2*t] != at && of[2*t+1] != at {
			return false
		}
	}
	return true
}

// twoOf returns two transactions of a component.
func (s *sweep) twoOf(set []int32) []int32 {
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

// name returns the name of a cycle's anomaly.
func name(cycle []hop) string {
	var all kind
	reads, row := 0, false
	for i, e := range cycle {
		all |= e.kind
		if e.kind == rw {
			reads++
			row = row || cycle[(i+1)%len(cycle)].kind == rw
		}
	}
	out := "G2-item"
	switch {
	case reads == 0 && all&wr == 0:
		out = "G0"
	case reads == 0:
		out = "G1c"
	case reads == 1:
		out = "G-single"
	case !row:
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
	number := map[int32]int{}
	keys := map[int32]bool{}
	var order []int32
	for _, e := range cycle {
		if number[e.from] == 0 {
			order = append(order, e.from)
			number[e.from] = len(order)
		}
		if e.kind&data != 0 {
			keys[e.key] = true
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
