package archive

import (
	"context"
	"errors"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/backup/store"
)

// The names of the marks begin with the domain, so a store cannot list only the recent ones. A reader of all runs lists them all,
// and a reader of the recent runs looks up those that it meets. Either follows the list of the runs, so that no listed run
// builds on a part that seems unfinished.

// listMarks adds the marks of all detached parts to a listing.
func (a *Archive) listMarks(ctx context.Context, l *listing) error {
	l.lookedUp = nil
	for o, err := range a.store.List(ctx, fullsFolder, nil) {
		if err != nil {
			return err
		}
		if id, suffix, ok := parseFullName(o.Name); ok && suffix == doneSuffix {
			l.done[id] = true
		} else if ok && suffix == abandonedSuffix {
			l.abandoned[id] = true
		}
	}
	return nil
}

// lookUpMarks adds the marks on which some parts depend to a listing, unless it has them.
func (a *Archive) lookUpMarks(ctx context.Context, l *listing, parts []*Part) error {
	var unknown []FullID
	for _, p := range parts {
		id := p.FullID()
		if _, known := l.lookedUp[id]; id.To != 0 && l.lookedUp != nil && !known && !l.done[id] {
			unknown, l.lookedUp[id] = append(unknown, id), nil
		}
	}
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(requestsMax)
	for _, id := range unknown {
		g.Go(func() error {
			last, err := a.readDone(ctx, id)
			missing, abandoned := errors.Is(err, store.ErrMissing), false
			if missing {
				abandoned, err = a.store.Has(ctx, id.name(abandonedSuffix))
			} else if unusable(err) {
				err = nil // markOf reports the damage
			}
			mu.Lock()
			defer mu.Unlock()
			l.lookedUp[id], l.done[id], l.abandoned[id] = last, !missing, abandoned
			return err
		})
	}
	return g.Wait()
}

// markOf is readDone, without a request if the listing has the mark.
func (a *Archive) markOf(ctx context.Context, l *listing, id FullID) (*checkpoint, error) {
	if last := l.lookedUp[id]; last != nil {
		return last, nil
	}
	return a.readDone(ctx, id)
}
