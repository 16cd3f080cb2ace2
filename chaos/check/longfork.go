package check

import (
	"cmp"
	"slices"

	"github.com/vipkv/vipkv/chaos/history"
)

// NewLongFork checks that all reads of the same keys see the writes in one order: if one read sees a newer version of
// key x than another read, it must not see an older version of key y. The checker compares transactions that read
// exactly the same keys and write nothing. The order of a key's values comes from their versions.
//
// Anomaly: long-fork.
func NewLongFork() Checker {
	return checker{"long-fork", func(ops []history.Op, f *findings) {
		groups := map[keyID][][]observation{} // the reads of each set of keys
		for o := range succeeded(ops) {
			if read := txnObservations(o); len(read) > 1 && !o.Writes() {
				f.countOp(o)
				sortBy(read, func(s observation) string { return s.key.key })
				group := keyID{tenant: o.Tenant}
				for _, s := range read {
					group.key += s.key.key + "\x00"
				}
				groups[group] = append(groups[group], read)
			}
		}
		for _, name := range sortedKeys(groups) {
			checkForks(groups[name], f)
		}
	}}
}

// checkForks checks that reads of the same keys agree on one order of the writes. It sorts the reads by the versions
// that they saw. In this order, the version of a key must never decrease from one read to the next.
func checkForks(reads [][]observation, f *findings) {
	slices.SortStableFunc(reads, func(a, b []observation) int {
		byVersion := func(x, y observation) int { return cmp.Compare(x.version, y.version) }
		return slices.CompareFunc(a, b, byVersion)
	})
	for i := 1; i < len(reads); i++ {
		a, b := reads[i-1], reads[i]
		newer, older := -1, -1 // indexes of keys of which a saw a newer, or an older, version than b
		for k := range a {
			if a[k].version > b[k].version {
				newer = k
			} else if a[k].version < b[k].version {
				older = k
			}
		}
		if newer >= 0 && older >= 0 {
			f.report("long-fork", evidence(a[0].op, b[0].op),
				"The first read saw a newer version of %s than the second, but an older version of %s",
				a[newer].key, a[older].key)
		}
	}
}
