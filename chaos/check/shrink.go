package check

import (
	"slices"
	"sort"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/vipkv/vipkv/chaos/history"
)

// shrinkStepLimit is the time limit for checking whether one operation can be removed.
const shrinkStepLimit = 300 * time.Millisecond

// shrinkLimit is the time limit for all attempts to remove operations. It also limits each search of
// earliestContradiction.
const shrinkLimit = 5 * time.Second

// shrinkRegister finds a small set of a register's operations that is not linearizable. The last operation in the
// result is the one whose response causes the contradiction.
//
// shrinkRegister first cuts the history at the earliest response that cannot be explained. Then it tries to remove two
// kinds of operations: those that changed nothing (changedNothing), and writes on which no other operation depends
// (unseenWrite). Removing these never makes a linearizable history contradictory, so a contradiction in the result is
// also one in the whole history. If the check of a removal times out, the operation is kept.
func shrinkRegister(ops []*history.Op) []*history.Op {
	cutoff := earliestContradiction(ops)
	var kept []*history.Op
	for _, op := range registerOperations(ops, cutoff) {
		kept = append(kept, op.Input.(*history.Op))
	}
	sortBy(kept, returnedAt)
	deadline := time.Now().Add(shrinkLimit)
	type test func(o *history.Op, rest []*history.Op) bool
	for _, removable := range []test{changedNothing, unseenWrite} {
		for i := len(kept) - 1; i >= 0; i-- {
			without := slices.Delete(slices.Clone(kept), i, i+1)
			if removable(kept[i], without) && time.Now().Before(deadline) &&
				provedIllegal(without, cutoff, shrinkStepLimit) {
				kept = without
			}
		}
	}
	// Move the operation with the last response to the end: that response causes the contradiction.
	last := 0
	for i, o := range kept {
		if o.Type == history.OK && o.Return <= cutoff {
			last = i
		}
	}
	o := kept[last]
	return append(slices.Delete(kept, last, last+1), o)
}

// earliestContradiction returns the earliest return time at which the operations known so far are not linearizable.
func earliestContradiction(ops []*history.Op) int64 {
	var returns []int64
	for _, o := range ops {
		if o.Type == history.OK {
			returns = append(returns, o.Return)
		}
	}
	slices.Sort(returns)
	i := sort.Search(len(returns)-1, func(i int) bool {
		return provedIllegal(ops, returns[i], shrinkLimit)
	})
	return returns[i]
}

// provedIllegal reports whether a search finds, within the time limit, that ops up to cutoff are not linearizable.
func provedIllegal(ops []*history.Op, cutoff int64, limit time.Duration) bool {
	r := porcupine.CheckOperationsTimeout(registerModel(), registerOperations(ops, cutoff), limit)
	return r == porcupine.Illegal
}

// unmatched reports whether o is a compare-and-set that found a value other than the expected one.
func unmatched(o *history.Op) bool {
	return o.Kind == history.CAS && o.Type == history.OK && o.Result != "true"
}

// changedNothing reports whether o is a read or a compare-and-set that did not match.
func changedNothing(o *history.Op, _ []*history.Op) bool {
	return o.Kind == history.Read || unmatched(o)
}

// unseenWrite reports whether o is a write on which no operation in rest depends: none read or expected its value, and
// no compare-and-set may have failed to match because of o.
func unseenWrite(o *history.Op, rest []*history.Op) bool {
	return !changedNothing(o, nil) && !slices.ContainsFunc(rest, func(r *history.Op) bool {
		switch {
		case r.Kind == history.Read:
			return r.Result == o.Arg
		case unmatched(r):
			return r.Expect == o.Arg || mayHaveReplaced(o, r, rest)
		}
		return r.Kind == history.CAS && r.Expect == o.Arg
	})
}

// mayHaveReplaced reports whether the write o may have replaced the value that the compare-and-set r expected.
func mayHaveReplaced(o, r *history.Op, rest []*history.Op) bool {
	if endedBefore(r, o) {
		return false
	}
	writer := slices.IndexFunc(rest, func(w *history.Op) bool {
		return w.Kind != history.Read && w.Arg == r.Expect
	})
	if writer < 0 {
		return r.Expect == ""
	}
	return !endedBefore(o, rest[writer])
}
