package cycle

import (
	"cmp"
	"slices"

	"github.com/vipkv/vipkv/chaos/history"
)

// kind is the reason why one transaction must come before another. Its values are bits of a set.
type kind uint8

const (
	ww   kind = 1 << iota
	tail      // ww to an append that no read shows
	wr
	rw
	process
	realtime
	// pass leaves an auxiliary node. The edge by which the path left the last transaction has the reason.
	pass
)

// data is the set of kinds that follow from the contents of lists, not from time.
const data = ww | tail | wr | rw

// edge says that its target, the node to, comes after its source. Nodes below graph.txns are transactions.
type edge struct {
	to   int32
	key  int32 // the list, for kinds in data
	at   int32 // index in versions of the later append; len(versions) if no read shows it
	kind kind
}

// graph holds the order constraints between transactions. Auxiliary nodes keep its size linear in that of the
// history where many transactions precede many others.
type graph struct {
	txns  int32    // number of transactions
	edges [][]edge // by the node at which they start
}

// node adds an auxiliary node.
func (g *graph) node() int32 {
	g.edges = append(g.edges, nil)
	return int32(len(g.edges) - 1)
}

func (g *graph) edge(from int32, e edge) {
	if from != e.to {
		g.edges[from] = append(g.edges[from], e)
	}
}

// graph builds the constraints of the given kinds.
func (h *transactions) graph(kinds kind) *graph {
	g := &graph{txns: int32(len(h.txns)), edges: make([][]edge, len(h.txns))}
	for k := range h.keys {
		h.dependencies(g, int32(k))
	}
	if kinds&process != 0 {
		h.sessions(g)
	}
	if kinds&realtime != 0 {
		h.clock(g)
	}
	return g
}

// dependencies adds the edges of one list.
func (h *transactions) dependencies(g *graph, key int32) {
	l := h.keys[key]
	end := ending{g: g, l: l, key: key}
	end.build()
	// precede adds an edge from t to the writer of l.valid[i] or, after the last one, to the appends that no read shows.
	precede := func(t int32, i int, shown, unshown kind) {
		if i < len(l.valid) {
			g.edge(t, edge{l.writer(l.valid[i]), key, l.valid[i], shown})
		} else {
			end.follow(t, unshown)
		}
	}
	for i, at := range l.valid {
		precede(l.writer(at), i+1, ww, tail)
	}
	for _, r := range l.reads {
		if r.bad || !r.first {
			continue
		}
		seen, _ := slices.BinarySearch(l.valid, int32(h.outside(&r)))
		if seen > 0 {
			at := l.valid[seen-1]
			g.edge(l.writer(at), edge{r.txn, key, at, wr})
		}
		precede(r.txn, seen, rw, rw)
	}
}

// ending represents the transactions with appends that no read shows. They come after all appends in versions, but
// their order among themselves is unknown.
type ending struct {
	g   *graph
	l   *list
	key int32
	// up[i] has edges to the transactions 0..i of unshown, down[i] to those from i on.
	up, down []int32
}

func (e *ending) build() {
	for i, t := range e.l.unshown {
		e.up, e.down = append(e.up, e.g.node()), append(e.down, e.g.node())
		e.g.edge(e.up[i], edge{to: t, kind: pass})
		e.g.edge(e.down[i], edge{to: t, kind: pass})
		if i > 0 {
			e.g.edge(e.up[i], edge{to: e.up[i-1], kind: pass})
			e.g.edge(e.down[i-1], edge{to: e.down[i], kind: pass})
		}
	}
}

// follow adds edges from t to all transactions of unshown except t itself.
func (e *ending) follow(t int32, k kind) {
	at := int32(len(e.l.versions))
	i, self := slices.BinarySearch(e.l.unshown, t)
	if i > 0 {
		e.g.edge(t, edge{e.up[i-1], e.key, at, k})
	}
	if self {
		i++
	}
	if i < len(e.down) {
		e.g.edge(t, edge{e.down[i], e.key, at, k})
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

// sessions adds edges between the successive transactions of each client. A transaction of unknown outcome precedes
// no other: it may still take effect later.
func (h *transactions) sessions(g *graph) {
	last := map[int]int32{}
	for _, t := range h.byInvoke() {
		op := h.txns[t].op
		if before, ok := last[op.Client]; ok && h.txns[before].op.Return <= op.Invoke {
			g.edge(before, edge{to: t, kind: process})
		}
		if op.Type == history.OK {
			last[op.Client] = t
		}
	}
}

// clock adds edges from every transaction to those invoked after it had returned. They lead through a chain of
// nodes, one for each return, to keep the graph small.
func (h *transactions) clock(g *graph) {
	calls := h.byInvoke()
	var returns []int32
	for _, t := range calls {
		if h.txns[t].ok() {
			returns = append(returns, t)
		}
	}
	slices.SortStableFunc(returns, func(x, y int32) int {
		return cmp.Compare(h.txns[x].op.Return, h.txns[y].op.Return)
	})
	chain, n := int32(-1), 0
	for _, t := range calls {
		for n < len(returns) && h.txns[returns[n]].op.Return < h.txns[t].op.Invoke {
			next := g.node()
			g.edge(returns[n], edge{to: next, kind: realtime})
			if chain >= 0 {
				g.edge(chain, edge{to: next, kind: pass})
			}
			chain = next
			n++
		}
		if chain >= 0 {
			g.edge(chain, edge{to: t, kind: pass})
		}
	}
}
