package cycle

import (
	"math"
	"slices"
)

// view is the part of a graph in which to search for cycles. If noAdjacentRW is set, a path must
// not have one rw edge directly after another. The search therefore visits states, not nodes: the
// state is 2*node+1 if an rw edge led to the node, and 2*node otherwise. Without noAdjacentRW, only
// even states are used.
type view struct {
	g            *graph
	kinds        kind
	noAdjacentRW bool
}

// step returns the state that is reached from state s along the edge e. It returns false if the view excludes the edge.
func (v *view) step(s int32, e *edge) (int32, bool) {
	if e.kind&(v.kinds|auxiliary) == 0 {
		return 0, false
	}
	switch {
	case !v.noAdjacentRW:
		return 2 * e.to, true
	case e.kind == auxiliary:
		return 2*e.to + s&1, true
	case e.kind == rw:
		return 2*e.to + 1, s&1 == 0
	}
	return 2 * e.to, true
}

// components returns the strongly connected components with more than one state, by Tarjan's algorithm. componentOf[s]
// is the index in sets of a state's component, or -1 if it is in none.
func (v *view) components() (sets [][]int32, componentOf []int32) {
	const closed = math.MaxInt32             // the depth of a state whose component is complete
	var open []int32                         // visited, and not yet in a component
	depth := make([]int32, 2*len(v.g.edges)) // by state: 1 + index in open, closed, or 0 (unvisited)
	componentOf = slices.Repeat([]int32{-1}, len(depth))
	var visit func(s int32) (low int32) // returns the least depth of the open states that s reaches
	visit = func(s int32) (low int32) {
		if depth[s] != 0 {
			return depth[s]
		}
		open = append(open, s)
		low = int32(len(open))
		depth[s] = low
		for _, e := range v.g.edges[s/2] {
			if to, ok := v.step(s, &e); ok {
				low = min(low, visit(to))
			}
		}
		if low < depth[s] {
			return low
		}
		set := open[low-1:]
		open = open[:low-1]
		depth[s] = closed
		if len(set) > 1 {
			for _, m := range set {
				depth[m], componentOf[m] = closed, int32(len(sets))
			}
			sets = append(sets, slices.Sorted(slices.Values(set)))
		}
		return closed
	}
	for t := range v.g.txns {
		visit(2 * t)
	}
	return sets, componentOf
}

// hop is one step of a cycle, from one transaction to the next.
type hop struct {
	from int32
	edge
}

// shortest finds a short cycle within the component whose states are in set, or returns nil. The cycle's first edge has
// one of the kinds in first, and its other edges have the kinds of v. componentOf is a result of view.components.
func (v *view) shortest(set, componentOf []int32, first kind) []hop {
	var best []hop
	limit, effort := len(set), effortMax
	for _, root := range set {
		if root/2 >= v.g.txns || root&1 == 1 {
			continue // start only at the even states of transactions
		}
		cycle, cost := v.cycle(componentOf, root, first, limit)
		if cycle != nil {
			best, limit = cycle, len(cycle)-1
		}
		effort -= cost
		if limit < 2 || effort <= 0 {
			break
		}
	}
	return best
}

// cycle searches breadth first for a shortest cycle through root with at most limit hops. cost is the number of edges
// that it visited.
func (v *view) cycle(componentOf []int32, root int32, first kind, limit int) (_ []hop, cost int) {
	firstHop := *v
	firstHop.kinds = first
	reached := map[int32]hop{} // by state: the state before it, and the edge between them
	frontier := []int32{root}  // the states at the current distance from the root
	for hops := 0; hops < limit && len(frontier) > 0; hops++ {
		var next []int32
		for i := 0; i < len(frontier); i++ {
			from, allowed := frontier[i], v
			if from == root {
				allowed = &firstHop
			}
			for _, e := range v.g.edges[from/2] {
				cost++
				to, ok := allowed.step(from, &e)
				if _, seen := reached[to]; seen || !ok || componentOf[to] != componentOf[root] {
					continue
				}
				reached[to] = hop{from, e}
				switch {
				case to == root:
					return v.trace(reached, root), cost
				case to/2 < v.g.txns:
					next = append(next, to)
				default:
					frontier = append(frontier, to) // an auxiliary node: it adds no hop
				}
			}
		}
		frontier = next
	}
	return nil, cost
}

// trace returns the hops of the cycle that view.cycle has just found, starting at root. It follows reached backwards,
// and leaves out auxiliary nodes.
func (v *view) trace(reached map[int32]hop, root int32) (out []hop) {
	to := root / 2
	for h := reached[root]; ; h = reached[h.from] {
		if from := h.from / 2; from < v.g.txns {
			out = append(out, hop{from, edge{to, h.key, h.at, h.kind}})
			to = from
		}
		if h.from == root {
			slices.Reverse(out)
			return out
		}
	}
}
