package check

import (
	"slices"
	"sort"

	"github.com/vipkv/vipkv/chaos/history"
)

// series is a list of values, each with a time. After the last add, call either runningMax or runningSum once. Then
// before returns the maximum or the sum of the values before a given time.
type series[V int64 | uint64] []point[V]

// point is one value of a series, with its time and the operation that it comes from.
type point[V int64 | uint64] struct {
	at    int64
	value V
	op    *history.Op
}

func (s *series[V]) add(at int64, value V, op *history.Op) {
	*s = append(*s, point[V]{at, value, op})
}

// runningMax sorts the series by time. Each point gets the greatest value so far, and the first operation that had it.
func (s series[V]) runningMax() {
	sortBy(s, func(p point[V]) int64 { return p.at })
	for i := 1; i < len(s); i++ {
		if s[i].value <= s[i-1].value {
			s[i].value, s[i].op = s[i-1].value, s[i-1].op
		}
	}
}

// runningSum sorts the series by time. Each point gets the sum of its own value and all earlier ones.
func (s series[V]) runningSum() {
	sortBy(s, func(p point[V]) int64 { return p.at })
	for i := 1; i < len(s); i++ {
		s[i].value += s[i-1].value
	}
}

// before returns the value and the operation of the last point before the time t, or 0 and nil if there is none.
func (s series[V]) before(t int64) (value V, op *history.Op) {
	i := sort.Search(len(s), func(i int) bool { return s[i].at >= t })
	if i == 0 {
		return 0, nil
	}
	return s[i-1].value, s[i-1].op
}

// forEachDrop finds values that decreased. It calls onDrop(from, to) if to.op began after from.op had ended, and yet
// to.value is below from.value. The times in s must be the return times of the operations, and s must still hold the
// values as they were added.
func (s series[V]) forEachDrop(onDrop func(from, to point[V])) {
	highest := slices.Clone(s)
	highest.runningMax()
	for _, to := range s {
		if most, by := highest.before(to.op.Invoke); by != nil && to.value < most {
			onDrop(point[V]{by.Return, most, by}, to)
		}
	}
}
