package check

import (
	"slices"
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

// NewCounter checks counters. Both reads and additions return the counter's value, called the sum. The sum must include
// all additions that were acknowledged before the operation began. It may also include any other addition that began
// before the operation ended, unless that addition was refused. If no addition is negative, sums must never decrease.
// Each counter needs a read after its last acknowledged addition, or the verdict is void.
//
// Anomalies: lost-increment (the sum is too small), double-apply (too large), went-back, same-sum (two additions
// return the same sum), not-a-number.
func NewCounter() Checker { return perKey("counter", checkCounter, history.Incr, history.Count) }

func checkCounter(name keyID, ops []*history.Op, f *findings) {
	var t tally
	var reads series[int64] // the sums that clients received, by the time of the response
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
			reads.add(o.Return, received, o)
		}
	}
	t.sumUp()
	for _, r := range reads {
		low, high := t.bounds(r.op)
		if r.value < low {
			f.report("lost-increment", evidence(t.lastBefore(r.op), r.op),
				"Counter %s: the sum is %d, but at least %d had been acknowledged before",
				name, r.value, low)
		} else if r.value > high {
			f.report("double-apply", evidence(t.lastBefore(r.op), r.op),
				"Counter %s: the sum is %d, but at most %d had been requested", name, r.value, high)
		}
	}
	if len(t.losses.started) == 0 { // no addition is negative
		checkRising(name, reads, f)
	}
	if !slices.ContainsFunc(reads, func(r point[int64]) bool { return followsAll(r.op, reads) }) {
		f.markVoid("%s: no read follows all acknowledged additions", name)
	}
}

// followsAll reports whether r is a read that must include all acknowledged additions: each of them either ended before
// r began, or has a version at or below the version that r saw.
func followsAll(r *history.Op, received series[int64]) bool {
	return r.Kind == history.Count && !slices.ContainsFunc(received, func(s point[int64]) bool {
		o := s.op
		return o.Kind == history.Incr && o.Return > r.Invoke && (o.Version == 0 || o.Version > r.Version)
	})
}

// counterNumbers returns the amount that o adds and the sum that it received. ok is false if either is not a number.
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
func checkRising(name keyID, reads series[int64], f *findings) {
	reads.forEachDrop(func(from, to point[int64]) {
		f.report("went-back", evidence(from.op, to.op),
			"Counter %s went back from %d to %d", name, from.value, to.value)
	})
	bySum := map[int64]*history.Op{}
	for _, r := range reads {
		if r.op.Kind != history.Incr || r.op.Arg == "0" {
			continue
		}
		if other := bySum[r.value]; other != nil {
			f.report("same-sum", evidence(other, r.op),
				"Counter %s: two additions return the sum %d, so one of them is lost", name, r.value)
		}
		bySum[r.value] = r.op
	}
}

// tally computes the least and the greatest possible value of a sum at any time. The value is uncertain because
// additions may be in flight or have an unknown outcome.
type tally struct {
	gains, losses amounts // the positive and the negative additions
}

// amounts holds the additions of one sign. started has all that were not refused, by their start time. ended has only
// the acknowledged ones, by their end time.
type amounts struct {
	started, ended series[int64]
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
	a.started.add(o.Invoke, amount, o)
	if o.Type == history.OK {
		a.ended.add(o.Return, amount, o)
	}
}

// sumUp prepares the tally for bounds and lastBefore. It must be called once, after the last add.
func (t *tally) sumUp() {
	for _, a := range []amounts{t.gains, t.losses} {
		a.started.runningSum()
		a.ended.runningSum()
	}
}

// bounds returns the least and the greatest sum that r can have seen.
func (t *tally) bounds(r *history.Op) (low, high int64) {
	certainGains, _ := t.gains.ended.before(r.Invoke)
	certainLosses, _ := t.losses.ended.before(r.Invoke)
	possibleGains, _ := t.gains.started.before(r.Return + 1)
	possibleLosses, _ := t.losses.started.before(r.Return + 1)
	return certainGains + possibleLosses, possibleGains + certainLosses
}

// lastBefore returns the last addition that was acknowledged before r began, or nil.
func (t *tally) lastBefore(r *history.Op) *history.Op {
	_, gain := t.gains.ended.before(r.Invoke)
	_, loss := t.losses.ended.before(r.Invoke)
	if gain == nil || loss != nil && loss.Return > gain.Return {
		return loss
	}
	return gain
}
