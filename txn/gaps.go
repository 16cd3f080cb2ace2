package txn

import (
	"bytes"
	"slices"
	"sync"

	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// gapsMax bounds the gaps of a lane.
	gapsMax = 16
	// searchFilledMax bounds gapSearch.filled. A scan that overlaps with more writes learns nothing.
	searchFilledMax = 64
)

// gaps has the spans of deleted keys that scans have found in a lane, such as the finished jobs of a queue (I13). A lane
// has none until a scan has met such a span, so other lanes pay nothing.
type gaps struct {
	term, epoch uint64

	mu       sync.Mutex
	list     []mvcc.Gap // sorted, without overlaps; replaced, never changed
	searches []*gapSearch
}

// gapSearch is a scan in progress. Its view may lack the keys that were filled since it began.
type gapSearch struct {
	lane   *lane
	gaps   *gaps
	span   mvcc.Span
	filled []mvcc.Span // guarded by gaps.mu
}

// beginSearch registers a scan, which must wait for the writers afterwards. The result is nil if the lane has no gaps.
func (c *command) beginSearch(l *lane) *gapSearch {
	g := l.gaps.Load()
	if g == nil {
		return nil
	}
	if g.term != c.state.Term || g.epoch != c.Epoch {
		l.gaps.CompareAndSwap(g, nil)
		return nil
	}
	s := &gapSearch{lane: l, gaps: g, span: c.Spans[0]}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.searches = append(g.searches, s)
	return s
}

// current reports whether writes still keep the search's gaps up to date.
func (s *gapSearch) current() bool { return s.lane.gaps.Load() == s.gaps }

// known returns the gaps that the scan may skip. The scan must have waited for the writers.
func (s *gapSearch) known() []mvcc.Gap {
	if s == nil || !s.current() {
		return nil
	}
	s.gaps.mu.Lock()
	defer s.gaps.mu.Unlock()
	return s.gaps.list
}

// endSearch adds the gaps that a scan has found. Without a search, it prepares the lane for the next scan.
func (c *command) endSearch(l *lane, s *gapSearch) {
	found := c.foundGaps
	if c.foundGaps = nil; s == nil {
		if len(found) > 0 {
			l.gaps.CompareAndSwap(nil, &gaps{term: c.state.Term, epoch: c.Epoch})
		}
		return
	}
	g := s.gaps
	g.mu.Lock()
	defer g.mu.Unlock()
	g.searches = slices.DeleteFunc(g.searches, func(other *gapSearch) bool { return other == s })
	if len(found) == 0 || len(s.filled) >= searchFilledMax || !s.current() {
		return
	}
	for _, filled := range s.filled {
		found = without(found, filled)
	}
	for _, gap := range found {
		g.list = slices.Clone(without(g.list, gap.Span))
		at, _ := slices.BinarySearchFunc(g.list, gap, func(a, b mvcc.Gap) int { return bytes.Compare(a.Start, b.Start) })
		g.list = shrunk(slices.Insert(g.list, at, gap))
	}
}

// fillGaps takes the keys of a batch out of the lane's gaps. It is called before the batch is proposed.
func (l *lane) fillGaps(encoded []byte) {
	g := l.gaps.Load()
	if g == nil {
		return
	}
	batch, _ := storage.Decode(encoded) // replication refuses a malformed batch
	g.mu.Lock()
	defer g.mu.Unlock()
	mvcc.FilledKeys(&batch, func(key []byte) {
		end := append(slices.Clip(key), 0)
		filled := mvcc.Span{Start: end[:len(key)], End: end}
		g.list = shrunk(without(g.list, filled))
		for _, s := range g.searches {
			if within(key, s.span) && len(s.filled) < searchFilledMax {
				s.filled = append(s.filled, filled)
			}
		}
	})
}

// without returns the parts of the gaps that lie outside a span. It does not change list, and returns it if all do.
func without(list []mvcc.Gap, s mvcc.Span) []mvcc.Gap {
	overlaps := func(g mvcc.Gap) bool { return bytes.Compare(g.Start, s.End) < 0 && bytes.Compare(s.Start, g.End) < 0 }
	if !slices.ContainsFunc(list, overlaps) {
		return list
	}
	var rest []mvcc.Gap
	for _, g := range list {
		if !overlaps(g) {
			rest = append(rest, g)
			continue
		}
		for _, part := range []mvcc.Span{{Start: g.Start, End: s.Start}, {Start: s.End, End: g.End}} {
			if bytes.Compare(part.Start, part.End) < 0 {
				rest = append(rest, mvcc.Gap{Span: part, Since: g.Since, Keys: g.Keys})
			}
		}
	}
	return rest
}

// shrunk reduces a list to gapsMax gaps, in place. It joins the oldest neighbours, so that a scan with a slightly older
// timestamp can still skip them. If no gaps touch, it drops the smallest.
func shrunk(list []mvcc.Gap) []mvcc.Gap {
	for len(list) > gapsMax {
		oldest, smallest := 0, 0
		since := func(i int) uint64 { return uint64(max(list[i-1].Since, list[i].Since)) }
		for i := 1; i < len(list); i++ {
			if bytes.Equal(list[i-1].End, list[i].Start) && (oldest == 0 || since(i) < since(oldest)) {
				oldest = i
			}
			if list[i].Keys <= list[smallest].Keys {
				smallest = i
			}
		}
		if oldest == 0 {
			list = slices.Delete(list, smallest, smallest+1)
			continue
		}
		left, right := &list[oldest-1], list[oldest]
		left.End, left.Since, left.Keys = right.End, max(left.Since, right.Since), left.Keys+right.Keys
		list = slices.Delete(list, oldest, oldest+1)
	}
	return list
}
