package archive

import (
	"context"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/proto"
)

// This file keeps Tips cheap for long chains and large full parts.

const (
	// shortcutFrom is the number of incremental parts from which a chain gets shortcuts.
	shortcutFrom = 300
	// recheckAfter is how long a process relies on its list of a detached part's pieces.
	recheckAfter = time.Hour
)

// Shortcut sums up the incremental parts before the one that has it, so that Tips need not read their manifests.
type Shortcut struct {
	First        proto.Timestamp `json:"first,string"`
	Incrementals int             `json:"incrementals"`
	Bytes        int64           `json:"bytes"`
	// Stored is the size of all runs in (First, Part.From] when the chain was found whole. If that changes, the shortcut is void.
	Stored int64 `json:"stored"`
}

// storedIn returns the size of the objects of the runs in (after, last].
func (l *listing) storedIn(after, last proto.Timestamp) (size int64) {
	first, _ := searchRuns(l.runs, after+1)
	for _, editions := range l.runs[first:] {
		if editions[0].to > last {
			break
		}
		for _, o := range l.folders[editions[0]] {
			size += o.Size
		}
	}
	return size
}

// addShortcuts sets Tip.Shortcut. A chain with an unfinished part gets none, because its start is about to change.
func (s *tipSearch) addShortcuts() {
	for domain, tip := range s.tips {
		if tip.Incrementals >= shortcutFrom && tip.Unfinished == nil {
			tip.Shortcut = &Shortcut{tip.First, tip.Incrementals, tip.Bytes, s.listing.storedIn(tip.First, tip.Part.To)}
			s.tips[domain] = tip
		}
	}
}

// wholeFull is a detached part whose pieces existed at some time.
type wholeFull struct {
	bytes   int64
	checked time.Time
}

// checkDetached sets FullBytes of the chains that begin with a detached part, and gives up those that lack a piece. It
// needs the lock of a.links.
func (a *Archive) checkDetached(ctx context.Context, s *tipSearch) error {
	maps.DeleteFunc(a.links.fulls, func(_ FullID, f wholeFull) bool { return time.Since(f.checked) > recheckAfter })
	whole := map[FullID]wholeFull{}
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(requestsMax)
	for _, id := range s.detached {
		g.Go(func() (err error) {
			f, known := a.links.fulls[id]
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
	a.links.fulls = whole
	return err
}

func (a *Archive) checkFull(ctx context.Context, id FullID) (wholeFull, error) {
	done, err := a.readDone(ctx, id)
	if err != nil {
		return wholeFull{}, err
	}
	return wholeFull{done.Bytes, time.Now()}, a.checkPieces(ctx, done)
}
