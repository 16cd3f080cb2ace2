package report

import (
	"cmp"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
)

// quantiles are the latencies of acknowledged operations, in nanoseconds.
type quantiles struct {
	P50  int64 `json:"p50_ns"`
	P95  int64 `json:"p95_ns"`
	P99  int64 `json:"p99_ns"`
	P999 int64 `json:"p999_ns"`
	Max  int64 `json:"max_ns"`
}

// quantilesOf returns the quantiles of times, which it sorts.
func quantilesOf(times []int64) quantiles {
	if len(times) == 0 {
		return quantiles{}
	}
	slices.Sort(times)
	at := func(share float64) int64 { return times[min(len(times)-1, int(share*float64(len(times))))] }
	return quantiles{at(.5), at(.95), at(.99), at(.999), times[len(times)-1]}
}

// groupStats has the counts and the longest gap of one group of operations (see Run.Group).
type groupStats struct {
	Name string `json:"group"`
	history.Counts
	// Gap is the longest time without an acknowledged operation, between the first call and the last return of the
	// group. GapAt is its beginning.
	Gap   int64 `json:"longest_gap_ns"`
	GapAt int64 `json:"longest_gap_at_ns"`

	ops []*history.Op // sorted by the time of their return
}

// summary has the numbers that the report shows.
type summary struct {
	from, to int64 // first and last time in the run; from < to
	counts   history.Counts
	latency  quantiles
	groups   []groupStats  // by longest gap, descending
	byReturn []*history.Op // all operations, sorted by the time of their return
}

func summarize(r *Run) *summary {
	s := &summary{counts: history.CountAll(r.Ops)}
	var moments, latencies []int64
	for i := range r.Ops {
		op := &r.Ops[i]
		moments = append(moments, op.Invoke, op.Return)
		s.byReturn = append(s.byReturn, op)
		if op.Type == history.OK {
			latencies = append(latencies, op.Return-op.Invoke)
		}
	}
	for _, f := range r.Faults {
		moments = append(moments, f.Start, cmp.Or(f.End, f.Start))
	}
	for _, e := range r.Events {
		moments = append(moments, e.At)
	}
	if len(moments) > 0 {
		s.from, s.to = slices.Min(moments), slices.Max(moments)
	}
	s.to = max(s.to, s.from+1)
	s.latency = quantilesOf(latencies)
	slices.SortStableFunc(s.byReturn, func(a, b *history.Op) int {
		return cmp.Compare(a.Return, b.Return)
	})
	s.findGroups(r)
	return s
}

func (s *summary) findGroups(r *Run) {
	group := r.Group
	if group == nil {
		group = func(op *history.Op) string {
			return cmp.Or(strings.TrimSpace(op.Workload+" "+op.Tenant), "all")
		}
	}
	indexOf := map[string]int{}
	for _, gap := range check.Gaps(r.Ops, group) { // the longest first
		if _, seen := indexOf[gap.Group]; !seen {
			indexOf[gap.Group] = len(s.groups)
			g := groupStats{Name: gap.Group, Gap: gap.To - gap.From, GapAt: gap.From}
			s.groups = append(s.groups, g)
		}
	}
	for _, op := range s.byReturn {
		if i, ok := indexOf[group(op)]; ok {
			s.groups[i].Add(op)
			s.groups[i].ops = append(s.groups[i].ops, op)
		}
	}
}
