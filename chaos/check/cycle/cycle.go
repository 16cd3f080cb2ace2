package cycle

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
)

// Level is the isolation level that a store promises.
type Level string

// The levels.
const (
	SnapshotIsolation Level = "snapshot-isolation"
	Serializable      Level = "serializable"
	// StrictSerializable also requires that each transaction takes effect between its call and its return.
	StrictSerializable Level = "strict-serializable"
)

const (
	// describedMax is the number of anomalies with the same name that get a description. Further ones are only counted.
	describedMax = 5
	// effortMax limits the search for a short cycle in one component: after visiting this many edges, view.shortest
	// returns the best cycle found so far.
	effortMax = 1_000_000
)

// New returns the checker for a level; "" means StrictSerializable. It panics if the level is unknown.
func New(level Level) check.Checker {
	if !slices.Contains([]Level{"", SnapshotIsolation, Serializable, StrictSerializable}, level) {
		panic(fmt.Sprintf("cycle: unknown level %q", level))
	}
	return checker{cmp.Or(level, StrictSerializable)}
}

type checker struct{ level Level }

func (c checker) Check(ops []history.Op) check.Verdict {
	v := check.Verdict{Checker: "cycle-" + string(c.level)}
	h, err := collect(ops)
	v.Ops = len(h.txns)
	if len(h.txns) > 0 {
		v.Workload = h.txns[0].op.Workload
	}
	if err != nil {
		v.Outcome, v.Reason = check.Void, err.Error()
		return v
	}
	f := &findings{h: h, count: map[string]int{}}
	h.inferOrder(f)
	for _, l := range h.lists {
		l.checkInternal(f)
	}
	h.checkLists(f)
	c.findCycles(h, f)

	switch {
	case len(f.names) > 0:
		v.Outcome, v.Reason = check.Fail, fmt.Sprintf("not %s: %s", c.level, f.summary())
		v.Anomalies = f.described
	case !h.anyAppendShown():
		v.Outcome, v.Reason = check.Void, "no read shows an append"
	default:
		v.Outcome = check.Pass
	}
	return v
}

// findings collects anomalies, with a description of the first few of each name.
type findings struct {
	h         *transactions
	names     []string        // in the order in which they were found
	count     map[string]int  // number of anomalies by name
	described []check.Anomaly // the anomalies that have a description
	// covered has one entry for each cycle, lost update, G1b read and misordered append found so far. The entry lists
	// the transactions involved. A component that contains all of them is not searched for less severe cycles.
	covered [][]int32
}

// add counts an anomaly. For the first describedMax anomalies of a name, it calls explain for a description. The
// description must refer to txns as T1, T2 and so on.
func (f *findings) add(name string, txns []int32, explain func() string) {
	if f.count[name] == 0 {
		f.names = append(f.names, name)
	}
	f.count[name]++
	if f.overLimit(name) {
		return
	}
	a := check.Anomaly{Name: name, Text: explain()}
	for _, t := range txns {
		a.Ops = append(a.Ops, *f.h.txns[t].op)
	}
	f.described = append(f.described, a)
}

// addOn adds an anomaly of one list. Its description introduces txns as T1, T2 and so on, then adds the message.
func (f *findings) addOn(l *list, name string, txns []int32, format string, args ...any) {
	f.add(name, txns, func() string {
		return f.h.introduce(txns, map[keyID]bool{l.keyID: true}) + fmt.Sprintf(format, args...)
	})
}

// overLimit reports whether more than describedMax anomalies with this name were found.
func (f *findings) overLimit(name string) bool { return f.count[name] > describedMax }

func (f *findings) summary() string {
	parts := make([]string, len(f.names))
	for i, n := range f.names {
		parts[i] = fmt.Sprintf("%d %s", f.count[n], n)
		if f.overLimit(n) {
			parts[i] = fmt.Sprintf("more than %d %s", describedMax, n)
		}
	}
	return strings.Join(parts, ", ")
}

// transactions is the part of a history that the checker uses. Elsewhere, an int32 identifies a transaction or a list
// by its index in these slices.
type transactions struct {
	txns  []txn
	lists []*list
}

// txn is one transaction that touches a list.
type txn struct {
	op *history.Op
	// committed is true if the transaction was acknowledged, or its outcome is unknown and a read shows one of its
	// appends.
	committed bool
}

func (t *txn) ok() bool { return t.op.Type == history.OK }

// keyID identifies a key of a tenant.
type keyID struct{ tenant, key string }

// collect finds the lists and the transactions that touch them. It fails if the same value is appended to a list twice,
// because a read of that value would not identify the append.
func collect(ops []history.Op) (*transactions, error) {
	h := &transactions{}
	listIndex := map[keyID]int32{}
	for i := range ops {
		if ops[i].Kind != history.Txn {
			continue
		}
		for j := range ops[i].Txn {
			m := &ops[i].Txn[j]
			id := keyID{ops[i].Tenant, m.Key}
			switch m.Part {
			case history.PartAppend:
				if _, ok := listIndex[id]; !ok {
					listIndex[id] = int32(len(h.lists))
					h.lists = append(h.lists, &list{keyID: id, byValue: map[string]int32{}})
				}
			case history.PartWrite, history.PartIncr:
				listIndex[id] = -1 // not a list
			}
		}
	}
	for i := range ops {
		if ops[i].Kind != history.Txn {
			continue
		}
		if err := h.add(&ops[i], listIndex); err != nil {
			return h, err
		}
	}
	return h, nil
}

// add adds op to the transactions if it touches a list. listIndex maps each key to its index in h.lists, or to -1 if
// the key is not a list.
func (h *transactions) add(op *history.Op, listIndex map[keyID]int32) error {
	t := txn{op: op, committed: op.Type == history.OK}
	id := int32(len(h.txns))
	touches := false
	for _, m := range op.Txn {
		k, ok := listIndex[keyID{op.Tenant, m.Key}]
		if !ok || k < 0 {
			continue
		}
		touches = true
		l := h.lists[k]
		switch {
		case m.Part == history.PartAppend:
			if _, twice := l.byValue[m.Value]; twice {
				return fmt.Errorf("%s is appended to %s twice, so a read cannot identify the append",
					quote(m.Value), l)
			}
			l.byValue[m.Value] = int32(len(l.appends))
			l.appends = append(l.appends, element{value: m.Value, txn: id, at: -1})
		case t.ok():
			first := len(l.reads) == 0 || l.reads[len(l.reads)-1].txn != id
			own := int32(len(l.appendsOf(id)))
			l.reads = append(l.reads, read{result: m.List, txn: id, own: own, first: first})
		}
	}
	if touches {
		h.txns = append(h.txns, t)
	}
	return nil
}

// anyAppendShown reports whether any read shows an append.
func (h *transactions) anyAppendShown() bool {
	return slices.ContainsFunc(h.lists, func(l *list) bool { return len(l.order) > 0 })
}
