package check

import (
	"cmp"
	"math"
	"slices"
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

// NewStreams checks append-only streams. Records are numbered 1..n, in the real-time order of their appends. Each
// acknowledged record occurs once and has the acknowledged number. Reads are not stale and agree with each other.
// Appends of the same id are retries of one record. Each stream needs a read that began after all its acknowledged
// appends had ended, or the verdict is void.
//
// Anomalies: lost-record, duplicate-record, wrong-number, two-numbers (a retry returned another number),
// wrong-order, refused-record, phantom-record, future-record, stale-read, diverging-reads.
func NewStreams() Checker { return perKey("streams", checkStream, history.Append, history.Stream) }

func checkStream(name keyID, ops []*history.Op, f *findings) {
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
	acknowledged *history.Op // the attempt that was acknowledged first; nil: none
	failed       bool        // every attempt was refused
	number       int         // acknowledged record number; 0: none
}

// ackedAt returns the time of the earliest acknowledgement, or math.MaxInt64 if there is none.
func (e *element) ackedAt() int64 {
	if e.acknowledged == nil {
		return math.MaxInt64
	}
	return e.acknowledged.Return
}

// elements holds the writes to a stream or a set, and the successful reads of the whole stream or set, sorted by
// invocation time.
type elements struct {
	noun  string // "record" or "element", for names and texts of anomalies
	byID  map[string]*element
	all   []*element // sorted by ackedAt
	reads []*history.Op
	// numbers has the acknowledged record numbers, by the time of their acknowledgement.
	numbers series[uint64]
}

// newElements collects the operations of one stream or set. write is the kind of its writes: Append or Add.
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
	sortBy(s.all, (*element).ackedAt)
	sortBy(s.reads, invokedAt)
	for _, e := range s.all {
		if e.number > 0 {
			s.numbers.add(e.ackedAt(), uint64(e.number), e.acknowledged)
		}
	}
	s.numbers.runningMax()
	return s
}

// checkRetries checks that all acknowledgements of one record have the same number.
func (s *elements) checkRetries(name keyID, ops []*history.Op, f *findings) {
	for _, o := range ops {
		if o.Kind != history.Append || o.Type != history.OK {
			continue
		}
		if e := s.byID[o.Arg]; o.Result != e.acknowledged.Result {
			f.report("two-numbers", evidence(e.acknowledged, o),
				"Stream %s: %s was acknowledged under two numbers", name, e.id)
		}
	}
}

// checkNumbers compares acknowledged numbers with each other and with real time.
func (s *elements) checkNumbers(name keyID, f *findings) {
	byNumber := map[int]*element{}
	for _, e := range s.all {
		if e.acknowledged == nil {
			continue
		}
		if e.number < 1 {
			f.report("wrong-number", evidence(e.acknowledged),
				"Stream %s: %q is not a valid record number", name, e.acknowledged.Result)
			continue
		}
		if other := byNumber[e.number]; other != nil {
			f.report("wrong-number", evidence(other.acknowledged, e.acknowledged),
				"Stream %s: two records were acknowledged as %d", name, e.number)
		}
		byNumber[e.number] = e
		if highest, by := s.numbers.before(e.first.Invoke); int(highest) > e.number {
			f.report("wrong-order", evidence(by, e.acknowledged),
				"Stream %s: a record got a smaller number than one acknowledged before it", name)
		}
	}
}

// checkRead checks a read of a whole stream or set. A record's position in the list is its number.
func (s *elements) checkRead(name keyID, r *history.Op, f *findings) {
	at := map[string]int{} // the position of each id in the list, from 1
	for i, id := range r.List {
		number := i + 1
		e := s.byID[id]
		if at[id] != 0 {
			f.report("duplicate-"+s.noun, evidence(cmp.Or(e, &element{}).first, r),
				"%s: %s was read twice, at positions %d and %d", name, id, at[id], number)
			continue
		}
		at[id] = number
		s.checkPresent(name, r, history.Entry{Number: uint64(number), ID: id}, f)
	}
	s.checkMissing(name, r, at, f)
}

// checkPresent checks an element that the read r returned. It reports an anomaly and returns false if the element was
// never written, was refused, or was written only after r ended. If a record has a number that it cannot have,
// checkPresent reports that too, but returns true.
func (s *elements) checkPresent(name keyID, r *history.Op, got history.Entry, f *findings) bool {
	id, e := got.ID, s.byID[got.ID]
	switch {
	case e == nil:
		f.report("phantom-"+s.noun, evidence(r),
			"%s: %q was read, but no operation wrote it", name, id)
	case e.failed:
		f.report("refused-"+s.noun, evidence(e.first, r),
			"%s: %s was read, although its write was refused", name, id)
	case e.first.Invoke > r.Return:
		f.report("future-"+s.noun, evidence(r, e.first),
			"%s: %s was read before it was written", name, id)
	default:
		if e.number != 0 && uint64(e.number) != got.Number {
			f.report("wrong-number", evidence(e.acknowledged, r),
				"Stream %s: %s is record %d, but was acknowledged as %d", name, id, got.Number, e.number)
		}
		if highest, by := s.numbers.before(e.first.Invoke); e.number == 0 && highest > got.Number {
			f.report("wrong-order", evidence(by, e.first, r),
				"Stream %s: %s precedes a record that was acknowledged before it was sent", name, id)
		}
		return true
	}
	return false
}

// checkMissing checks that the read has every element acknowledged before it began. If a missing element is in a
// later read, the read is stale; otherwise the element is lost.
func (s *elements) checkMissing(name keyID, r *history.Op, at map[string]int, f *findings) {
	for _, e := range s.all {
		if e.ackedAt() >= r.Invoke {
			return // s.all is sorted, so no further element was acknowledged before r began
		}
		if at[e.id] != 0 {
			continue
		}
		later := s.reads[slices.Index(s.reads, r)+1:]
		i := slices.IndexFunc(later, func(l *history.Op) bool { return slices.Contains(l.List, e.id) })
		if i >= 0 {
			f.report("stale-read", evidence(e.acknowledged, r, later[i]),
				"%s: %s had been acknowledged but is missing from a read; a later read has it", name, e.id)
		} else {
			f.report("lost-"+s.noun, evidence(e.acknowledged, r),
				"%s: %s had been acknowledged but is missing from a read", name, e.id)
		}
		return // one anomaly per read is enough
	}
}

// checkAgreement checks that every read is a prefix of the longest read, and that no read is shorter than one that
// ended before it began.
func (s *elements) checkAgreement(name keyID, f *findings) {
	if len(s.reads) == 0 {
		return
	}
	longest := slices.MaxFunc(s.reads, func(a, b *history.Op) int {
		return cmp.Compare(len(a.List), len(b.List))
	})
	var lengths series[uint64]
	for _, r := range s.reads {
		lengths.add(r.Return, uint64(len(r.List)), r)
		if r != longest && !slices.Equal(r.List, longest.List[:len(r.List)]) {
			i := 0
			for r.List[i] == longest.List[i] {
				i++
			}
			f.report("diverging-reads", evidence(r, longest),
				"Stream %s: record %d is %s in one read and %s in another",
				name, i+1, r.List[i], longest.List[i])
		}
	}
	lengths.forEachDrop(func(from, to point[uint64]) {
		f.report("stale-read", evidence(from.op, to.op),
			"Stream %s: a read saw fewer records than one before it", name)
	})
}

// checkFinal makes the verdict void unless there is a final read. A read is final if each acknowledged write either
// ended before the read began or is in its result.
func (s *elements) checkFinal(name keyID, f *findings) {
	for _, r := range slices.Backward(s.reads) {
		if !slices.ContainsFunc(s.all, func(e *element) bool {
			return e.acknowledged != nil && e.ackedAt() > r.Invoke && !slices.Contains(r.List, e.id)
		}) {
			return
		}
	}
	f.markVoid("%s: no read follows all acknowledged writes", name)
}
