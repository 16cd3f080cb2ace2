package check

import (
	"cmp"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/chaos/history"
)

// NewLongFork checks that all reads of the same keys see the writes in one order: if one read sees a newer version of
// key x than another read, it must not see an older version of key y. The checker compares transactions that read
// exactly the same keys and write nothing. The order of a key's values comes from their versions.
//
// Anomaly: long-fork.
func NewLongFork() Checker {
	return checker{"long-fork", func(ops []history.Op, f *findings) {
		groups := map[keyID][]*history.Op{}
		for o := range succeeded(ops) {
			if s := txnObservations(o); len(s) > 1 && !o.Writes() {
				f.countOp(o)
				g := keyID{o.Tenant, namesOf(s)}
				groups[g] = append(groups[g], o)
			}
		}
		for _, name := range sortedKeys(groups) {
			checkForks(groups[name], f)
		}
	}}
}

func namesOf(observations []observation) string {
	names := make([]string, len(observations))
	for i := range observations {
		names[i] = observations[i].key.key
	}
	slices.Sort(names)
	return strings.Join(names, "\x00")
}

// checkForks checks that the reads agree on one order. It sorts the reads by the versions that they saw. They agree if
// no read then has an older version of any key than the read before it.
func checkForks(reads []*history.Op, f *findings) {
	seen := make([][]observation, len(reads))
	for i, o := range reads {
		seen[i] = txnObservations(o)
		sortBy(seen[i], func(s observation) string { return s.key.key })
	}
	slices.SortStableFunc(seen, func(a, b []observation) int {
		byVersion := func(x, y observation) int { return cmp.Compare(x.version, y.version) }
		return slices.CompareFunc(a, b, byVersion)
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
			f.report("long-fork", evidence(a[0].op, b[0].op),
				"The first read saw a newer version of %s than the second, but an older version of %s",
				a[newer].key, a[older].key)
		}
	}
}
