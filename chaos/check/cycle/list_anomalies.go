package cycle

import "slices"

// reportBadRead reports why read r is not a prefix of l.order. If r is nil, it reports an impossible element of l.order
// itself. reported holds the impossible elements that were reported already; each is reported only once.
func (h *transactions) reportBadRead(f *findings, l *list, r *read, reported map[string]bool) {
	got := l.order
	if r != nil {
		got = r.result
	}
	value, name := h.firstImpossible(l, got)
	if name == "" && r != nil {
		other := l.conflictingRead(got)
		f.addOn(l, "incompatible-order", []int32{r.txn, other.txn},
			"T1 read %s of %s, and T2 read %s: neither is a prefix of the other.",
			formatList(got), l, formatList(other.result))
	}
	if name == "" || reported[value] {
		return
	}
	reported[value] = true
	var writer []int32
	why := "but no transaction appended %s."
	switch name {
	case "duplicate-elements":
		why = "which has %s twice, but it was appended once."
	case "G1a":
		writer, why = []int32{l.appends[l.byValue[value]].txn}, "but T2 appended %s, and failed."
	}
	if r == nil {
		r = l.witness(value, name == "duplicate-elements")
	}
	f.addOn(l, name, append([]int32{r.txn}, writer...),
		"T1 read %s of %s, "+why, formatList(r.result), l, quote(value))
}

// shortestRead returns the shortest read of l whose result satisfies match, or nil.
func (l *list) shortestRead(match func(result []string) bool) (best *read) {
	for i, r := range l.reads {
		if (best == nil || len(r.result) < len(best.result)) && match(r.result) {
			best = &l.reads[i]
		}
	}
	return best
}

// witness returns the shortest read that contains value, or that contains it twice if twice is set.
func (l *list) witness(value string, twice bool) *read {
	return l.shortestRead(func(result []string) bool {
		i := slices.Index(result, value)
		return i >= 0 && (!twice || slices.Contains(result[i+1:], value))
	})
}

// conflictingRead returns a read that contradicts got. It finds the first position at which got differs from l.order,
// and returns the shortest read that has the element of l.order at that position.
func (l *list) conflictingRead(got []string) *read {
	same := 0
	for same < len(got) && same < len(l.order) && got[same] == l.order[same] {
		same++
	}
	return l.shortestRead(func(result []string) bool {
		return same < len(result) && len(result) <= len(l.order) && result[same] == l.order[same]
	})
}

// checkLists reports the anomalies of single lists: appends out of order (see reportMisordered), and reads that end
// between two appends of one transaction.
func (h *transactions) checkLists(f *findings) {
	for _, l := range h.lists {
		reported := h.reportMisordered(f, l)
		for _, r := range l.reads {
			n := r.externalLen()
			if r.bad || !r.first || n == 0 {
				continue
			}
			i, ok := l.byValue[l.order[n-1]]
			if !ok || int(l.appends[i].at) != n-1 {
				continue // the element is impossible, which inferOrder has reported
			}
			e := &l.appends[i]
			all := l.appendsOf(e.txn)
			last := &all[len(all)-1]
			if e != last && e.txn != r.txn && h.txns[e.txn].committed && !reported[e.txn] {
				reported[e.txn] = true
				f.covered = append(f.covered, []int32{r.txn, e.txn})
				f.addOn(l, "G1b", []int32{r.txn, e.txn},
					"T1 read %s of %s, which ends with T2's append %s, but T2's last append was %s.",
					formatList(r.result), l, quote(e.value), quote(last.value))
			}
		}
	}
}

// reportMisordered checks that l.order has the appends of each transaction in the order of its steps. If l.order has
// one append, it must also have the transaction's earlier ones. reportMisordered reports the transactions that violate
// this, and returns them as a set.
func (h *transactions) reportMisordered(f *findings, l *list) map[int32]bool {
	reported := map[int32]bool{}
	for i := 1; i < len(l.appends); i++ {
		a, b := &l.appends[i-1], &l.appends[i]
		if a.txn != b.txn || !h.txns[a.txn].committed || a.stray || b.stray || b.at < 0 {
			continue
		}
		if reported[a.txn] || a.at >= 0 && a.at < b.at {
			continue
		}
		reported[a.txn] = true
		r := l.witness(b.value, false)
		f.covered = append(f.covered, []int32{r.txn, a.txn})
		f.addOn(l, "incompatible-order", []int32{r.txn, a.txn},
			"T1 read %s of %s, but T2 appended %s before %s.",
			formatList(r.result), l, quote(a.value), quote(b.value))
	}
	return reported
}

// reportLostUpdates finds pairs of transactions that read the same state of a list and both appended to it.
func (h *transactions) reportLostUpdates(f *findings) {
	for _, l := range h.lists {
		// byLength[n] is the first transaction that read n elements and also appended.
		byLength := map[int]int32{}
		for _, r := range l.reads {
			if r.bad || !r.first || len(l.appendsOf(r.txn)) == 0 {
				continue
			}
			n := r.externalLen()
			first, ok := byLength[n]
			if !ok {
				byLength[n] = r.txn
				continue
			}
			f.covered = append(f.covered, []int32{first, r.txn})
			f.addOn(l, "lost-update", []int32{first, r.txn},
				"T1 and T2 both read %s of %s and both appended to it: "+
					"whichever came first, the other did not see it.",
				formatList(l.order[:n]), l)
		}
	}
}
