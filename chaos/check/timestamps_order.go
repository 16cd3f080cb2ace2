package check

import (
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

// checkRealTime checks that an operation has a greater timestamp than every operation that had ended before it began,
// on any key.
func (t *timestamps) checkRealTime(ops []history.Op) {
	var facts peaks
	first := map[space]*history.Op{} // the earliest attempt to append each record
	for i := range ops {
		o := &ops[i]
		if o.Kind == history.Append {
			id := elementKey(o.Tenant, o.Key, o.Arg)
			if f := first[id]; f == nil || o.Invoke < f.Invoke {
				first[id] = o
			}
		}
		if o.Type != history.OK {
			continue
		}
		greatest := max(o.Version, o.At)
		for _, s := range observedBy(o) {
			greatest = max(greatest, s.version)
		}
		if greatest != 0 {
			facts.add(o.Return, greatest, o)
		}
	}
	facts.sort()
	for i := range ops {
		o := &ops[i]
		begun := o.Invoke
		if o.Kind == history.Append {
			// A retry returns the version of the first attempt.
			begun = first[elementKey(o.Tenant, o.Key, o.Arg)].Invoke
		}
		newest, by := facts.before(begun)
		if v := t.versionOf(o); v != 0 && v <= newest {
			t.f.found("commit-order", evidence(by, o),
				"A commit has timestamp %d, and %d was known before it began", v, newest)
		}
		if o.Type == history.OK && o.At != 0 && !o.Past && o.At < newest {
			t.f.found("read-order", evidence(by, o),
				"A read took place at timestamp %d, and %d was known before it began", o.At, newest)
		}
	}
}

// checkStreams checks that the versions of a stream's records rise with their numbers.
func (t *timestamps) checkStreams(ops []history.Op) {
	records := map[space][]*history.Op{}
	for i := range ops {
		o := &ops[i]
		if o.Kind == history.Append && o.Type == history.OK && o.Version != 0 {
			records[spaceOf(o)] = append(records[spaceOf(o)], o)
		}
	}
	number := func(o *history.Op) int {
		n, _ := strconv.Atoi(o.Result)
		return n
	}
	for _, k := range sorted(records) {
		r := records[k]
		sortBy(r, number)
		for i := 1; i < len(r); i++ {
			a, b := r[i-1], r[i]
			same := number(a) == number(b)
			if same && a.Version != b.Version || !same && a.Version >= b.Version {
				t.f.found("stream-order", evidence(a, b),
					"Stream %s: record %s has version %d, and record %s has %d",
					k, a.Result, a.Version, b.Result, b.Version)
			}
		}
	}
}
