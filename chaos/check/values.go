package check

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

// keyWrite is the write of one operation to one key.
type keyWrite struct {
	key     space
	value   string // "": not known
	version uint64 // 0: not known
	op      *history.Op
}

// sight is an observation: the state of one key as an operation saw it, before any write of its own to that key.
type sight struct {
	key     space
	value   string
	version uint64 // 0: the key did not exist, if known is true
	known   bool   // version is valid
	valued  bool   // value is valid
	op      *history.Op
}

// writesOf lists the writes of o to keys, even if o failed. The elements of a set are keys of their own.
func writesOf(o *history.Op) []keyWrite {
	w := keyWrite{key: spaceOf(o), value: o.Arg, version: o.Version, op: o}
	switch o.Kind {
	case history.Write, history.Touch:
		return []keyWrite{w}
	case history.Advance:
		if !o.Writes() || o.Type == history.OK && o.Result == o.Expect {
			return nil // the cursor did not change
		}
		return []keyWrite{w}
	case history.CAS:
		if o.Type == history.OK && o.Result != "true" {
			return nil
		}
		return []keyWrite{w}
	case history.Add:
		w.key = elementKey(o.Tenant, o.Key, o.Arg)
		return []keyWrite{w}
	case history.Incr:
		w.value = o.Result
		return []keyWrite{w}
	case history.Txn:
		return txnWrites(o)
	}
	return nil
}

// elementKey returns the key of a set's element.
func elementKey(tenant, set, element string) space { return space{tenant, set + "/" + element} }

// txnWrites returns the last write of a transaction to each key, in the order of its steps.
func txnWrites(o *history.Op) []keyWrite {
	var out []keyWrite
	for i := range o.Txn {
		m := &o.Txn[i]
		if m.Part == history.PartRead {
			continue
		}
		w := keyWrite{key: space{o.Tenant, m.Key}, version: o.Version, op: o}
		switch m.Part {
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

// sightsOf lists the states of keys that o saw, if it succeeded.
func sightsOf(o *history.Op) []sight {
	if o.Type != history.OK {
		return nil
	}
	s := sight{key: spaceOf(o), value: o.Result, version: o.Version, op: o}
	switch o.Kind {
	case history.Read, history.Count:
		s.valued, s.known = true, s.version != 0 || s.value == ""
		return []sight{s}
	case history.CAS:
		s.value, s.version, s.valued = o.Expect, o.Base, true
		s.known = s.version != 0 || s.value == "" && o.Version != 0
		if o.Result != "true" {
			return nil // it did not match, and the value that it found is not recorded
		}
		return []sight{s}
	case history.Incr:
		s.version, s.value, s.valued = o.Base, sumBefore(o), true
		s.known = s.version != 0 || s.value == "0" && o.Version != 0
		if s.value == "0" && s.version == 0 {
			s.value = ""
		}
		return []sight{s}
	case history.Advance:
		s.version, s.value, s.valued = o.Base, o.Expect, true
		if s.value == "0" {
			s.value = ""
		}
		s.known = s.version != 0 || s.value == ""
		return []sight{s}
	case history.Peek: // an empty result may also mean that the value has expired
		s.valued, s.known = true, s.version != 0
		if s.known {
			return []sight{s}
		}
	case history.Txn:
		return txnSights(o)
	}
	return nil
}

// sumBefore returns the sum before an addition.
func sumBefore(o *history.Op) string {
	sum, err1 := strconv.ParseInt(o.Result, 10, 64)
	amount, err2 := strconv.ParseInt(o.Arg, 10, 64)
	if err1 != nil || err2 != nil {
		return ""
	}
	return strconv.FormatInt(sum-amount, 10)
}

// txnSights returns the first state of each key that a transaction saw.
func txnSights(o *history.Op) []sight {
	var out []sight
	seen := map[string]bool{}
	for i := range o.Txn {
		m := &o.Txn[i]
		if seen[m.Key] {
			continue
		}
		seen[m.Key] = true
		s := sight{key: space{o.Tenant, m.Key}, version: m.Version, op: o}
		if m.Part == history.PartRead {
			s.value, s.valued = m.Result, true
		}
		s.known = m.Version != 0 || o.At != 0 || s.valued && s.value == ""
		out = append(out, s)
	}
	return out
}

// keyHistory holds the writes of one key that may have taken effect.
type keyHistory struct {
	all      []keyWrite
	versions []keyWrite // the acknowledged writes with a known version, in order
	// earliest[i] is the operation that was acknowledged first among versions[i] and all newer ones.
	earliest []*history.Op
	// byValue has the writer of each value, or nil if the value was written more than once. It is empty if the value
	// of some write is not known.
	byValue map[string]*history.Op
}

// keyHistories returns the history of each key that was written.
func keyHistories(ops []history.Op) map[space]*keyHistory {
	keys := map[space]*keyHistory{}
	for i := range ops {
		for _, w := range writesOf(&ops[i]) {
			if k := entry(keys, w.key); mayHaveHappened(w.op) {
				k.all = append(k.all, w)
			}
		}
	}
	for _, k := range keys {
		k.index()
	}
	return keys
}

// index derives the other fields from k.all.
func (k *keyHistory) index() {
	k.byValue = map[string]*history.Op{}
	for _, w := range k.all {
		if _, twice := k.byValue[w.value]; twice {
			k.byValue[w.value] = nil
		} else {
			k.byValue[w.value] = w.op
		}
		if w.version != 0 && w.op.Type == history.OK {
			k.versions = append(k.versions, w)
		}
	}
	if _, unknown := k.byValue[""]; unknown {
		clear(k.byValue)
	}
	sortBy(k.versions, func(w keyWrite) uint64 { return w.version })
	k.earliest = make([]*history.Op, len(k.versions)+1)
	for i, w := range slices.Backward(k.versions) {
		k.earliest[i] = endedFirst(k.earliest[i+1], w.op)
	}
}

// older tells whether b certainly replaced a. Versions decide. Without them, only values that were written once can be
// compared, and only if their writes did not overlap.
func (k *keyHistory) older(a, b *sight) bool {
	if a.known && b.known {
		return a.version < b.version
	}
	if !a.valued || !b.valued || a.value == b.value || b.value == "" {
		return false
	}
	wa, wb := k.byValue[a.value], k.byValue[b.value]
	return a.value == "" || wa != nil && wb != nil && before(wa, wb)
}

// endedFirst returns the operation that ended first. a may be nil.
func endedFirst(a, b *history.Op) *history.Op {
	if a == nil || b.Return < a.Return {
		return b
	}
	return a
}

// byTime sorts operations by a time, such as invokedAt.
func byTime(ops []*history.Op, at func(*history.Op) int64) []*history.Op {
	return slices.SortedStableFunc(slices.Values(ops), func(a, b *history.Op) int {
		return cmp.Compare(at(a), at(b))
	})
}

func invokedAt(o *history.Op) int64 { return o.Invoke }
