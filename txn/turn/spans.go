package turn

import (
	"bytes"
	"slices"
	"sort"

	"github.com/vipkv/vipkv/txn/mvcc"
)

// spans is a sorted list of disjoint spans.
type spans []mvcc.Span

// divide returns the written and the read spans of a command. The written ones are disjoint.
func divide(all []mvcc.Span) (writes spans, reads []mvcc.Span) {
	n := sort.Search(len(all), func(i int) bool { return !all[i].Write })
	return all[:n], all[n:]
}

// merge returns the union of spans that are sorted by their starts.
func merge(sorted []mvcc.Span) (union spans) {
	for _, s := range sorted {
		if n := len(union); n == 0 || bytes.Compare(union[n-1].End, s.Start) < 0 {
			union = append(union, s)
		} else if bytes.Compare(union[n-1].End, s.End) < 0 {
			union[n-1].End = s.End
		}
	}
	return union
}

func (a spans) overlap(b spans) bool {
	if len(a) > len(b) {
		a, b = b, a
	}
	for _, s := range a {
		if b = b[sort.Search(len(b), func(i int) bool { return bytes.Compare(b[i].End, s.Start) > 0 }):]; len(b) == 0 {
			return false
		}
		if bytes.Compare(b[0].Start, s.End) < 0 {
			return true
		}
	}
	return false
}

func (a spans) equal(b spans) bool {
	return slices.EqualFunc(a, b, func(x, y mvcc.Span) bool { return bytes.Equal(x.Start, y.Start) && bytes.Equal(x.End, y.End) })
}

// bytes estimates the memory of the list.
func (a spans) bytes() (n int64) {
	const overhead = 80
	for _, s := range a {
		n += int64(overhead + len(s.Start) + len(s.End))
	}
	return n
}
