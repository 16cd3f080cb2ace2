package check

import (
	"cmp"
	"slices"

	"github.com/vipkv/vipkv/chaos/history"
)

// TimestampOptions are the options of NewTimestamps.
type TimestampOptions struct {
	// Snapshot permits write skew, as snapshot isolation does. If a transaction reads a key but does not write it, that
	// key may then change before the transaction commits.
	Snapshot bool
}

// NewTimestamps uses the store's timestamps to check isolation: versions are commit timestamps, and reads of several
// keys have a read timestamp. It detects every violation among operations with timestamps, in O(n log n). A history
// without timestamps is void.
//
// A write of unknown outcome has no version in the history. If a read saw its value, the checker gives the write the
// version that the read reported, on all keys of the write. If no read saw the value, the write is ignored.
//
// The anomalies are listed below. A timestamp is known once an operation that reported it has ended.
//
//	missed-write       a read missed a version at or below its timestamp
//	future-read        a read saw a version above its timestamp, or a write that began after the read ended
//	stale-read         a read of one key returned an older version than an earlier operation had seen
//	phantom-version    a read saw a version that no operation wrote
//	refused-write      a read saw the value of a refused write
//	wrong-value        a read saw a version with another value than was written
//	duplicate-version  two writes to a key have the same version
//	double-apply       one write has two versions
//	lost-update        another write came between the read and the commit of a conditional write
//	write-skew         like lost-update, on a key that the transaction only read
//	commit-order       a commit timestamp is not above a timestamp known before the write began
//	read-order         a read shows a state older than a timestamp known before the read began
//	early-commit       a commit timestamp is not above the transaction's read timestamp
//	stream-order       the versions of a stream's records do not increase with their numbers
func NewTimestamps(o TimestampOptions) Checker {
	return checker{"timestamps", func(ops []history.Op, f *findings) {
		t := &timestamps{options: o, f: f, keys: timelines(ops), resolved: map[*history.Op]uint64{}}
		for o := range succeeded(ops) {
			if o.Version != 0 || o.At != 0 ||
				slices.ContainsFunc(o.Txn, func(m history.Mop) bool { return m.Version != 0 }) {
				f.countOp(o)
			}
		}
		if f.ops == 0 {
			f.markVoid("the history has no timestamps")
			return
		}
		t.resolve(ops)
		t.checkUnique()
		for i := range ops {
			t.checkObservations(&ops[i])
			t.checkConditions(&ops[i])
		}
		t.checkPointReads(ops)
		t.checkSets(ops)
		t.checkStreams(ops)
		t.checkRealTime(ops)
	}}
}

type timestamps struct {
	options  TimestampOptions
	f        *findings
	keys     map[keyID]*timeline
	resolved map[*history.Op]uint64 // versions of writes of unknown outcome that a read saw
}

// timeline holds the versions of one key.
type timeline struct {
	versions []keyWrite // sorted by version; op is nil if the writer is not certain
	// unresolved holds writes that may have taken effect at an unknown version, by the value written. Writes whose value
	// is not known either are under "".
	unresolved map[string][]keyWrite
	refused    []keyWrite // writes that failed
}

// find returns the index of the first version at or above the given one. ok is true if they are equal.
func (l *timeline) find(version uint64) (at int, ok bool) {
	return slices.BinarySearchFunc(l.versions, version, func(s keyWrite, v uint64) int {
		return cmp.Compare(s.version, v)
	})
}

func (l *timeline) insert(s keyWrite) {
	at, _ := l.find(s.version)
	l.versions = slices.Insert(l.versions, at, s)
}

func (t *timestamps) timeline(k keyID) *timeline { return getOrCreate(t.keys, k) }

// timelines gathers the writes of each key.
func timelines(ops []history.Op) map[keyID]*timeline {
	keys := map[keyID]*timeline{}
	for i := range ops {
		for _, w := range writesOf(&ops[i]) {
			switch l := getOrCreate(keys, w.key); {
			case w.op.Type == history.Fail:
				l.refused = append(l.refused, w)
			case w.op.Type == history.OK && w.version != 0:
				l.insert(w)
			case l.unresolved == nil:
				l.unresolved = map[string][]keyWrite{w.value: {w}}
			default:
				l.unresolved[w.value] = append(l.unresolved[w.value], w)
			}
		}
	}
	return keys
}

// resolve finds the writers of versions that reads saw but that no acknowledged write reported.
func (t *timestamps) resolve(ops []history.Op) {
	for i := range ops {
		for _, s := range observedBy(&ops[i]) {
			if s.hasVersion && s.version != 0 {
				t.explain(&s)
			}
		}
	}
}

// explain finds the write of the version that s saw, and reports an anomaly if no write fits.
func (t *timestamps) explain(s *observation) {
	l := t.timeline(s.key)
	if at, ok := l.find(s.version); ok {
		if v := &l.versions[at]; v.value != "" && s.hasValue && v.value != s.value {
			t.f.report("wrong-value", evidence(v.op, s.op),
				"%s: version %d is %q, and was read as %q", s.key, s.version, v.value, s.value)
		}
		return
	}
	fit := l.unresolved[s.value] // writes of unknown outcome with this value
	// Without the value read, or without the value written, a write can be neither confirmed nor ruled out.
	uncertain := !s.hasValue && len(l.unresolved) > 0 || len(l.unresolved[""]) > 0
	switch {
	case uncertain || len(fit) > 1:
		l.insert(keyWrite{s.key, s.value, s.version, nil}) // several writes may fit
	case s.hasValue && len(fit) == 1:
		t.setVersion(fit[0].op, s)
	default:
		l.insert(keyWrite{s.key, s.value, s.version, nil})
		t.reportUnexplained(s, l)
	}
}

// setVersion records that o took effect at the version that s saw, on all its keys.
func (t *timestamps) setVersion(o *history.Op, s *observation) {
	if had, ok := t.resolved[o]; ok {
		t.timeline(s.key).insert(keyWrite{s.key, s.value, s.version, o})
		t.f.report("double-apply", evidence(o, s.op),
			"One write was seen as version %d and as version %d", had, s.version)
		return
	}
	t.resolved[o] = s.version
	for _, w := range writesOf(o) {
		l := t.timeline(w.key)
		if _, there := l.find(s.version); !there {
			l.insert(keyWrite{w.key, w.value, s.version, o})
		}
	}
}

// reportUnexplained reports a version that no write of unknown outcome explains.
func (t *timestamps) reportUnexplained(s *observation, l *timeline) {
	sameValue := func(w keyWrite) bool { return w.op != nil && s.hasValue && w.value == s.value }
	if exactlyOne(l.versions, sameValue) {
		i := slices.IndexFunc(l.versions, sameValue)
		t.f.report("double-apply", evidence(l.versions[i].op, s.op),
			"%s: the write of version %d was also seen as version %d", s.key, l.versions[i].version,
			s.version)
		return
	}
	if i := slices.IndexFunc(l.refused, sameValue); i >= 0 {
		t.f.report("refused-write", evidence(l.refused[i].op, s.op),
			"%s: version %d was seen, and its write had been refused", s.key, s.version)
		return
	}
	t.f.report("phantom-version", evidence(s.op),
		"%s: no operation wrote version %d", s.key, s.version)
}

// versionOf returns an operation's commit timestamp; 0: not known.
func (t *timestamps) versionOf(o *history.Op) uint64 {
	if v := t.resolved[o]; v != 0 {
		return v
	}
	if o.Type == history.OK && o.Writes() {
		return o.Version
	}
	return 0
}

func (t *timestamps) checkUnique() {
	for _, k := range sortedKeys(t.keys) {
		l := t.keys[k]
		for i := 1; i < len(l.versions); i++ {
			if a, b := l.versions[i-1], l.versions[i]; a.version == b.version && a.op != b.op {
				t.f.report("duplicate-version", evidence(a.op, b.op),
					"%s: two writes have version %d", k, a.version)
			}
		}
	}
}
