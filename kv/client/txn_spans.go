package client

import (
	"bytes"
	"cmp"
	"slices"
)

// unchangedMax is the maximum number of spans in Transaction.Unchanged.
const unchangedMax = 1000

// mergeSpans sorts spans that have the same Since, and joins those that overlap or touch. It reuses the slice.
func mergeSpans(spans []Unchanged) []Unchanged {
	slices.SortFunc(spans, func(a, b Unchanged) int { return bytes.Compare(a.Start, b.Start) })
	merged := spans[:0]
	for _, s := range spans {
		if len(merged) == 0 {
			merged = append(merged, s)
			continue
		}
		switch last := &merged[len(merged)-1]; {
		case len(last.End) == 0: // it covers all that follow
		case bytes.Compare(last.End, s.Start) < 0:
			merged = append(merged, s)
		case len(s.End) == 0 || bytes.Compare(last.End, s.End) < 0:
			last.End = s.End
		}
	}
	return merged
}

// widenSpans reduces the result of mergeSpans to at most limit spans, or to one, which cover at least the same keys. It
// closes the gaps whose bounds have the longest common prefix, because those probably hold the fewest keys.
func widenSpans(spans []Unchanged, limit int) []Unchanged {
	excess := len(spans) - max(limit, 1)
	if excess <= 0 {
		return spans
	}
	type gap struct{ before, prefix int } // the gap lies before spans[before]
	gaps := make([]gap, 0, len(spans)-1)
	for i := 1; i < len(spans); i++ {
		from, to, n := spans[i-1].End, spans[i].Start, 0
		for n < min(len(from), len(to)) && from[n] == to[n] {
			n++
		}
		gaps = append(gaps, gap{i, n})
	}
	slices.SortStableFunc(gaps, func(a, b gap) int { return cmp.Compare(b.prefix, a.prefix) })
	closed := make([]bool, len(spans))
	for _, g := range gaps[:excess] {
		closed[g.before] = true
	}
	var wide []Unchanged
	for i, s := range spans {
		if closed[i] {
			wide[len(wide)-1].End = s.End
		} else {
			wide = append(wide, s)
		}
	}
	return wide
}
