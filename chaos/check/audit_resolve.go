package check

import (
	"math"
	"slices"
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

// checkStream checks the records of a stream. A record's position in the dump is its number.
func (a *audit) checkStream(name keyID, s *auditedKey) {
	at := map[string]int{}
	for i, r := range s.versions {
		if at[r.Value] != 0 {
			a.f.report("double-apply", evidence(s.writer(r.Value)),
				"Stream %s: %s is stored as record %d and as record %d", name, r.Value, at[r.Value], i+1)
			continue
		}
		at[r.Value] = i + 1
		a.checkRecord(name, s, i)
	}
	lost := map[string]bool{}
	for _, w := range s.writes {
		if w.op.Type == history.OK && at[w.value] == 0 && !lost[w.value] {
			lost[w.value] = true
			a.f.report("lost-write", evidence(w.op), "Stream %s: an acknowledged record is missing", name)
		}
	}
}

func (s *auditedKey) writer(id string) *history.Op {
	for _, w := range s.writes {
		if w.value == id {
			return w.op
		}
	}
	return nil
}

// checkRecord compares one record with all attempts to append it.
func (a *audit) checkRecord(name keyID, s *auditedKey, i int) {
	r, number := s.versions[i], strconv.Itoa(i+1)
	var attempt *history.Op
	possible := false
	for _, w := range s.writes {
		o := w.op
		if w.value != r.Value {
			continue
		}
		attempt = o
		possible = possible || mayHaveHappened(o)
		switch {
		case o.Type == history.Info:
			a.found[o] = &foundWrite{version: r.Version, value: number}
		case o.Type == history.OK && o.Result != number:
			a.f.report("wrong-number", evidence(o),
				"Stream %s: %s is stored under another number, %s", name, r.Value, number)
		case o.Type == history.OK && o.Version != 0 && o.Version != r.Version:
			a.f.report("moved-write", evidence(o),
				"Stream %s: %s is stored under another version, %d", name, r.Value, r.Version)
		}
	}
	switch {
	case attempt == nil:
		a.f.report("phantom-version", nil,
			"Stream %s: record %s is %q, but no operation appended it", name, number, r.Value)
	case !possible:
		a.f.report("refused-write", evidence(attempt),
			"Stream %s: a refused append is stored as record %s", name, number)
	}
}

// resolve returns the history in which writes of unknown outcome are acknowledged or refused, as the dump shows.
func (a *audit) resolve(ops []history.Op) []history.Op {
	out := slices.Clone(ops)
	latest := effectDeadlines(ops)
	for i := range out {
		o := &out[i]
		if o.Type != history.Info || !o.Writes() {
			continue
		}
		found := a.found[&ops[i]]
		if found == nil {
			if o.TTLMs == 0 {
				o.Type, o.Err = history.Fail, "it is not in the final state ("+o.Err+")"
			}
			continue
		}
		o.Type, o.Version = history.OK, found.version
		switch o.Kind {
		case history.CAS:
			o.Result = "true"
		case history.Advance:
			o.Result = o.Arg
		case history.Incr, history.Append:
			o.Result = found.value
		}
		o.Return = latest(&ops[i], found.version)
	}
	return out
}

// effectDeadlines returns a function that finds a time by which the write o, stored at the given version, had certainly
// taken effect. That time is the earliest return of an operation that saw or wrote this version, or a newer one, on one
// of o's keys. If there is no such operation, it is the end of the history.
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
