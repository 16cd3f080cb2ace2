package check

import (
	"maps"
	"slices"

	"github.com/vipkv/vipkv/chaos/history"
)

// newestUpTo returns the newest version at or below ts that an operation other than o wrote.
func (l *timeline) newestUpTo(ts uint64, o *history.Op) *stamp {
	at, ok := l.find(ts)
	if ok {
		at++
	}
	for at--; at >= 0; at-- {
		if l.versions[at].op != o {
			return &l.versions[at]
		}
	}
	return nil
}

// checkSights checks that a read at a timestamp sees, for each key, the newest version at or below that timestamp.
func (t *timestamps) checkSights(o *history.Op) {
	if o.Type != history.OK || o.At == 0 || o.Kind == history.Set {
		return
	}
	for _, s := range sightsOf(o) {
		if !s.known {
			continue
		}
		if s.version > o.At {
			t.f.found("future-read", evidence(o),
				"%s: version %d was seen at timestamp %d", s.key, s.version, o.At)
			continue
		}
		if n := t.timeline(s.key).newestUpTo(o.At, o); n != nil && n.version > s.version {
			t.f.found("missed-write", evidence(n.op, o),
				"%s: a read at timestamp %d did not see version %d", s.key, o.At, n.version)
		}
	}
}

// checkConditions checks that no other write came between the versions that a conditional operation found and its
// commit. Other writes have neither sights nor a read timestamp.
func (t *timestamps) checkConditions(o *history.Op) {
	version := t.versionOf(o)
	if version == 0 {
		return
	}
	if version <= o.At {
		t.f.found("early-commit", evidence(o),
			"A transaction committed at or below the timestamp of its reads")
	}
	done := *o // it took effect, so its conditions held, even if its client got no response
	done.Type = history.OK
	writes := writesOf(o)
	for _, s := range sightsOf(&done) {
		written := slices.ContainsFunc(writes, func(w keyWrite) bool { return w.key == s.key })
		if !s.known || !written && (t.o.Snapshot || o.Way == history.Snapshot) {
			continue
		}
		n := t.timeline(s.key).newestUpTo(version-1, o)
		if n == nil || n.version <= s.version {
			continue
		}
		name := "write-skew"
		if written {
			name = "lost-update"
		}
		t.f.found(name, evidence(n.op, o),
			"%s: version %d came between version %d, which was found, and version %d, which was written",
			s.key, n.version, s.version, version)
	}
}

// checkPointReads checks that a read of one key sees no older version than one known before it began, and no write
// that began after it ended.
func (t *timestamps) checkPointReads(ops []history.Op) {
	facts := map[space]peaks{}
	reads := map[space][]sight{}
	for i := range ops {
		o := &ops[i]
		if o.Type != history.OK {
			continue
		}
		for _, w := range writesOf(o) {
			if w.version != 0 {
				facts[w.key] = append(facts[w.key], peak{o.Return, w.version, o})
			}
		}
		for _, s := range sightsOf(o) {
			if !s.known {
				continue
			}
			facts[s.key] = append(facts[s.key], peak{o.Return, s.version, o})
			if o.At == 0 {
				reads[s.key] = append(reads[s.key], s)
			}
		}
	}
	for _, k := range sorted(reads) {
		facts[k].sort()
		for _, s := range reads[k] {
			if newest, by := facts[k].before(s.op.Invoke); newest > s.version {
				t.f.found("stale-read", evidence(by, s.op),
					"%s: version %d was read, and version %d was known before", k, s.version, newest)
			}
			l := t.timeline(k)
			at, ok := l.find(s.version)
			if ok && l.versions[at].op != nil && l.versions[at].op.Invoke > s.op.Return {
				t.f.found("future-read", evidence(s.op, l.versions[at].op),
					"%s: version %d was read before its write began", k, s.version)
			}
		}
	}
}

// setElement bounds the version at which an element was added: above low, at or below high.
type setElement struct {
	low, high         uint64      // 0: not known
	lowestBy, highest *history.Op // the operations that prove low and high
}

// checkSets checks that a scan at a timestamp has exactly the elements added at or below it.
func (t *timestamps) checkSets(ops []history.Op) {
	sets := map[space][]*history.Op{}
	adds := map[space]map[string]*setElement{}
	for i := range ops {
		o := &ops[i]
		switch {
		case o.Kind == history.Add && mayHaveHappened(o):
			if adds[spaceOf(o)] == nil {
				adds[spaceOf(o)] = map[string]*setElement{}
			}
			e := adds[spaceOf(o)][o.Arg]
			if e == nil {
				e = &setElement{low: o.Version - 1, lowestBy: o}
				adds[spaceOf(o)][o.Arg] = e
			}
			e.admit(o)
		case o.Kind == history.Set && o.Type == history.OK && o.At != 0:
			sets[spaceOf(o)] = append(sets[spaceOf(o)], o)
		}
	}
	for _, k := range sorted(sets) {
		sortBy(sets[k], func(o *history.Op) uint64 { return o.At })
		names := slices.Sorted(maps.Keys(adds[k]))
		for _, scan := range sets[k] {
			t.checkScan(scan, adds[k], names)
		}
	}
}

// admit narrows the bounds by one more add of the element. The element exists at the latest from the lowest
// acknowledged version on. If an add has an unknown version, the element may have existed from any earlier moment
// on.
func (e *setElement) admit(o *history.Op) {
	if o.Type != history.OK || o.Version == 0 {
		e.low, e.lowestBy = 0, nil
		return
	}
	if e.low != 0 && o.Version-1 < e.low {
		e.low, e.lowestBy = o.Version-1, o
	}
	if e.high == 0 || o.Version < e.high {
		e.high, e.highest = o.Version, o
	}
}

// checkScan compares one scan with the bounds of all elements, and narrows them by its result. Scans come in the
// order of their timestamps.
func (t *timestamps) checkScan(scan *history.Op, elements map[string]*setElement, names []string) {
	in := map[string]bool{}
	for _, id := range scan.List {
		in[id] = true
		e := elements[id]
		if e == nil {
			continue // NewSets reports that
		}
		if scan.At <= e.low && e.low != 0 {
			t.f.found("future-read", evidence(e.lowestBy, scan),
				"%s is in a scan at timestamp %d", id, scan.At)
		}
		if e.high == 0 || scan.At < e.high {
			e.high, e.highest = scan.At, scan
		}
	}
	for _, id := range names {
		if e := elements[id]; !in[id] && e.high != 0 && e.high <= scan.At {
			t.f.found("missed-write", evidence(e.highest, scan),
				"%s is not in a scan at timestamp %d", id, scan.At)
			break
		}
	}
}
