package check

import (
	"cmp"
	"math"
	"slices"
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

// NewStreams checks append-only streams: records are numbered 1..n, each acknowledged one is there once, at its
// number, numbers follow real time, and reads are not stale and agree. Each stream needs a read that was invoked
// after all its acknowledged appends had returned, or the verdict is void. Appends of the same id are retries of
// one record.
//
// Anomalies: lost-record, duplicate-record, wrong-number, two-numbers (a retry returned another number),
// wrong-order, refused-record, phantom-record, future-record, stale-read, diverging-reads.
func NewStreams() Checker { return perKey("streams", checkStream, history.Append, history.Stream) }

func checkStream(name space, ops []*history.Op, f *findings) {
	s := newElements(ops, history.Append)
	s.checkRetries(name, ops, f)
	s.checkNumbers(name, f)
	for _, r := range s.reads {
		s.checkRead(name, r, f)
	}
	s.checkAgreement(name, f)
	s.checkFinal(name, f)
}

// element is one record of a stream or one element of a set, with the operations that tried to write it.
type element struct {
	id           string
	first        *history.Op // the earliest attempt
	acknowledged *history.Op // the earliest acknowledgement; nil: none
	failed       bool        // every attempt was refused
	number       int         // acknowledged record number; 0: none
}

// end returns the time from which the element certainly exists.
func (e *element) end() int64 {
	if e.acknowledged == nil {
		return math.MaxInt64
	}
	return e.acknowledged.Return
}

// elements are the writes to a stream or a set and all complete reads of it, in the order of their invocation.
type elements struct {
	noun  string // "record" or "element", for names and texts of anomalies
	byID  map[string]*element
	all   []*element // in order of end
	reads []*history.Op
}

func newElements(ops []*history.Op, write history.Kind) *elements {
	s := &elements{noun: "element", byID: map[string]*element{}}
	if write == history.Append {
		s.noun = "record"
	}
	for _, o := range ops {
		if o.Kind != write {
			if o.Type == history.OK {
				s.reads = append(s.reads, o)
			}
			continue
		}
		e := s.byID[o.Arg]
		if e == nil {
			e = &element{id: o.Arg, first: o, failed: true}
			s.byID[o.Arg] = e
			s.all = append(s.all, e)
		}
		if o.Invoke < e.first.Invoke {
			e.first = o
		}
		e.failed = e.failed && o.Type == history.Fail
		if o.Type == history.OK && (e.acknowledged == nil || o.Return < e.acknowledged.Return) {
			e.acknowledged = o
			e.number, _ = strconv.Atoi(o.Result) // an element of a set has no result
		}
	}
	slices.SortStableFunc(s.all, func(a, b *element) int { return cmp.Compare(a.end(), b.end()) })
	s.reads = byTime(s.reads, invokedAt)
	return s
}

// checkRetries checks that all acknowledgements of one record have the same number.
func (s *elements) checkRetries(name space, ops []*history.Op, f *findings) {
	for _, o := range ops {
		if o.Kind != history.Append || o.Type != history.OK {
			continue
		}
		if e := s.byID[o.Arg]; o.Result != e.acknowledged.Result {
			f.found("two-numbers", evidence(e.acknowledged, o),
				"Stream %s: %s was acknowledged under two numbers", name, e.id)
		}
	}
}

// checkNumbers compares acknowledged numbers with each other and with real time.
func (s *elements) checkNumbers(name space, f *findings) {
	holder := map[int]*element{}
	var numbers peaks
	for _, e := range s.all {
		if e.acknowledged == nil {
			continue
		}
		if e.number < 1 {
			f.found("wrong-number", evidence(e.acknowledged),
				"Stream %s: %q is not a valid record number", name, e.acknowledged.Result)
			continue
		}
		if other := holder[e.number]; other != nil {
			f.found("wrong-number", evidence(other.acknowledged, e.acknowledged),
				"Stream %s: two records were acknowledged as %d", name, e.number)
		}
		holder[e.number] = e
		numbers.add(e.end(), uint64(e.number), e.acknowledged)
	}
	numbers.sort()
	for _, e := range s.all {
		if highest, by := numbers.before(e.first.Invoke); e.number > 0 && int(highest) > e.number {
			f.found("wrong-order", evidence(by, e.acknowledged),
				"Stream %s: a record got a smaller number than one acknowledged before it", name)
		}
	}
}

// checkRead checks a read of a whole stream or set. A record's position in the list is its number.
func (s *elements) checkRead(name space, r *history.Op, f *findings) {
	at := map[string]int{}
	for i, id := range r.List {
		number := i + 1
		e := s.byID[id]
		if at[id] != 0 {
			f.found("duplicate-"+s.noun, evidence(cmp.Or(e, &element{}).first, r),
				"%s: %s is there twice, as %d and %d", name, id, at[id], number)
			continue
		}
		at[id] = number
		if s.checkPresent(name, r, id, f) && e.number != 0 && e.number != number {
			f.found("wrong-number", evidence(e.acknowledged, r),
				"Stream %s: %s is record %d, but was acknowledged as %d", name, id, number, e.number)
		}
	}
	s.checkMissing(name, r, at, f)
}

// checkPresent checks that the read r may have seen id.
func (s *elements) checkPresent(name space, r *history.Op, id string, f *findings) bool {
	e := s.byID[id]
	switch {
	case e == nil:
		f.found("phantom-"+s.noun, evidence(r),
			"%s: %q is there, but no operation wrote it", name, id)
	case e.failed:
		f.found("refused-"+s.noun, evidence(e.first, r),
			"%s: %s is there, although it was refused", name, id)
	case e.first.Invoke > r.Return:
		f.found("future-"+s.noun, evidence(r, e.first),
			"%s: %s is there before it was written", name, id)
	default:
		return true
	}
	return false
}

// checkMissing checks that the read has every element acknowledged before it began. If a missing element is in a
// later read, the read is stale; otherwise the element is lost.
func (s *elements) checkMissing(name space, r *history.Op, at map[string]int, f *findings) {
	for _, e := range s.all {
		if e.end() >= r.Invoke {
			return // all that follow end later
		}
		if at[e.id] != 0 {
			continue
		}
		later := s.reads[slices.Index(s.reads, r)+1:]
		i := slices.IndexFunc(later, func(l *history.Op) bool { return slices.Contains(l.List, e.id) })
		if i >= 0 {
			f.found("stale-read", evidence(e.acknowledged, r, later[i]),
				"%s: %s had been acknowledged and is not there; a later read has it", name, e.id)
		} else {
			f.found("lost-"+s.noun, evidence(e.acknowledged, r),
				"%s: %s had been acknowledged and is not there", name, e.id)
		}
		return // one anomaly per read is enough
	}
}

// checkAgreement checks that of two reads the shorter is a prefix of the longer, and that no read is shorter than
// one that ended before it began.
func (s *elements) checkAgreement(name space, f *findings) {
	if len(s.reads) == 0 {
		return
	}
	longest := slices.MaxFunc(s.reads, func(a, b *history.Op) int {
		return cmp.Compare(len(a.List), len(b.List))
	})
	var lengths peaks
	for _, r := range s.reads {
		lengths.add(r.Return, uint64(len(r.List)), r)
		if r != longest && !slices.Equal(r.List, longest.List[:len(r.List)]) {
			i := 0
			for r.List[i] == longest.List[i] {
				i++
			}
			f.found("diverging-reads", evidence(r, longest),
				"Stream %s: record %d is %s in one read and %s in another",
				name, i+1, r.List[i], longest.List[i])
		}
	}
	lengths.checkRises(func(from, to peak) {
		f.found("stale-read", evidence(from.op, to.op),
			"Stream %s: a read saw fewer records than one before it", name)
	})
}

// checkFinal makes the verdict void unless there is a final read: one that contains every acknowledged write that had
// not yet ended when the read began.
func (s *elements) checkFinal(name space, f *findings) {
	for i := len(s.reads) - 1; i >= 0; i-- {
		if r := s.reads[i]; !slices.ContainsFunc(s.all, func(e *element) bool {
			return e.acknowledged != nil && e.end() > r.Invoke && !slices.Contains(r.List, e.id)
		}) {
			return
		}
	}
	f.tooLittle("%s: no read follows all acknowledged writes", name)
}
