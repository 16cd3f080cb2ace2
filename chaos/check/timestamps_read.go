package check

import (
	"slices"

	"github.com/vipkv/vipkv/chaos/history"
)

// newestUpTo returns the newest version at or below ts, or nil. It skips the versions that o wrote.
func (l *timeline) newestUpTo(ts uint64, o *history.Op) *keyWrite {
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

// checkObservations checks that a read at a timestamp sees, for each key, the newest version at or below it.
func (t *timestamps) checkObservations(o *history.Op) {
	if o.Type != history.OK || o.At == 0 || o.Kind == history.Set {
		return
	}
	for _, s := range observedBy(o) {
		switch n := t.timeline(s.key).newestUpTo(o.At, o); {
		case s.version > o.At:
			t.f.report("future-read", evidence(o),
				"%s: version %d was seen at timestamp %d", s.key, s.version, o.At)
		case s.hasVersion && n != nil && n.version > s.version:
			t.f.report("missed-write", evidence(n.op, o),
				"%s: a read at timestamp %d did not see version %d", s.key, o.At, n.version)
		}
	}
}

// checkConditions checks each key that a conditional write has read: the key must not change between the read and the
// commit. Unconditional writes read nothing, so they always pass.
func (t *timestamps) checkConditions(o *history.Op) {
	version := t.versionOf(o)
	if version == 0 {
		return
	}
	if version <= o.At {
		t.f.report("early-commit", evidence(o),
			"A transaction committed at or below the timestamp of its reads")
	}
	done := *o // o took effect, so its reads count even if its client got no response
	done.Type = history.OK
	writes := writesOf(o)
	for _, s := range observedBy(&done) {
		written := slices.ContainsFunc(writes, func(w keyWrite) bool { return w.key == s.key })
		if !s.hasVersion || !written && (t.options.Snapshot || o.Way == history.Snapshot) {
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
		t.f.report(name, evidence(n.op, o),
			"%s: version %d came between version %d, which was read, and version %d, which was written",
			s.key, n.version, s.version, version)
	}
}

// checkPointReads checks the reads without a read timestamp. If an operation saw or wrote a version and ended before
// such a read began, the read must not return an older version. The read must also not return a write that began after
// the read ended.
func (t *timestamps) checkPointReads(ops []history.Op) {
	known := knownVersions(ops)
	for _, versions := range known {
		versions.runningMax()
	}
	for o := range succeeded(ops) {
		for _, s := range observedBy(o) {
			if !s.hasVersion || o.At != 0 {
				continue
			}
			if newest, by := known[s.key].before(o.Invoke); newest > s.version {
				t.f.report("stale-read", evidence(by, o),
					"%s: version %d was read, but version %d was known before", s.key, s.version, newest)
			}
			l := t.timeline(s.key)
			at, ok := l.find(s.version)
			if ok && l.versions[at].op != nil && l.versions[at].op.Invoke > o.Return {
				t.f.report("future-read", evidence(o, l.versions[at].op),
					"%s: version %d was read before its write began", s.key, s.version)
			}
		}
	}
}

// checkSets checks that a scan of a set has exactly the elements that were added at or below the scan's timestamp. The
// version of an addition may be unknown. In that case, once a scan has the element, all scans at later timestamps must
// have it too.
func (t *timestamps) checkSets(ops []history.Op) {
	adds, scans := groupByKey(ops, &findings{}, history.Add), groupByKey(ops, &findings{}, history.Set)
	seenBy := map[*history.Op]*history.Op{} // for each add, a scan that returned its element
	for _, k := range sortedKeys(scans) {
		sortBy(scans[k], func(o *history.Op) uint64 { return o.At })
		for _, scan := range scans[k] {
			if scan.Type != history.OK || scan.At == 0 {
				continue
			}
			in := listAsSet(scan)
			for _, a := range adds[k] {
				switch version := t.versionOf(a); {
				case in[a.Arg] && version > scan.At:
					t.f.report("future-read", evidence(a, scan),
						"%s is in a scan at timestamp %d, but was added later", a.Arg, scan.At)
				case in[a.Arg]:
					seenBy[a] = scan
				case seenBy[a] != nil || version != 0 && version <= scan.At:
					t.f.report("missed-write", evidence(a, seenBy[a], scan),
						"%s is missing from a scan at timestamp %d", a.Arg, scan.At)
				}
			}
		}
	}
}
