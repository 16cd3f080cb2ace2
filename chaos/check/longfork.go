package check

import (
	"cmp"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/chaos/history"
)

// NewLongFork checks that all reads of the same keys see the writes in one order: it is an anomaly if one read sees
// x newer and y older than another read does. It compares transactions that read exactly the same keys and write
// nothing. The order of a key's values comes from their versions. Without versions, only keys that were written
// once are judged.
//
// Anomaly: long-fork.
func NewLongFork() Checker {
	return checker{"long-fork", func(ops []history.Op, f *findings) {
		groups := map[space][]*history.Op{}
		for i := range ops {
			o := &ops[i]
			if o.Kind != history.Txn || o.Type != history.OK || len(txnWrites(o)) > 0 {
				continue
			}
			if s := txnSights(o); len(s) > 1 {
				f.saw(o)
				g := space{o.Tenant, namesOf(s)}
				groups[g] = append(groups[g], o)
			}
		}
		for _, name := range sorted(groups) {
			checkForks(groups[name], f)
		}
	}}
}

func namesOf(sights []sight) string {
	names := make([]string, len(sights))
	for i := range sights {
		names[i] = sights[i].key.key
	}
	slices.Sort(names)
	return strings.Join(names, "\x00")
}

// checkForks checks that the reads agree on one order. They do if, sorted by the versions that they saw, no read has an
// older version of any key than the read before it.
func checkForks(reads []*history.Op, f *findings) {
	seen := make([][]sight, len(reads))
	for i, o := range reads {
		seen[i] = txnSights(o)
		sortBy(seen[i], func(s sight) string { return s.key.key })
	}
	for k := range seen[0] {
		if slices.ContainsFunc(seen, func(read []sight) bool { return !read[k].known }) {
			inferVersions(seen, k)
		}
	}
	slices.SortStableFunc(seen, func(a, b []sight) int {
		return slices.CompareFunc(a, b, func(x, y sight) int { return cmp.Compare(x.version, y.version) })
	})
	for i := 1; i < len(seen); i++ {
		a, b := seen[i-1], seen[i]
		newer, older := -1, -1
		for k := range a {
			if a[k].version > b[k].version {
				newer = k
			} else if a[k].version < b[k].version {
				older = k
			}
		}
		if newer >= 0 && older >= 0 {
			f.found("long-fork", evidence(a[0].op, b[0].op),
				"The first read has %s newer and %s older, the second the reverse", a[newer].key, a[older].key)
		}
	}
}

// inferVersions makes up the versions of key k in all reads: 1 for its only value, and 0 for no value. If the reads saw
// several values, their order is not known, and all get the version 0.
func inferVersions(seen [][]sight, k int) {
	values := map[string]bool{}
	for _, read := range seen {
		values[read[k].value] = true
	}
	delete(values, "")
	for _, read := range seen {
		read[k].version = 0
		if len(values) == 1 && read[k].value != "" {
			read[k].version = 1
		}
	}
}
