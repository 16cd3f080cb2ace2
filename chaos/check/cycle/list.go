package cycle

import (
	"slices"
	"sort"

	"github.com/vipkv/vipkv/chaos/history"
)

// candidateReadsMax is the maximum number of reads of one list that chooseOrder examines.
const candidateReadsMax = 64

// list is a key to which transactions append.
type list struct {
	keyID
	appends []element        // all appends to the list, ordered by transaction, then by step
	byValue map[string]int32 // index in appends of each value
	reads   []read           // the reads of the list by acknowledged transactions

	// order is the longest valid read of the list. appendIndex[i] is the index in appends of order[i], or -1 if no
	// transaction appended that value or the value occurs earlier in order.
	order       []string
	appendIndex []int32
	committed   []int32 // indexes in list.order of committed appends, ascending
	unshown     []int32 // committed transactions with an append that no read shows, ascending

	// curTxn is the transaction that transactions.checkInternal is checking. The fields below describe that transaction.
	curTxn  int32
	own     []string // the values that the transaction has appended so far
	hasRead bool     // the transaction has read this list
	initial []string // the result of its first read of this list
	since   int      // own[since:] was appended after the first read
}

// element is one append.
type element struct {
	value   string
	txn     int32
	at      int32 // index in list.order; -1: not there
	notLast bool  // its transaction appended to this list again later
	stray   bool  // the value is in a read that contradicts list.order
}

// read is one step that read a list.
type read struct {
	txn, step int32
	own       int32 // how many trailing elements of the result are the reader's own appends
	first     bool  // no earlier step of its transaction read this list
	bad       bool  // the read shows an anomaly, so later checks ignore it
}

func (h *transactions) result(r *read) []string { return h.txns[r.txn].op.Txn[r.step].List }

// externalLen returns the length of the list that a read found, without its own transaction's appends.
func (h *transactions) externalLen(r *read) int { return len(h.result(r)) - int(r.own) }

// inferOrder sets each list.order, reports the reads that contradict it, and finds the committed transactions.
func (h *transactions) inferOrder(f *findings) {
	for _, l := range h.lists {
		l.chooseOrder(h)
		reported := map[string]bool{}
		h.reportBadRead(f, l, nil, reported)
		for i := range l.reads {
			r := &l.reads[i]
			if got := h.result(r); len(got) > len(l.order) || !slices.Equal(got, l.order[:len(got)]) {
				r.bad = true
				h.reportBadRead(f, l, r, reported)
			}
		}
		l.locateAppends(h)
	}
	for _, l := range h.lists {
		l.classifyAppends(h)
	}
}

// chooseOrder sets l.order to the longest read without an impossible element (see transactions.firstImpossible). If
// none of the candidateReadsMax longest reads qualifies, it takes the longest read.
func (l *list) chooseOrder(h *transactions) {
	sorted := make([]*read, len(l.reads))
	for i := range l.reads {
		sorted[i] = &l.reads[i]
	}
	slices.SortStableFunc(sorted, func(a, b *read) int { return len(h.result(b)) - len(h.result(a)) })
	for i, r := range sorted {
		if i == candidateReadsMax {
			break
		}
		got := h.result(r)
		if i == 0 {
			l.order = got
		}
		if _, anomaly := h.firstImpossible(l, got); anomaly == "" {
			l.order = got
			return
		}
	}
}

// firstImpossible returns the first element of got, a read of l, that no correct store could return: an element that
// was never appended, occurs twice, or was appended by a failed transaction. It also returns the name of the anomaly,
// or "" if there is no such element.
func (h *transactions) firstImpossible(l *list, got []string) (value, name string) {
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

// locateAppends fills in l.appendIndex, and marks transactions of unknown outcome as committed if a
// read shows one of their appends. A read that contradicts list.order also proves that its elements
// were appended, but does not give their positions. Those elements are marked stray.
func (l *list) locateAppends(h *transactions) {
	l.appendIndex = make([]int32, len(l.order))
	for i, v := range l.order {
		e, ok := l.byValue[v]
		if !ok || l.appends[e].at >= 0 {
			l.appendIndex[i] = -1
			continue
		}
		l.appendIndex[i] = e
		l.appends[e].at = int32(i)
		h.markCommitted(l.appends[e].txn)
	}
	for i := range l.reads {
		if !l.reads[i].bad {
			continue
		}
		for _, v := range h.result(&l.reads[i]) {
			if e, ok := l.byValue[v]; ok {
				l.appends[e].stray = true
				h.markCommitted(l.appends[e].txn)
			}
		}
	}
}

// markCommitted marks a transaction of unknown outcome as committed, because a read shows its append.
func (h *transactions) markCommitted(t int32) {
	if h.txns[t].op.Type == history.Info {
		h.txns[t].committed = true
	}
}

// classifyAppends fills in l.committed, l.unshown and element.notLast. Call it after locateAppends of all lists.
func (l *list) classifyAppends(h *transactions) {
	for i, e := range l.appendIndex {
		if e >= 0 && h.txns[l.appends[e].txn].committed {
			l.committed = append(l.committed, int32(i))
		}
	}
	for i := range l.appends {
		e := &l.appends[i]
		e.notLast = i+1 < len(l.appends) && l.appends[i+1].txn == e.txn
		if e.at >= 0 || e.stray || !h.txns[e.txn].committed {
			continue
		}
		if n := len(l.unshown); n == 0 || l.unshown[n-1] != e.txn {
			l.unshown = append(l.unshown, e.txn)
		}
	}
}

// writer returns the transaction that appended l.order[at].
func (l *list) writer(at int32) int32 { return l.appends[l.appendIndex[at]].txn }

// appendsOf returns the appends of one transaction, which are adjacent in l.appends.
func (l *list) appendsOf(t int32) []element {
	i := sort.Search(len(l.appends), func(i int) bool { return l.appends[i].txn >= t })
	j := i
	for j < len(l.appends) && l.appends[j].txn == t {
		j++
	}
	return l.appends[i:j]
}

// checkInternal finds transactions that contradict themselves. It also sets read.own and read.first.
func (h *transactions) checkInternal(f *findings) {
	at := make([]int, len(h.lists)) // index of the next read of each list
	for t := range h.txns {
		x := &h.txns[t]
		for step, k := range x.keys {
			if k < 0 {
				continue
			}
			l := h.lists[k]
			if l.curTxn != int32(t) {
				l.curTxn, l.own, l.hasRead = int32(t), l.own[:0], false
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
	got := h.result(r)
	r.first = !l.hasRead
	what := ""
	if l.hasRead {
		own := l.own[l.since:]
		n := len(l.initial)
		if len(got) != n+len(own) || !slices.Equal(got[:n], l.initial) || !slices.Equal(got[n:], own) {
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
	if !l.hasRead {
		l.hasRead, l.initial, l.since = true, got, len(l.own)
	}
	if what == "" {
		return
	}
	r.bad = true
	f.addOn(l, "internal", []int32{r.txn}, "T1 read %s of %s, %s.", formatList(got), l, what)
}

// showsLater tells whether a read by t shows a value that t appended only after the read. got is the result of the
// read, with t's earlier appends removed from its end.
func (l *list) showsLater(t int32, got []string) bool {
	for _, e := range l.appendsOf(t) {
		known := e.at >= 0 && int(e.at) < len(got) && got[e.at] == e.value
		if known || e.at < 0 && slices.Contains(got, e.value) {
			return true
		}
	}
	return false
}
