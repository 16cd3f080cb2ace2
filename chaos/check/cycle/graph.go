package cycle

import (
	"cmp"
	"slices"

	"github.com/vipkv/vipkv/chaos/history"
)

// kind is the reason why one transaction must come before another. Each kind is one bit, so a kind
// value can also hold a set of kinds.
type kind uint8

const (
	ww        kind = 1 << iota // the package comment defines ww, wr, rw, process and realtime
	wwUnshown                  // a ww edge whose target is an unshown append
	wr
	rw
	process
	realtime
	// auxiliary marks edges that start at an auxiliary node (see graph). A path between two
	// transactions through auxiliary nodes counts as one edge, with the kind of its first edge.
	auxiliary
)

// dataKinds is the set of kinds that follow from the contents of lists, not from time.
const dataKinds = ww | wwUnshown | wr | rw

// edge says that its target node must come after its source node. A node with a number below graph.txns is a
// transaction, and the number is its index in transactions.txns.
type edge struct {
	to  int32
	key int32 // for dataKinds: the index of the list in transactions.lists
	// at is the index in list.order of the target's append, or len(list.order) if no read shows that append. For a wr
	// edge, it is the index of the source's append that the target read.
	at   int32
	kind kind
}

// graph holds the order constraints between transactions. If many transactions precede many others,
// their edges go through auxiliary nodes, which are not transactions. This keeps the size of the
// graph linear in the size of the history.
type graph struct {
	txns  int32    // number of transactions
	edges [][]edge // the outgoing edges of each node
}

// addNode adds an auxiliary node.
func (g *graph) addNode() int32 {
	g.edges = append(g.edges, nil)
	return int32(len(g.edges) - 1)
}

func (g *graph) addEdge(from int32, e edge) {
	if from != e.to {
		g.edges[from] = append(g.edges[from], e)
	}
}

// graph builds the graph. It always has the edges of dataKinds, and process and realtime edges if kinds has them.
func (h *transactions) graph(kinds kind) *graph {
	g := &graph{txns: int32(len(h.txns)), edges: make([][]edge, len(h.txns))}
	for k := range h.lists {
		h.addDataEdges(g, int32(k))
	}
	if kinds&process != 0 {
		h.addProcessEdges(g)
	}
	if kinds&realtime != 0 {
		h.addRealtimeEdges(g)
	}
	return g
}

// addDataEdges adds the edges of one list.
func (h *transactions) addDataEdges(g *graph, key int32) {
	l := h.lists[key]
	unshown := unshownWriters{g: g, l: l, key: key}
	unshown.build()
	// precede adds an edge from t to the writer of l.committed[i], with the kind shownKind. If i is past the end of
	// l.committed, it instead adds edges from t to all of l.unshown, with the kind unshownKind.
	precede := func(t int32, i int, shownKind, unshownKind kind) {
		if i < len(l.committed) {
			g.addEdge(t, edge{l.writer(l.committed[i]), key, l.committed[i], shownKind})
		} else {
			unshown.addEdgesFrom(t, unshownKind)
		}
	}
	for i, at := range l.committed {
		precede(l.writer(at), i+1, ww, wwUnshown)
	}
	for _, r := range l.reads {
		if r.bad || !r.first {
			continue
		}
		// seen is the number of committed appends in the result.
		seen, _ := slices.BinarySearch(l.committed, int32(r.externalLen()))
		if seen > 0 {
			at := l.committed[seen-1]
			g.addEdge(l.writer(at), edge{r.txn, key, at, wr})
		}
		precede(r.txn, seen, rw, rw)
	}
}

// unshownWriters represents the transactions with appends that no read shows. They come after all appends in
// list.order, but their order among themselves is unknown.
type unshownWriters struct {
	g   *graph
	l   *list
	key int32
	// prefix[i] is an auxiliary node that reaches l.unshown[:i+1]; suffix[i] reaches l.unshown[i:].
	prefix, suffix []int32
}

// build creates the auxiliary nodes in prefix and suffix, with their edges.
func (e *unshownWriters) build() {
	for i, t := range e.l.unshown {
		e.prefix, e.suffix = append(e.prefix, e.g.addNode()), append(e.suffix, e.g.addNode())
		e.g.addEdge(e.prefix[i], edge{to: t, kind: auxiliary})
		e.g.addEdge(e.suffix[i], edge{to: t, kind: auxiliary})
		if i > 0 {
			e.g.addEdge(e.prefix[i], edge{to: e.prefix[i-1], kind: auxiliary})
			e.g.addEdge(e.suffix[i-1], edge{to: e.suffix[i], kind: auxiliary})
		}
	}
}

// addEdgesFrom adds edges from t to all transactions in list.unshown except t itself.
func (e *unshownWriters) addEdgesFrom(t int32, k kind) {
	at := int32(len(e.l.order))
	i, self := slices.BinarySearch(e.l.unshown, t)
	if i > 0 {
		e.g.addEdge(t, edge{e.prefix[i-1], e.key, at, k})
	}
	if self {
		i++
	}
	if i < len(e.suffix) {
		e.g.addEdge(t, edge{e.suffix[i], e.key, at, k})
	}
}

// byInvoke returns the committed transactions in the order of their invocation.
func (h *transactions) byInvoke() []int32 {
	var ids []int32
	for t := range h.txns {
		if h.txns[t].committed {
			ids = append(ids, int32(t))
		}
	}
	slices.SortStableFunc(ids, func(a, b int32) int {
		return cmp.Compare(h.txns[a].op.Invoke, h.txns[b].op.Invoke)
	})
	return ids
}

// addProcessEdges adds edges between the successive transactions of each client. A transaction of unknown outcome
// precedes no other: it may still take effect later.
func (h *transactions) addProcessEdges(g *graph) {
	last := map[int]int32{}
	for _, t := range h.byInvoke() {
		op := h.txns[t].op
		if before, ok := last[op.Client]; ok && h.txns[before].op.Return <= op.Invoke {
			g.addEdge(before, edge{to: t, kind: process})
		}
		if op.Type == history.OK {
			last[op.Client] = t
		}
	}
}

// addRealtimeEdges adds edges from each acknowledged transaction to all transactions that were invoked after it had
// returned. To keep the graph small, the edges go through a chain of auxiliary nodes, one for each return.
func (h *transactions) addRealtimeEdges(g *graph) {
	calls := h.byInvoke()
	returns := slices.DeleteFunc(slices.Clone(calls), func(t int32) bool { return !h.txns[t].ok() })
	slices.SortStableFunc(returns, func(x, y int32) int {
		return cmp.Compare(h.txns[x].op.Return, h.txns[y].op.Return)
	})
	chain, n := int32(-1), 0 // the newest node of the chain, and the length of the chain
	for _, t := range calls {
		for n < len(returns) && h.txns[returns[n]].op.Return < h.txns[t].op.Invoke {
			next := g.addNode()
			g.addEdge(returns[n], edge{to: next, kind: realtime})
			if chain >= 0 {
				g.addEdge(chain, edge{to: next, kind: auxiliary})
			}
			chain = next
			n++
		}
		if chain >= 0 {
			g.addEdge(chain, edge{to: t, kind: auxiliary})
		}
	}
}
