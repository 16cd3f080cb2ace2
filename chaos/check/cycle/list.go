package cycle

import (
	"slices"
	"sort"

	"github.com/vipkv/vipkv/chaos/history"
)

// candidates is the maximum number of reads of one list that choose examines.
const candidates = 64

// list is a key to which transactions append.
type list struct {
	place
	appends []element        // of all transactions, in the order of the history and of their steps
	byValue map[string]int32 // index in appends of each value
	reads   []read           // of acknowledged transactions

	// versions is the longest valid read of the list. owner[i] is the index in appends of versions[i], or -1 if no
	// transaction appended it or it is a duplicate.
	versions []string
	owner    []int32
	valid    []int32 // the indexes of versions with a committed owner, ascending
	unshown  []int32 // transactions, ascending, with a committed append that is not in versions

	// turn is the transaction that transactions.internal is checking. The fields below describe that transaction.
	turn  int32
	own   []string // the values that it has appended so far
	known bool     // it has read this list
	base  []string // the result of its first read of this list
	since int      // own[since:] was appended after the read of base
}

// element is one append.
type element struct {
	value string
	txn   int32
	at    int32 // index in versions; -1: not there
	more  bool  // its transaction appended to this list again later
	stray bool  // it is in a read that contradicts versions
}

// read is one step that read a list.
type read struct {
	txn, step int32
	own       int32 // number of elements at its end that its transaction had appended before
	first     bool  // no earlier step of its transaction read this list
	bad       bool  // an anomaly was reported for it, and it is not used further
}

func (h *transactions) seen(r *read) []string { return h.txns[r.txn].op.Txn[r.step].List }

// outside returns the length of the list that a read found, without its own transaction's appends.
func (h *transactions) outside(r *read) int { return len(h.seen(r)) - int(r.own) }

// order finds versions for every list, reports the reads that contradict it, and finds the committed transactions.
func (h *transactions) order(f *findings) {
	for _, l := range h.keys {
		l.choose(h)
		reported := map[string]bool{}
		h.reportFaults(f, l, nil, reported)
		for i := range l.reads {
			r := &l.reads[i]
			if got := h.seen(r); len(got) > len(l.versions) || !slices.Equal(got, l.versions[:len(got)]) {
				r.bad = true
				h.reportFaults(f, l, r, reported)
			}
		}
		l.index(h)
	}
	for _, l := range h.keys {
		l.arrange(h)
	}
}

// choose sets versions to the longest read without an impossible element (see transactions.fault). If it finds none, it
// takes the longest read.
func (l *list) choose(h *transactions) {
	byLength := make([]*read, len(l.reads))
	for i := range l.reads {
		byLength[i] = &l.reads[i]
	}
	slices.SortStableFunc(byLength, func(a, b *read) int { return len(h.seen(b)) - len(h.seen(a)) })
	for i, r := range byLength {
		if i == candidates {
			break
		}
		got := h.seen(r)
		if i == 0 {
			l.versions = got
		}
		if _, fault := h.fault(l, got); fault == "" {
			l.versions = got
			return
		}
	}
}

// fault returns the first element of a list that cannot be there, and the name of the anomaly.
func (h *transactions) fault(l *list, got []string) (value, name string) {
	seen := make(map[int32]bool, len(got))
	for _, v := range got {
		e, ok := l.byValue[v]
		switch {
		case !ok:
			return v, "garbage-read"
		case seen[e]:
			return v, "duplicate-elements"
		case h.txns[l.appends[e].txn].op.Type == history.Fail:
			return v, "G1a"
		}
		seen[e] = true
	}
	return "", ""
}

// index finds the owners of versions, and marks transactions of unknown outcome as committed if a read shows them.
// A read that contradicts versions shows its elements too, but not their place.
func (l *list) index(h *transactions) {
	l.owner = make([]int32, len(l.versions))
	for i, v := range l.versions {
		e, ok := l.byValue[v]
		if !ok || l.appends[e].at >= 0 {
			l.owner[i] = -1
			continue
		}
		l.owner[i] = e
		l.appends[e].at = int32(i)
		h.show(l.appends[e].txn)
	}
	for i := range l.reads {
		if !l.reads[i].bad {
			continue
		}
		for _, v := range h.seen(&l.reads[i]) {
			if e, ok := l.byValue[v]; ok {
				l.appends[e].stray = true
				h.show(l.appends[e].txn)
			}
		}
	}
}

// show marks a transaction of unknown outcome as committed, because a read shows its append.
func (h *transactions) show(t int32) {
	if h.txns[t].op.Type == history.Info {
		h.txns[t].committed = true
	}
}

// arrange fills in valid, more and unshown. It needs to know which transactions committed.
func (l *list) arrange(h *transactions) {
	for i, e := range l.owner {
		if e >= 0 && h.txns[l.appends[e].txn].committed {
			l.valid = append(l.valid, int32(i))
		}
	}
	for i := range l.appends {
		e := &l.appends[i]
		e.more = i+1 < len(l.appends) && l.appends[i+1].txn == e.txn
		if e.at >= 0 || e.stray || !h.txns[e.txn].committed {
			continue
		}
		if n := len(l.unshown); n == 0 || l.unshown[n-1] != e.txn {
			l.unshown = append(l.unshown, e.txn)
		}
	}
}

// writer returns the transaction that appended versions[at].
func (l *list) writer(at int32) int32 { return l.appends[l.owner[at]].txn }

// of returns the appends of one transaction, which are adjacent in appends.
func (l *list) of(t int32) []element {
	i := sort.Search(len(l.appends), func(i int) bool { return l.appends[i].txn >= t })
	j := i
	for j < len(l.appends) && l.appends[j].txn == t {
		j++
	}
	return l.appends[i:j]
}

// internal finds transactions that contradict themselves. It also sets the fields own and first of every read.
func (h *transactions) internal(f *findings) {
	at := make([]int, len(h.keys)) // index of the next read of each list
	for t := range h.txns {
		x := &h.txns[t]
		for step, k := range x.keys {
			if k < 0 {
				continue
			}
			l := h.keys[k]
			if l.turn != int32(t) {
				l.turn, l.own, l.known = int32(t), l.own[:0], false
			}
			if x.op.Txn[step].Part == history.PartAppend {
				l.own = append(l.own, x.op.Txn[step].Value)
				continue
			}
			if !x.ok() {
				continue
			}
			r := &l.reads[at[k]]
			at[k]++
			h.checkOwnSteps(f, l, r)
		}
	}
}

// checkOwnSteps checks a read against the earlier steps of its own transaction.
func (h *transactions) checkOwnSteps(f *findings, l *list, r *read) {
	got := h.seen(r)
	r.first = !l.known
	what := ""
	if l.known {
		added := l.own[l.since:]
		n := len(l.base)
		if len(got) != n+len(added) || !slices.Equal(got[:n], l.base) || !slices.Equal(got[n:], added) {
			what = "which is not its earlier read followed by its own appends"
		}
	} else {
		n := len(got) - len(l.own)
		switch {
		case n < 0 || !slices.Equal(got[n:], l.own):
			what = "which does not end with its own appends"
		case l.showsLater(r.txn, got[:n]):
			what = "which has an element that it appended only later"
		default:
			r.own = int32(len(l.own))
		}
	}
	if !l.known {
		l.known, l.base, l.since = true, got, len(l.own)
	}
	if what == "" {
		return
	}
	r.bad = true
	f.addOn(l, "internal", []int32{r.txn}, "T1 read %s of %s, %s.", show(got), l, what)
}

// showsLater tells whether a list that t read has an element that t appends only later.
func (l *list) showsLater(t int32, got []string) bool {
	for _, e := range l.of(t) {
		known := e.at >= 0 && int(e.at) < len(got) && got[e.at] == e.value
		if known || e.at < 0 && slices.Contains(got, e.value) {
			return true
		}
	}
	return false
}
