package sim

import (
	"slices"

	"github.com/vipkv/vipkv/proto/fault"
)

// shrinker reduces the options of a failed run while the same checker still fails.
type shrinker struct {
	run      func(Options) Result
	log      func(string, ...any)
	runsLeft int    // number of runs that the shrinker may still make
	best     Result // the smallest failing run so far
}

// Shrink looks for a smaller run that fails with the same checker as res: one with fewer faults, quirks, workloads and
// clients, and a shorter duration. It calls run at most maxRuns times, and returns the smallest run that fails.
func Shrink(res Result, maxRuns int, run func(Options) Result, log func(string, ...any)) Result {
	res.Options.Planned, res.Options.Plan = true, res.Plan
	s := &shrinker{run: run, log: log, runsLeft: maxRuns, best: res}
	if !s.fails(res.Options) {
		log("the run does not fail when its plan is replayed, so it cannot be shrunk")
		return res
	}
	s.cutEnd()
	shorten(s, func(o *Options) *[]Entry { return &o.Plan })
	shorten(s, func(o *Options) *[]fault.Quirk { return &o.Quirks })
	shorten(s, func(o *Options) *[]string { return &o.Upper.Workloads })
	for o := s.best.Options; o.Upper.Clients > 1; {
		if o.Upper.Clients--; !s.fails(o) {
			break
		}
	}
	s.cutEnd()
	return s.best
}

// fails runs o, and keeps it as the best so far if the same checker fails.
func (s *shrinker) fails(o Options) bool {
	if s.runsLeft == 0 {
		return false
	}
	s.runsLeft--
	r := s.run(o)
	if r.Err == nil || r.Checker != s.best.Checker {
		return false
	}
	s.best = r
	s.log("%d faults, %d quirks, %d workloads of %d clients, %.1f s: %v", len(o.Plan), len(o.Quirks),
		len(o.Upper.Workloads), o.Upper.Clients, float64(o.Duration)/1e9, r.Err)
	return true
}

// cutEnd shortens the run so that it ends soon after the failure.
func (s *shrinker) cutEnd() {
	all := s.best.Options.Duration
	for _, d := range []int64{s.best.Time, s.best.Time + 2*sec, all / 2, all * 3 / 4} {
		o := s.best.Options
		if d >= o.Duration {
			continue
		}
		o.Duration = d
		o.Plan = slices.DeleteFunc(slices.Clone(o.Plan), func(e Entry) bool { return e.At >= d })
		if s.fails(o) {
			return
		}
	}
}

// shorten removes items from one list of the options, as long as the run still fails. It uses the algorithm ddmin
// (Zeller and Hildebrandt, 2002): it tries to remove each of n parts of the list, and then smaller parts.
func shorten[T any](s *shrinker, list func(*Options) *[]T) {
	for n := 2; len(*list(&s.best.Options)) > 0; {
		items, shrunk := *list(&s.best.Options), false
		size := (len(items) + n - 1) / n
		for from := 0; from < len(items) && !shrunk; from += size {
			o := s.best.Options
			*list(&o) = slices.Delete(slices.Clone(items), from, min(from+size, len(items)))
			shrunk = s.fails(o)
		}
		switch {
		case shrunk:
			n = max(2, n-1)
		case size == 1:
			return
		default:
			n = min(len(items), 2*n)
		}
	}
}
