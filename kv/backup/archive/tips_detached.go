package archive

import (
	"context"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// recheckAfter is how long a process relies on its list of a detached part's pieces.
const recheckAfter = time.Hour

// fullsCache has the detached parts that the latest call of Tips has found whole.
type fullsCache struct {
	sync.Mutex
	whole map[FullID]wholeFull
}

// wholeFull is a detached part whose pieces existed at some time.
type wholeFull struct {
	bytes   int64
	checked time.Time
}

// lookUpMarks gives the listing the marks of those detached parts that the search may reach. checkDetached needs them anyway.
func (s *tipSearch) lookUpMarks(ctx context.Context, a *Archive, parts []*Part) error {
	var needed []*Part
	a.fulls.Lock()
	for _, p := range parts {
		if _, waiting := s.waiting[p.Domain]; !p.Detached || !waiting && s.wanted[p.Domain] < p.To {
			continue
		}
		if f, known := a.fulls.whole[p.FullID()]; known && time.Since(f.checked) <= recheckAfter {
			s.listing.done[p.FullID()] = true
		} else {
			needed = append(needed, p)
		}
	}
	a.fulls.Unlock()
	return a.lookUpMarks(ctx, s.listing, needed)
}

// checkDetached sets FullBytes of the chains that begin with a detached part, and gives up those that lack a piece.
func (a *Archive) checkDetached(ctx context.Context, s *tipSearch) error {
	a.fulls.Lock()
	defer a.fulls.Unlock()
	maps.DeleteFunc(a.fulls.whole, func(_ FullID, f wholeFull) bool { return time.Since(f.checked) > recheckAfter })
	whole := map[FullID]wholeFull{}
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(requestsMax)
	for _, id := range s.detached {
		g.Go(func() (err error) {
			f, known := a.fulls.whole[id]
			if !known {
				f, err = a.checkFull(ctx, s.listing, id)
			}
			mu.Lock()
			defer mu.Unlock()
			if tip := s.tips[id.Domain]; err == nil {
				tip.FullBytes = f.bytes
				s.tips[id.Domain], whole[id] = tip, f
			} else if unusable(err) {
				s.tips[id.Domain], err = tip.withoutChain(), nil
			}
			return err
		})
	}
	err := g.Wait()
	a.fulls.whole = whole
	return err
}

func (a *Archive) checkFull(ctx context.Context, l *listing, id FullID) (wholeFull, error) {
	done, err := a.markOf(ctx, l, id)
	if err != nil {
		return wholeFull{}, err
	}
	return wholeFull{done.Bytes, time.Now()}, a.checkPieces(ctx, done)
}
