package check

import (
	"slices"
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

// keyWrite is the write of one operation to one key.
type keyWrite struct {
	key     keyID
	value   string // "": not known
	version uint64 // 0: not known
	op      *history.Op
}

// observation is the state of one key as an operation saw it, before any write of its own to that key.
type observation struct {
	key        keyID
	value      string
	version    uint64 // 0 with hasVersion set means that the key did not exist
	hasVersion bool   // version is valid
	hasValue   bool   // value is valid
	op         *history.Op
}

// writesOf lists the writes of o to keys, even if o was refused. Each element of a set has its own key. Writes to
// streams and conversations are not listed.
func writesOf(o *history.Op) []keyWrite {
	w := keyWrite{key: keyOf(o), value: o.Arg, version: o.Version, op: o}
	switch {
	case o.Kind == history.Txn:
		return txnWrites(o)
	case o.Kind == history.Append, o.Kind.OnConversation(), !o.Writes(), unmatched(o):
		return nil
	case o.Kind == history.Advance && o.Type == history.OK && o.Result == o.Expect:
		return nil // the cursor did not change
	case o.Kind == history.Add:
		w.key.key += "/" + o.Arg
	case o.Kind == history.Incr:
		w.value = o.Result
	}
	return []keyWrite{w}
}

// txnWrites returns the last write of a transaction to each key, in the order of its steps.
func txnWrites(o *history.Op) []keyWrite {
	var out []keyWrite
	for _, m := range o.Txn {
		w := keyWrite{key: keyID{o.Tenant, m.Key}, version: o.Version, op: o}
		switch m.Part {
		case history.PartRead:
			continue
		case history.PartWrite:
			w.value = m.Value
		case history.PartIncr:
			w.value = m.Result
		}
		if at := slices.IndexFunc(out, func(h keyWrite) bool { return h.key == w.key }); at >= 0 {
			out[at] = w
		} else {
			out = append(out, w)
		}
	}
	return out
}

// observedBy lists the states of keys that o saw. It returns nil unless o was acknowledged.
func observedBy(o *history.Op) []observation {
	if o.Type != history.OK {
		return nil
	}
	s := observation{key: keyOf(o), value: o.Result, version: o.Version, hasValue: true, op: o}
	switch {
	case o.Kind == history.Txn:
		return txnObservations(o)
	case o.Kind == history.Read, o.Kind == history.Count:
		s.hasVersion = s.version != 0 || s.value == ""
	case o.Kind == history.CAS && (!unmatched(o) || o.Base != 0): // Base shows that Expect was read
		s.value, s.version = o.Expect, o.Base
		s.hasVersion = s.version != 0 || s.value == "" && o.Version != 0
	case o.Kind == history.Incr:
		s.value, s.version = sumBefore(o.Result, o.Arg), o.Base
		s.hasVersion = s.version != 0 || s.value == "0" && o.Version != 0
		if s.value == "0" && s.version == 0 {
			s.value = ""
		}
	case o.Kind == history.Advance:
		s.value, s.version = o.Expect, o.Base
		if s.value == "0" {
			s.value = ""
		}
		s.hasVersion = s.version != 0 || s.value == ""
	case o.Kind == history.Peek && s.version != 0: // an empty result may be due to expiry
		s.hasVersion = true
	default:
		return nil
	}
	return []observation{s}
}

// sumBefore returns the value of a counter before an addition with the given result. All numbers are decimal. If an
// argument is not a number, sumBefore returns "".
func sumBefore(result, addend string) string {
	sum, err1 := strconv.ParseInt(result, 10, 64)
	amount, err2 := strconv.ParseInt(addend, 10, 64)
	if err1 != nil || err2 != nil {
		return ""
	}
	return strconv.FormatInt(sum-amount, 10)
}

// txnObservations returns the first state of each key that a transaction saw.
func txnObservations(o *history.Op) []observation {
	var out []observation
	seen := map[string]bool{}
	for _, m := range o.Txn {
		if seen[m.Key] {
			continue
		}
		seen[m.Key] = true
		s := observation{key: keyID{o.Tenant, m.Key}, version: m.Version, op: o}
		if m.Part == history.PartRead {
			s.value, s.hasValue = m.Result, true
		}
		s.hasVersion = m.Version != 0 || o.At != 0 || s.hasValue && s.value == ""
		out = append(out, s)
	}
	return out
}

// knownVersions returns the versions of each key that successful operations saw or wrote, each with the return time of
// its operation.
func knownVersions(ops []history.Op) map[keyID]series[uint64] {
	known := map[keyID]series[uint64]{}
	for o := range succeeded(ops) {
		for _, w := range writesOf(o) {
			known[w.key] = append(known[w.key], point[uint64]{o.Return, w.version, o})
		}
		for _, s := range observedBy(o) {
			known[s.key] = append(known[s.key], point[uint64]{o.Return, s.version, o})
		}
	}
	return known
}

// endedFirst returns the operation that ended first. a may be nil.
func endedFirst(a, b *history.Op) *history.Op {
	if a == nil || b.Return < a.Return {
		return b
	}
	return a
}

func invokedAt(o *history.Op) int64  { return o.Invoke }
func returnedAt(o *history.Op) int64 { return o.Return }
