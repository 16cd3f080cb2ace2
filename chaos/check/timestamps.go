package check

import (
	"cmp"
	"slices"

	"github.com/vipkv/vipkv/chaos/history"
)

// TimestampOptions are the options of NewTimestamps.
type TimestampOptions struct {
	// Snapshot permits write skew, as snapshot isolation does: a key that a writing transaction only read may have
	// changed before it committed.
	Snapshot bool
}

// NewTimestamps checks isolation by the store's timestamps: versions are commit timestamps, and reads of several
// keys have a read timestamp. It detects every violation among operations with timestamps, in O(n log n). A history
// without timestamps is void.
//
// A write of unknown outcome gets its version from a read that saw its value, on all keys that it wrote. Until a
// read has seen it, it proves nothing.
//
// Anomalies of reads: missed-write (a version at or below the read's timestamp was not seen), future-read (one
// above it was seen), stale-read (of one key, older than a version known before), phantom-version (no operation
// wrote it), refused-write, wrong-value.
//
// Anomalies of writes and of order: duplicate-version, double-apply (one write at two versions), lost-update (another
// write came between the version that a conditional write found and its own), write-skew (like lost-update, on a key
// that the transaction only read), commit-order (a commit timestamp is not above a timestamp known before the write
// began), read-order (a read timestamp is below a timestamp known before the read began), early-commit (a commit
// timestamp is not above the transaction's read timestamp), stream-order (the versions of records do not increase with
// their numbers).
func NewTimestamps(o TimestampOptions) Checker {
	return checker{"timestamps", func(ops []history.Op, f *findings) {
		t := &timestamps{o: o, f: f, keys: timelines(ops), resolved: map[*history.Op]uint64{}}
		for o := range succeeded(ops) {
			if o.Version != 0 || o.At != 0 ||
				slices.ContainsFunc(o.Txn, func(m history.Mop) bool { return m.Version != 0 }) {
				f.saw(o)
			}
		}
		if f.ops == 0 {
			f.tooLittle("the history has no timestamps")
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
	o        TimestampOptions
	f        *findings
	keys     map[space]*timeline
	resolved map[*history.Op]uint64 // versions of writes of unknown outcome that a read saw
}

// timeline is the versions of one key.
type timeline struct {
	versions []stamp // sorted
	// open are the writes that may have taken effect at an unknown version, by value; "": the value is not known.
	open    map[string][]keyWrite
	refused []keyWrite
}

// stamp is one version of a key.
type stamp struct {
	version uint64
	value   string      // "": not known
	op      *history.Op // nil: the writer is not certain
}

func (l *timeline) find(version uint64) (at int, ok bool) {
	return slices.BinarySearchFunc(l.versions, version, func(s stamp, v uint64) int {
		return cmp.Compare(s.version, v)
	})
}

func (l *timeline) insert(s stamp) {
	at, _ := l.find(s.version)
	l.versions = slices.Insert(l.versions, at, s)
}

func (t *timestamps) timeline(k space) *timeline { return entry(t.keys, k) }

// timelines gathers the writes of each key.
func timelines(ops []history.Op) map[space]*timeline {
	keys := map[space]*timeline{}
	for i := range ops {
		for _, w := range writesOf(&ops[i]) {
			switch l := entry(keys, w.key); {
			case w.op.Type == history.Fail:
				l.refused = append(l.refused, w)
			case w.op.Type == history.OK && w.version != 0:
				l.insert(stamp{w.version, w.value, w.op})
			case l.open == nil:
				l.open = map[string][]keyWrite{w.value: {w}}
			default:
				l.open[w.value] = append(l.open[w.value], w)
			}
		}
	}
	return keys
}

// resolve finds the writers of versions that reads saw but no acknowledgement named.
func (t *timestamps) resolve(ops []history.Op) {
	for i := range ops {
		for _, s := range observedBy(&ops[i]) {
			if s.known && s.version != 0 {
				t.explain(&s)
			}
		}
	}
}

// explain finds the write of the version that s saw, and reports an anomaly if no write fits.
func (t *timestamps) explain(s *observation) {
	l := t.timeline(s.key)
	if at, ok := l.find(s.version); ok {
		if v := &l.versions[at]; v.value != "" && s.valued && v.value != s.value {
			t.f.found("wrong-value", evidence(v.op, s.op),
				"%s: version %d is %q, and was read as %q", s.key, s.version, v.value, s.value)
		}
		return
	}
	fit := l.open[s.value] // writes of unknown outcome with this value
	switch unsure := len(l.open[""]) > 0; {
	case !s.valued && len(l.open) > 0, s.valued && unsure, len(fit) > 1:
		l.insert(stamp{s.version, s.value, nil})
	case s.valued && len(fit) == 1:
		t.settle(fit[0].op, s)
	default:
		l.insert(stamp{s.version, s.value, nil})
		t.unexplained(s, l)
	}
}

// settle records that o took effect at the version that s saw, on all its keys.
func (t *timestamps) settle(o *history.Op, s *observation) {
	if had, ok := t.resolved[o]; ok {
		t.timeline(s.key).insert(stamp{s.version, s.value, o})
		t.f.found("double-apply", evidence(o, s.op),
			"One write was seen as version %d and as version %d", had, s.version)
		return
	}
	t.resolved[o] = s.version
	for _, w := range writesOf(o) {
		l := t.timeline(w.key)
		if _, there := l.find(s.version); !there {
			l.insert(stamp{s.version, w.value, o})
		}
	}
}

// unexplained reports a version that no write of unknown outcome explains.
func (t *timestamps) unexplained(s *observation, l *timeline) {
	same := func(value string) bool { return s.valued && value == s.value }
	if i := slices.IndexFunc(l.versions, func(v stamp) bool {
		return v.op != nil && v.version != s.version && same(v.value)
	}); i >= 0 && once(l, s.value) {
		t.f.found("double-apply", evidence(l.versions[i].op, s.op),
			"%s: the write of version %d was also seen as version %d", s.key, l.versions[i].version,
			s.version)
		return
	}
	if i := slices.IndexFunc(l.refused, func(w keyWrite) bool { return same(w.value) }); i >= 0 {
		t.f.found("refused-write", evidence(l.refused[i].op, s.op),
			"%s: version %d was seen, and its write had been refused", s.key, s.version)
		return
	}
	t.f.found("phantom-version", evidence(s.op), "%s: no operation wrote version %d", s.key, s.version)
}

// once tells whether exactly one operation wrote the value.
func once(l *timeline, value string) bool {
	n := 0
	for _, v := range l.versions {
		if v.op != nil && v.value == value {
			n++
		}
	}
	return n == 1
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
	for _, k := range sorted(t.keys) {
		l := t.keys[k]
		for i := 1; i < len(l.versions); i++ {
			if a, b := l.versions[i-1], l.versions[i]; a.version == b.version && a.op != b.op {
				t.f.found("duplicate-version", evidence(a.op, b.op),
					"%s: two writes have version %d", k, a.version)
			}
		}
	}
}
