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
				f, err = a.checkFull(ctx, id)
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

func (a *Archive) checkFull(ctx context.Context, id FullID) (wholeFull, error) {
	done, err := a.readDone(ctx, id)
	if err != nil {
		return wholeFull{}, err
	}
	return wholeFull{done.Bytes, time.Now()}, a.checkPieces(ctx, done)
}
