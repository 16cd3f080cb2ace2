package check

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
)

// Gap is a period in which no operation of one group was acknowledged.
type Gap struct {
	Group    string
	From, To int64 // in ns, on the history's clock
}

// Length returns the duration of the gap.
func (g Gap) Length() time.Duration { return time.Duration(g.To - g.From) }

// Within returns how much of the gap lies between from and to.
func (g Gap) Within(from, to int64) time.Duration {
	return time.Duration(max(0, min(g.To, to)-max(g.From, from)))
}

// LongestGap returns the length of the longest gap, counting only the part of each gap between from and to.
func LongestGap(gaps []Gap, from, to int64) (longest time.Duration) {
	for _, g := range gaps {
		longest = max(longest, g.Within(from, to))
	}
	return longest
}

// ByKey groups operations by their keys, for Gaps.
func ByKey(o *history.Op) string { return o.Key }

// Gaps returns the gaps of all groups of operations, the longest first. group(o) returns the name of o's group, or ""
// to leave o out. Gaps takes the time from a group's first call to its last return, and cuts it at each
// acknowledgement; each piece is one gap. The load should be steady, because a pause of the clients looks like a gap.
func Gaps(ops []history.Op, group func(o *history.Op) string) (gaps []Gap) {
	open := map[string]Gap{} // the current gap of each group
	var ended []*history.Op
	for i := range ops {
		o := &ops[i]
		ended = append(ended, o)
		if g, seen := open[group(o)]; !seen || o.Invoke < g.From {
			open[group(o)] = Gap{Group: group(o), From: o.Invoke}
		}
	}
	delete(open, "")
	sortBy(ended, returnedAt)
	for _, o := range ended {
		g, ok := open[group(o)]
		if !ok {
			continue
		}
		if g.To = o.Return; o.Type == history.OK {
			gaps = append(gaps, g)
			g.From = g.To
		}
		open[g.Group] = g
	}
	gaps = slices.AppendSeq(gaps, maps.Values(open))
	slices.SortFunc(gaps, func(a, b Gap) int {
		return cmp.Or(cmp.Compare(b.Length(), a.Length()),
			cmp.Compare(a.From, b.From), cmp.Compare(a.Group, b.Group))
	})
	return gaps
}
