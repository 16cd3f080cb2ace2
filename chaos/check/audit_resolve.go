package check

import (
	"cmp"
	"math"
	"slices"
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

// checkStreams checks all streams that are stored, or to which an operation tried to append.
func (a *audit) checkStreams(ops []history.Op, stored []DumpKey) {
	appends, records := groupByKey(ops, a.f, history.Append), map[keyID][]DumpVersion{}
	for name := range appends {
		records[name] = nil
	}
	for _, k := range stored {
		records[keyID{k.Tenant, k.Key}] = k.Versions
	}
	for _, name := range sortedKeys(records) {
		a.checkStream(name, records[name], appends[name])
	}
}

// checkStream compares the stored records of a stream with the appends to it. records[i] has the number i+1.
func (a *audit) checkStream(name keyID, records []DumpVersion, appends []*history.Op) {
	s, numberOf := newElements(appends, history.Append), map[string]int{}
	for i, r := range records {
		e := s.byID[r.Value]
		switch {
		case numberOf[r.Value] != 0:
			a.f.report("double-apply", evidence(cmp.Or(e, &element{}).first),
				"Stream %s: %s is stored as record %d and as record %d",
				name, r.Value, numberOf[r.Value], i+1)
			continue
		case e == nil:
			a.f.report("phantom-version", nil,
				"Stream %s: record %d is %q, but no operation appended it", name, i+1, r.Value)
		case e.failed:
			a.f.report("refused-write", evidence(e.first),
				"Stream %s: a refused append is stored as record %d", name, i+1)
		}
		numberOf[r.Value] = i + 1
	}
	for _, e := range s.all {
		if e.acknowledged != nil && numberOf[e.id] == 0 {
			a.f.report("lost-write", evidence(e.acknowledged),
				"Stream %s: an acknowledged record is missing", name)
		}
	}
	for _, o := range appends {
		if n := numberOf[o.Arg]; n != 0 {
			a.checkAppend(o, strconv.Itoa(n), records[n-1].Version)
		}
	}
}

// checkAppend compares one attempt to append a record with the number and the version under which the record is stored.
func (a *audit) checkAppend(o *history.Op, number string, version uint64) {
	switch {
	case o.Type == history.Info:
		a.found[o] = &DumpVersion{version, number}
	case o.Type == history.OK && o.Result != number:
		a.f.report("wrong-number", evidence(o),
			"Stream %s: %s is stored under another number, %s", keyOf(o), o.Arg, number)
	case o.Type == history.OK && o.Version != 0 && o.Version != version:
		a.f.report("moved-write", evidence(o),
			"Stream %s: %s is stored under another version, %d", keyOf(o), o.Arg, version)
	}
}

// resolve returns the history in which writes of unknown outcome are acknowledged or refused, as the dump shows.
func (a *audit) resolve(ops []history.Op) []history.Op {
	out := slices.Clone(ops)
	effectDeadline := effectDeadlines(ops)
	for i := range out {
		o := &out[i]
		if o.Type != history.Info || !o.Writes() || o.Kind.OnConversation() {
			continue
		}
		found := a.found[&ops[i]]
		if found == nil {
			if o.TTLMs == 0 {
				o.Type, o.Err = history.Fail, "it is not in the final state ("+o.Err+")"
			}
			continue
		}
		o.Type, o.Version = history.OK, found.Version
		switch o.Kind {
		case history.CAS:
			o.Result = "true"
		case history.Advance:
			o.Result = o.Arg
		case history.Incr, history.Append:
			o.Result = found.Value
		}
		o.Return = effectDeadline(&ops[i], found.Version)
	}
	return out
}

// effectDeadlines returns a function that computes a time by which the write o, stored at the given version, had
// certainly taken effect. The function considers the operations that saw or wrote this version, or a newer one, on one
// of o's keys. It returns the earliest time at which one of them ended, or the end of the history if there is none.
func effectDeadlines(ops []history.Op) func(o *history.Op, version uint64) int64 {
	facts, end := knownVersions(ops), int64(math.MinInt64)
	for i := range ops {
		end = max(end, ops[i].Return)
	}
	return func(o *history.Op, version uint64) int64 {
		by := end
		for _, w := range writesOf(o) {
			for _, fact := range facts[w.key] {
				if fact.value >= version {
					by = min(by, fact.at)
				}
			}
		}
		if by < o.Invoke {
			return end // This write was seen before it was invoked; another checker reports that.
		}
		return by
	}
}
