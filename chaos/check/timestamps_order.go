package check

import (
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

// checkRealTime checks that timestamps follow real time, across all keys. If operation a ended before operation b
// began, b's read timestamp must be at least a's timestamp, and b's commit timestamp must be greater.
func (t *timestamps) checkRealTime(ops []history.Op) {
	var known series[uint64] // the greatest timestamp of each operation, by its end
	for o := range succeeded(ops) {
		greatest := max(o.Version, o.At)
		for _, s := range observedBy(o) {
			greatest = max(greatest, s.version)
		}
		if greatest != 0 {
			known.add(o.Return, greatest, o)
		}
	}
	known.runningMax()
	streams := map[keyID]*elements{}
	for name, appends := range groupByKey(ops, &findings{}, history.Append) {
		streams[name] = newElements(appends, history.Append)
	}
	for i := range ops {
		o := &ops[i]
		begun := o.Invoke
		if o.Kind == history.Append {
			// A retry returns the version of the first attempt.
			begun = streams[keyOf(o)].byID[o.Arg].first.Invoke
		}
		newest, by := known.before(begun)
		if v := t.versionOf(o); v != 0 && v <= newest {
			t.f.report("commit-order", evidence(by, o),
				"A commit has timestamp %d, but %d was known before it began", v, newest)
		}
		if o.Type == history.OK && o.At != 0 && !o.Past && o.At < newest {
			t.f.report("read-order", evidence(by, o),
				"A read took place at timestamp %d, but %d was known before it began", o.At, newest)
		}
		if o.Type == history.OK && o.At == 0 {
			t.checkNewestReads(o, newest, by)
		}
	}
}

// checkNewestReads checks that an operation without a read timestamp sees all versions at or below known. known is the
// greatest timestamp of the operations that ended before o began, and by is the operation with that timestamp.
func (t *timestamps) checkNewestReads(o *history.Op, known uint64, by *history.Op) {
	for _, s := range observedBy(o) {
		n := t.timeline(s.key).newestUpTo(known, o)
		if s.hasVersion && n != nil && n.version > s.version {
			t.f.report("read-order", evidence(n.op, by, o),
				"%s: a read missed version %d, although timestamp %d was known before it began",
				s.key, n.version, known)
		}
	}
}

// checkStreams checks that the versions of a stream's records rise with their numbers.
func (t *timestamps) checkStreams(ops []history.Op) {
	records := map[keyID][]*history.Op{}
	for o := range succeeded(ops) {
		if o.Kind == history.Append && o.Version != 0 {
			records[keyOf(o)] = append(records[keyOf(o)], o)
		}
	}
	number := func(o *history.Op) int {
		n, _ := strconv.Atoi(o.Result)
		return n
	}
	for _, k := range sortedKeys(records) {
		r := records[k]
		sortBy(r, number)
		for i := 1; i < len(r); i++ {
			a, b := r[i-1], r[i]
			same := number(a) == number(b)
			if same && a.Version != b.Version || !same && a.Version >= b.Version {
				t.f.report("stream-order", evidence(a, b),
					"Stream %s: record %s has version %d, and record %s has %d",
					k, a.Result, a.Version, b.Result, b.Version)
			}
		}
	}
}
