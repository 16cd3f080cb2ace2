package check

import (
	"cmp"
	"slices"
	"sort"
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

// NewCounter checks counters. The sum that an operation receives must include all additions that were acknowledged
// before the operation began, and may include any other addition that was not refused and began before the operation
// ended. If no addition is negative, sums must never decrease. Each counter needs a read after its last acknowledged
// addition, or the verdict is void.
//
// Anomalies: lost-increment (the sum is too small), double-apply (too large), went-back, same-sum (two additions
// return the same sum), not-a-number.
func NewCounter() Checker { return perKey("counter", checkCounter, history.Incr, history.Count) }

// sumRead is a sum that a client received.
type sumRead struct {
	op  *history.Op
	sum int64
}

func checkCounter(name keyID, ops []*history.Op, f *findings) {
	var t tally
	var reads []sumRead
	for _, o := range ops {
		amount, received, ok := counterNumbers(o)
		if !ok {
			f.report("not-a-number", evidence(o),
				"Counter %s does not hold a number", name)
			return
		}
		if o.Kind == history.Incr {
			t.add(o, amount)
		}
		if o.Type == history.OK {
			reads = append(reads, sumRead{o, received})
		}
	}
	t.accumulate()
	for _, r := range reads {
		low, high := t.bounds(r.op)
		if r.sum < low {
			f.report("lost-increment", evidence(t.lastBefore(r.op), r.op),
				"Counter %s: the sum is %d, but at least %d had been acknowledged before",
				name, r.sum, low)
		} else if r.sum > high {
			f.report("double-apply", evidence(t.lastBefore(r.op), r.op),
				"Counter %s: the sum is %d, but at most %d had been requested", name, r.sum, high)
		}
	}
	if len(t.losses.started) == 0 {
		checkRising(name, reads, f)
	}
	for i := len(reads) - 1; i >= 0; i-- {
		if followsAll(reads[i].op, reads) {
			return
		}
	}
	f.markVoid("%s: no read follows all acknowledged additions", name)
}

// followsAll tells whether r is a read that must include all acknowledged additions: each of them either ended before r
// began, or has a version at or below the version that r saw.
func followsAll(r *history.Op, received []sumRead) bool {
	return r.Kind == history.Count && !slices.ContainsFunc(received, func(s sumRead) bool {
		o := s.op
		return o.Kind == history.Incr && o.Return > r.Invoke && (o.Version == 0 || o.Version > r.Version)
	})
}

// counterNumbers returns an operation's addend and the sum that it received.
func counterNumbers(o *history.Op) (amount, received int64, ok bool) {
	var err error
	if o.Kind == history.Incr {
		if amount, err = strconv.ParseInt(o.Arg, 10, 64); err != nil {
			return 0, 0, false
		}
	}
	if o.Type == history.OK && (o.Result != "" || o.Kind == history.Incr) {
		received, err = strconv.ParseInt(o.Result, 10, 64)
	}
	return amount, received, err == nil
}

// checkRising checks counters without negative additions: an operation that begins after another has ended does not
// receive a smaller sum, and no two additions return the same sum.
func checkRising(name keyID, reads []sumRead, f *findings) {
	var sums peaks
	for _, r := range reads {
		sums.add(r.op.Return, uint64(max(0, r.sum)), r.op) // a negative sum is a lost increment
	}
	sums.forEachDrop(func(from, to peak) {
		f.report("went-back", evidence(from.op, to.op),
			"Counter %s went back from %d to %d", name, from.value, to.value)
	})
	bySum := map[int64]*history.Op{}
	for _, r := range reads {
		if r.op.Kind != history.Incr || r.op.Arg == "0" {
			continue
		}
		if other := bySum[r.sum]; other != nil {
			f.report("same-sum", evidence(other, r.op),
				"Counter %s: two additions return the sum %d, so one of them is lost", name, r.sum)
		}
		bySum[r.sum] = r.op
	}
}

// tally computes the least and the greatest possible value of a sum at any time. The value is uncertain because
// additions may be in flight or have an unknown outcome.
type tally struct {
	gains, losses amounts // the positive and the negative additions
}

// amounts holds the additions of one sign. started lists them all by their start time; ended lists the acknowledged
// ones by their end time.
type amounts struct {
	started, ended []addend
}

// addend is one addition. at is the time at which it started or ended.
type addend struct {
	at     int64
	amount int64 // after tally.accumulate: the sum of this and all earlier amounts in its list
	op     *history.Op
}

// add counts an addition, unless it was refused.
func (t *tally) add(o *history.Op, amount int64) {
	if !mayHaveHappened(o) || amount == 0 {
		return
	}
	a := &t.gains
	if amount < 0 {
		a = &t.losses
	}
	a.started = append(a.started, addend{o.Invoke, amount, o})
	if o.Type == history.OK {
		a.ended = append(a.ended, addend{o.Return, amount, o})
	}
}

// accumulate sorts each list by time and replaces its amounts by running sums. It must be called once, after the last
// add.
func (t *tally) accumulate() {
	for _, list := range [][]addend{t.gains.started, t.gains.ended, t.losses.started, t.losses.ended} {
		slices.SortStableFunc(list, func(a, b addend) int { return cmp.Compare(a.at, b.at) })
		for i := 1; i < len(list); i++ {
			list[i].amount += list[i-1].amount
		}
	}
}

// sumUpTo returns the sum of all amounts at or before the time at. The list must be accumulated.
func sumUpTo(list []addend, at int64) int64 {
	i := sort.Search(len(list), func(i int) bool { return list[i].at > at })
	if i == 0 {
		return 0
	}
	return list[i-1].amount
}

// bounds returns the least and the greatest sum that r can have seen.
func (t *tally) bounds(r *history.Op) (low, high int64) {
	low = sumUpTo(t.gains.ended, r.Invoke-1) + sumUpTo(t.losses.started, r.Return)
	high = sumUpTo(t.gains.started, r.Return) + sumUpTo(t.losses.ended, r.Invoke-1)
	return low, high
}

// lastBefore returns the addition that was acknowledged last before r began.
func (t *tally) lastBefore(r *history.Op) *history.Op {
	var last *history.Op
	for _, list := range [][]addend{t.gains.ended, t.losses.ended} {
		i := sort.Search(len(list), func(i int) bool { return list[i].at >= r.Invoke })
		if i > 0 && (last == nil || last.Return < list[i-1].at) {
			last = list[i-1].op
		}
	}
	return last
}
