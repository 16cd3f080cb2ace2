package check

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/chaos/history"
)

// Dump is the content of a store after all clients have stopped and no operation is in progress. It has all
// versions that were ever written, so the store must not have collected garbage.
type Dump struct {
	Keys []DumpKey `json:"keys,omitempty"`
	// In each element of Streams, Versions holds the records: Versions[i] is record number i+1.
	Streams []DumpKey `json:"streams,omitempty"`
}

// DumpKey is one key, or one stream.
type DumpKey struct {
	Tenant   string        `json:"tenant,omitempty"`
	Key      string        `json:"key"`
	Versions []DumpVersion `json:"versions"`
}

// DumpVersion is one version of a key, or one record of a stream. For a record, Value is the record's id.
type DumpVersion struct {
	Version uint64 `json:"version"`
	Value   string `json:"value"`
}

// Audit compares a history with the final state of its store. Each acknowledged write must be stored exactly once, at
// its version, and each stored version must come from an operation of the history.
//
// Audit also returns a copy of the history in which the writes of unknown outcome are resolved. Other checkers run
// faster on this copy. A write that is in the store becomes acknowledged, and its return time becomes a time by which
// it had certainly taken effect. A write that is missing becomes refused. Only a missing write with a time to live
// stays unknown, because it may have expired. So do writes to conversations, which the dump lacks.
//
// The dump must contain only data that the history's workloads wrote.
//
// Anomalies: lost-write, moved-write (stored at another version than the acknowledged one), double-apply, wrong-value,
// wrong-number, refused-write, phantom-version, torn-transaction, duplicate-version.
func Audit(ops []history.Op, d *Dump) (Verdict, []history.Op) {
	a := &audit{f: &findings{}, keys: map[keyID]*auditedKey{}, found: map[*history.Op]*DumpVersion{}}
	for _, k := range d.Keys {
		key := getOrCreate(a.keys, keyID{k.Tenant, k.Key})
		key.versions, key.writers = slices.Clone(k.Versions), make([]*history.Op, len(k.Versions))
		if k.Tenant != "" { // workloads put the tenant's canary before each value
			for j, v := range k.Versions {
				key.versions[j].Value = strings.TrimPrefix(v.Value, CanaryValue(k.Tenant, ""))
			}
		}
		// Sort the versions of all keys before any key is checked, because the check of a transaction looks at all its
		// keys.
		sortBy(key.versions, func(v DumpVersion) uint64 { return v.Version })
	}
	for i := range ops {
		a.addWrites(&ops[i])
	}
	for _, k := range sortedKeys(a.keys) {
		a.checkKey(k, a.keys[k])
	}
	a.checkStreams(ops, d.Streams)
	a.checkAtomic()
	return a.f.verdict("audit"), a.resolve(ops)
}

// audit is the state of one call of Audit.
type audit struct {
	f    *findings
	keys map[keyID]*auditedKey
	// found has the stored version of each write whose version the history lacks. For an append, Value is the number
	// of the record.
	found map[*history.Op]*DumpVersion
}

// auditedKey is one key of the store, with the writes to it.
type auditedKey struct {
	versions []DumpVersion
	writers  []*history.Op // the writer of each version; nil: not known
	writes   []keyWrite    // all writes to the key in the history, including refused ones
}

// find returns the index of a version in k.versions, or -1.
func (k *auditedKey) find(version uint64) int {
	return slices.IndexFunc(k.versions, func(v DumpVersion) bool { return v.Version == version })
}

// addWrites adds the writes of o to their keys.
func (a *audit) addWrites(o *history.Op) {
	writes := writesOf(o)
	if len(writes) > 0 {
		a.f.countOp(o)
	}
	for _, w := range writes {
		k := getOrCreate(a.keys, w.key)
		k.writes = append(k.writes, w)
	}
}

// checkKey matches the stored versions of a key with the writes to it, and reports those that have no match.
func (a *audit) checkKey(name keyID, k *auditedKey) {
	sortBy(k.writes, func(w keyWrite) int64 { return w.op.Invoke })
	for i := 1; i < len(k.versions); i++ {
		if k.versions[i].Version == k.versions[i-1].Version {
			a.f.report("duplicate-version", nil, "%s holds version %d twice", name, k.versions[i].Version)
		}
	}
	for _, w := range k.writes {
		if w.op.Type == history.OK && w.version != 0 {
			a.checkAcknowledged(name, k, w)
		}
	}
	for i := range k.versions {
		if k.writers[i] == nil {
			a.findWriter(name, k, i)
		}
	}
	for _, w := range k.writes {
		if w.op.Type == history.OK && w.version == 0 && a.found[w.op] == nil && w.value != "" {
			a.f.report("lost-write", evidence(w.op), "%s: an acknowledged write is missing", name)
		}
	}
}

// checkAcknowledged checks that w is stored at its acknowledged version, with its value.
func (a *audit) checkAcknowledged(name keyID, k *auditedKey, w keyWrite) {
	i := k.find(w.version)
	if i < 0 {
		if w.op.TTLMs > 0 {
			return // the value may have expired
		}
		moved := slices.IndexFunc(k.versions, func(v DumpVersion) bool {
			return w.value != "" && v.Value == w.value && !isAcknowledged(k, v.Version)
		})
		if moved >= 0 && k.writers[moved] == nil {
			k.writers[moved] = w.op
			a.f.report("moved-write", evidence(w.op),
				"%s: the write is stored under another version, %d", name, k.versions[moved].Version)
			return
		}
		a.f.report("lost-write", evidence(w.op), "%s: an acknowledged write is missing", name)
		return
	}
	if k.writers[i] != nil && k.writers[i] != w.op {
		a.f.report("duplicate-version", evidence(k.writers[i], w.op),
			"%s: two writes were acknowledged as version %d", name, w.version)
	}
	k.writers[i] = w.op
	if v := k.versions[i]; w.value != "" && v.Value != w.value {
		a.f.report("wrong-value", evidence(w.op), "%s: version %d holds %q", name, w.version, v.Value)
	}
}

// isAcknowledged reports whether a write was acknowledged at this version.
func isAcknowledged(k *auditedKey, version uint64) bool {
	return slices.ContainsFunc(k.writes, func(w keyWrite) bool {
		return w.op.Type == history.OK && w.version == version
	})
}

// findWriter finds the writer of k.versions[i], a version that no acknowledged write reported. If several writes could
// have written it, findWriter takes the one that was invoked first. That choice cannot cause a false anomaly: any read
// that a later write would explain, the earliest write explains too.
func (a *audit) findWriter(name keyID, k *auditedKey, i int) {
	v := k.versions[i]
	// If no write fits fully, one of these near matches is used. repeated is already stored at another version. refused
	// has the outcome fail. partial fits this key but not its other keys, which checkAtomic reports.
	var repeated, refused, partial *history.Op
	for _, w := range k.writes {
		o := w.op
		same := w.value != "" && w.value == v.Value
		acknowledged := o.Type == history.OK && w.version != 0
		foundElsewhere := a.found[o] != nil && a.found[o].Version != v.Version
		switch {
		case o.Type == history.Fail:
			if same {
				refused = o
			}
		case acknowledged || foundElsewhere: // w belongs to another version
			if same && uniqueValue(k, w.value) {
				repeated = o
			}
		case !mayHaveWritten(w, k, v): // try the next write
		case !a.storedOnAllKeys(o, v.Version):
			partial = o
		default:
			a.setWriter(o, k, i)
			return
		}
	}
	switch {
	case partial != nil:
		a.setWriter(partial, k, i)
	case repeated != nil:
		a.f.report("double-apply", evidence(repeated),
			"%s: the write is stored a second time, as version %d", name, v.Version)
	case refused != nil:
		a.f.report("refused-write", evidence(refused),
			"%s: a refused write is stored as version %d", name, v.Version)
	default:
		a.f.report("phantom-version", nil,
			"%s holds %q as version %d, but no operation wrote it", name, v.Value, v.Version)
	}
}

// setWriter records that o wrote k.versions[i].
func (a *audit) setWriter(o *history.Op, k *auditedKey, i int) {
	k.writers[i] = o
	if a.found[o] == nil {
		a.found[o] = &k.versions[i]
	}
}

// storedOnAllKeys reports whether each key that o writes has this version, and o may have written it.
func (a *audit) storedOnAllKeys(o *history.Op, version uint64) bool {
	for _, w := range writesOf(o) {
		k := a.keys[w.key]
		if i := k.find(version); i < 0 || !mayHaveWritten(w, k, k.versions[i]) {
			return false
		}
	}
	return true
}

// uniqueValue reports whether exactly one write that was not refused writes value to k.
func uniqueValue(k *auditedKey, value string) bool {
	return exactlyOne(k.writes, func(w keyWrite) bool {
		return w.value == value && mayHaveHappened(w.op)
	})
}

// mayHaveWritten reports whether the value and the condition of w fit version v of k.
func mayHaveWritten(w keyWrite, k *auditedKey, v DumpVersion) bool {
	if w.value != "" && w.value != v.Value {
		return false
	}
	before := DumpVersion{}
	if i := k.find(v.Version); i > 0 {
		before = k.versions[i-1]
	}
	if base, conditional := baseOf(w); conditional && base != before.Version {
		return false
	}
	if w.op.Kind == history.Incr {
		return sumBefore(v.Value, w.op.Arg) == cmp.Or(before.Value, "0")
	}
	if w.value != "" {
		return true
	}
	// The value is not known, so w must be an append to a list: v must be the first version with its element.
	had, list := strings.Fields(before.Value), strings.Fields(v.Value)
	return slices.ContainsFunc(w.op.Txn, func(m history.Mop) bool {
		return m.Key == w.key.key && m.Part == history.PartAppend && slices.Contains(list, m.Value) &&
			!slices.Contains(had, m.Value)
	})
}

// baseOf returns the version that the key must have had just before the conditional write w took effect. known is false
// if w is unconditional, or if the history does not record that version.
func baseOf(w keyWrite) (base uint64, known bool) {
	switch w.op.Kind {
	case history.CAS, history.Incr, history.Advance:
		return w.op.Base, w.op.Base != 0
	case history.Txn:
		for i := range w.op.Txn {
			if m := &w.op.Txn[i]; m.Key == w.key.key {
				return m.Version, w.op.At != 0
			}
		}
	}
	return 0, false
}

// checkAtomic checks that a transaction of unknown outcome took effect on all of its keys or on none.
func (a *audit) checkAtomic() {
	ops := slices.Collect(maps.Keys(a.found))
	sortBy(ops, invokedAt)
	for _, o := range ops {
		for _, w := range writesOf(o) {
			if version := a.found[o].Version; a.keys[w.key].find(version) < 0 {
				a.f.report("torn-transaction", evidence(o),
					"The transaction is stored as version %d, but is missing on %s", version, w.key)
			}
		}
	}
}
