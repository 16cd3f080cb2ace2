package check

import (
	"cmp"
	"slices"
	"sort"

	"github.com/vipkv/vipkv/chaos/history"
)

// peaks is a series of values with times. After a call of accumulate, maxBefore returns the greatest value before a
// given time.
type peaks []peak

// peak is one value of the series, with its time and the operation that it comes from.
type peak struct {
	at    int64
	value uint64
	op    *history.Op
}

func (p *peaks) add(at int64, value uint64, op *history.Op) { *p = append(*p, peak{at, value, op}) }

// accumulate orders the series by time and replaces each value by the maximum so far. It must be called once, after the
// last add.
func (p peaks) accumulate() {
	slices.SortStableFunc(p, func(a, b peak) int { return cmp.Compare(a.at, b.at) })
	for i := 1; i < len(p); i++ {
		if p[i].value <= p[i-1].value {
			p[i].value, p[i].op = p[i-1].value, p[i-1].op
		}
	}
}

// maxBefore returns the greatest value before t and the first operation that showed it, or 0 and nil.
func (p peaks) maxBefore(t int64) (value uint64, op *history.Op) {
	i := sort.Search(len(p), func(i int) bool { return p[i].at >= t })
	if i == 0 {
		return 0, nil
	}
	return p[i-1].value, p[i-1].op
}

// forEachDrop finds values that went back. It calls onDrop(from, to) if to.op began after from.op had ended, and yet
// to.value is below from.value. The times in p must be the return times of the operations, and p must not be
// accumulated.
func (p peaks) forEachDrop(onDrop func(from, to peak)) {
	highest := slices.Clone(p)
	highest.accumulate()
	for _, to := range p {
		if most, by := highest.maxBefore(to.op.Invoke); to.value < most {
			onDrop(peak{by.Return, most, by}, to)
		}
	}
}
