package cycle

// reportBadRead reports why read r is not a prefix of l.order. If r is nil, it reports an impossible element of l.order
// itself. reported holds the impossible elements that were reported already; each is reported only once.
func (h *transactions) reportBadRead(f *findings, l *list, r *read, reported map[string]bool) {
	got := l.order
	if r != nil {
		got = h.result(r)
	}
	value, name := h.firstImpossible(l, got)
	if name == "" && r != nil {
		other := h.conflictingRead(l, got)
		f.addOn(l, "incompatible-order", []int32{r.txn, other.txn},
			"T1 read %s of %s, and T2 read %s: neither is a prefix of the other.",
			formatList(got), l, formatList(h.result(other)))
	}
	if name == "" || reported[value] {
		return
	}
	reported[value] = true
	var writer []int32
	times, why := 1, "but no transaction appended %s."
	switch name {
	case "duplicate-elements":
		times, why = 2, "which has %s twice, but it was appended once."
	case "G1a":
		writer, why = []int32{l.appends[l.byValue[value]].txn}, "but T2 appended %s, and failed."
	}
	r = h.witness(l, r, value, times)
	f.addOn(l, name, append([]int32{r.txn}, writer...),
		"T1 read %s of %s, "+why, formatList(h.result(r)), l, quote(value))
}

// witness returns the read to show in a report. If r is not nil, that is r. Otherwise it is the shortest read that
// contains value at least the given number of times.
func (h *transactions) witness(l *list, r *read, value string, times int) *read {
	if r != nil {
		return r
	}
	for i := range l.reads {
		w := &l.reads[i]
		if r != nil && len(h.result(w)) >= len(h.result(r)) {
			continue
		}
		n := 0
		for _, v := range h.result(w) {
			if v == value {
				n++
			}
		}
		if n >= times {
			r = w
		}
	}
	return r
}

// conflictingRead returns the shortest read that agrees with l.order at the first position where got differs from
// l.order.
func (h *transactions) conflictingRead(l *list, got []string) *read {
	same := 0
	for same < len(got) && same < len(l.order) && got[same] == l.order[same] {
		same++
	}
	var best *read
	for i := range l.reads {
		w := &l.reads[i]
		n := len(h.result(w))
		if n <= same || n > len(l.order) || h.result(w)[same] != l.order[same] {
			continue
		}
		if best == nil || n < len(h.result(best)) {
			best = w
		}
	}
	return best
}

// checkLists reports the anomalies of single lists: appends out of order (see reportMisordered), and reads that end
// between two appends of one transaction.
func (h *transactions) checkLists(f *findings) {
	for _, l := range h.lists {
		reported := h.reportMisordered(f, l)
		for i := range l.reads {
			r := &l.reads[i]
			n := h.externalLen(r)
			if r.bad || !r.first || n == 0 || l.appendIndex[n-1] < 0 {
				continue
			}
			e := &l.appends[l.appendIndex[n-1]]
			if e.notLast && e.txn != r.txn && h.txns[e.txn].committed && !reported[e.txn] {
				reported[e.txn] = true
				all := l.appendsOf(e.txn)
				f.covered = append(f.covered, []int32{r.txn, e.txn})
				f.addOn(l, "G1b", []int32{r.txn, e.txn},
					"T1 read %s of %s, which ends with T2's append %s, but T2's last append was %s.",
					formatList(h.result(r)), l, quote(e.value), quote(all[len(all)-1].value))
			}
		}
	}
}

// reportMisordered reports each transaction whose appends to l are in l.order in the wrong order, or with an earlier
// append missing. It returns the set of these transactions.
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
		r := h.witness(l, nil, b.value, 1)
		f.covered = append(f.covered, []int32{r.txn, a.txn})
		f.addOn(l, "incompatible-order", []int32{r.txn, a.txn},
			"T1 read %s of %s, but T2 appended %s before %s.",
			formatList(h.result(r)), l, quote(a.value), quote(b.value))
	}
	return reported
}

// reportLostUpdates finds pairs of transactions that read the same state of a list and both appended to it.
func (h *transactions) reportLostUpdates(f *findings) {
	for _, l := range h.lists {
		by := map[int]int32{} // length of the list read -> first transaction that read it and appended
		for i := range l.reads {
			r := &l.reads[i]
			if r.bad || !r.first || len(l.appendsOf(r.txn)) == 0 {
				continue
			}
			n := h.externalLen(r)
			first, ok := by[n]
			if !ok {
				by[n] = r.txn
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
