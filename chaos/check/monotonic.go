package check

import (
	"slices"

	"github.com/vipkv/vipkv/chaos/history"
)

// NewMonotonic checks that a client that has seen or written a version of a key never reads an older version of that
// key. The checker also judges reads of whole streams, which only grow. It ignores reads at a past timestamp.
//
// Anomalies: went-back, not-own-write (the read is older than a write of the same client).
func NewMonotonic() Checker {
	return checker{"monotonic", func(ops []history.Op, f *findings) {
		m := monotonic{map[session]*observation{}, f}
		acknowledged := slices.Collect(succeeded(ops))
		sortBy(acknowledged, invokedAt)
		for _, o := range acknowledged {
			if !o.Past {
				m.checkOp(o)
			}
		}
	}}
}

// session identifies one client's view of one key.
type session struct {
	client int
	key    keyID
	stream bool // key is the name of a stream
}

type monotonic struct {
	newest map[session]*observation // newest value that the client saw or wrote
	f      *findings
}

func (m *monotonic) checkOp(o *history.Op) {
	observations, writes := observedBy(o), writesOf(o)
	if o.Kind == history.Stream { // the length of a stream serves as its version
		length := uint64(len(o.List))
		observations = []observation{{key: keyOf(o), version: length, hasVersion: true, op: o}}
	}
	if len(observations)+len(writes) == 0 {
		return
	}
	m.f.countOp(o)
	for i := range observations {
		m.see(&observations[i], false)
	}
	for _, w := range writes {
		m.see(&observation{w.key, w.value, w.version, w.version != 0, w.value != "", o}, true)
	}
}

// see compares s with the newest state of the key that its client has seen, and then updates that state. If own is set,
// the client wrote s itself.
func (m *monotonic) see(s *observation, own bool) {
	at := session{s.op.Client, s.key, s.op.Kind == history.Stream}
	had := m.newest[at]
	if had != nil && had.op.Return >= s.op.Invoke && had.op != s.op {
		return // concurrent operations of one client have no order
	}
	switch {
	case !s.hasVersion: // nothing to compare
	case had == nil || own || had.version < s.version:
		m.newest[at] = s
	case s.version < had.version:
		name, newer := "went-back", "a version it had seen"
		if slices.ContainsFunc(writesOf(had.op), func(w keyWrite) bool { return w.key == s.key }) {
			name, newer = "not-own-write", "its own write"
		}
		m.f.report(name, evidence(had.op, s.op),
			"%s: a client read a state older than %s", s.key, newer)
	}
}
