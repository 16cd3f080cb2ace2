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

	order     []string // the longest valid read of the list; see chooseOrder
	committed []int32  // indexes in list.order of committed appends, ascending
	unshown   []int32  // committed transactions with an append that no read shows, ascending
}

// element is one append to a list.
type element struct {
	value string
	txn   int32
	at    int32 // index in list.order; -1: not there
	stray bool  // the value is in a read that contradicts list.order
}

// read is one step that read a list.
type read struct {
	result []string
	txn    int32
	own    int32 // number of appends to this list that its transaction made before the read
	first  bool  // no earlier step of its transaction read this list
	bad    bool  // the read is anomalous, so later checks ignore it
}

// externalLen returns the length of the list that the read found, without its own transaction's appends.
func (r *read) externalLen() int { return len(r.result) - int(r.own) }

// inferOrder sets each list.order, reports the reads that contradict it, and finds the committed transactions.
func (h *transactions) inferOrder(f *findings) {
	for _, l := range h.lists {
		l.chooseOrder(h)
		reported := map[string]bool{}
		h.reportBadRead(f, l, nil, reported) // checks l.order itself
		for i := range l.reads {
			r := &l.reads[i]
			if got := r.result; len(got) > len(l.order) || !slices.Equal(got, l.order[:len(got)]) {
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
	longest := slices.Clone(l.reads)
	slices.SortStableFunc(longest, func(a, b read) int { return len(b.result) - len(a.result) })
	i := slices.IndexFunc(longest[:min(len(longest), candidateReadsMax)], func(r read) bool {
		_, anomaly := h.firstImpossible(l, r.result)
		return anomaly == ""
	})
	if len(longest) > 0 {
		l.order = longest[max(i, 0)].result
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

// locateAppends sets element.at for the appends in l.order, and element.stray for the appends in reads that contradict
// l.order. Such a read proves that its elements were appended, but does not give their positions. In both cases, a
// transaction of unknown outcome is marked as committed.
func (l *list) locateAppends(h *transactions) {
	for i, v := range l.order {
		if e, ok := l.byValue[v]; ok && l.appends[e].at < 0 {
			l.appends[e].at = int32(i)
			h.markCommitted(l.appends[e].txn)
		}
	}
	for _, r := range l.reads {
		if !r.bad {
			continue
		}
		for _, v := range r.result {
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

// classifyAppends fills in l.committed and l.unshown. Call it after locateAppends has run on all lists.
func (l *list) classifyAppends(h *transactions) {
	for _, e := range l.appends {
		switch committed := h.txns[e.txn].committed; {
		case committed && e.at >= 0:
			l.committed = append(l.committed, e.at)
		case committed && !e.stray:
			l.unshown = append(l.unshown, e.txn)
		}
	}
	slices.Sort(l.committed)
	l.unshown = slices.Compact(l.unshown)
}

// writer returns the transaction that appended l.order[at].
func (l *list) writer(at int32) int32 { return l.appends[l.byValue[l.order[at]]].txn }

// appendsOf returns the appends of one transaction, which are adjacent in l.appends.
func (l *list) appendsOf(t int32) []element {
	i := sort.Search(len(l.appends), func(i int) bool { return l.appends[i].txn >= t })
	j := sort.Search(len(l.appends), func(j int) bool { return l.appends[j].txn > t })
	return l.appends[i:j]
}

// checkInternal reports the reads of l that contradict earlier steps of their own transactions.
func (l *list) checkInternal(f *findings) {
	var first *read // the first read of l in the transaction of r
	for i := range l.reads {
		r := &l.reads[i]
		if r.first {
			first = r
		}
		if problem := l.contradiction(r, first); problem != "" {
			r.bad = true
			f.addOn(l, "internal", []int32{r.txn},
				"T1 read %s of %s, %s.", formatList(r.result), l, problem)
		}
	}
}

// contradiction describes how r contradicts the earlier steps of its transaction, or returns "" if it does not. first
// is the transaction's first read of l, and may be r itself.
func (l *list) contradiction(r, first *read) string {
	var own []string // the values that the transaction appended before r
	for _, e := range l.appendsOf(r.txn)[:r.own] {
		own = append(own, e.value)
	}
	switch n := r.externalLen(); {
	case r != first && !slices.Equal(r.result, slices.Concat(first.result, own[first.own:])):
		return "which is not its earlier read followed by its own appends"
	case r == first && (n < 0 || !slices.Equal(r.result[n:], own)):
		return "which does not end with its own appends"
	case r == first && l.showsLater(r.txn, r.result[:n]):
		return "which has an element that it appended only later"
	}
	return ""
}

// showsLater reports whether a read by t shows a value that t appended only after the read. got is the result of the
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
