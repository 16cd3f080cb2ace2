package archive

import (
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

// abandonedAfter is how long a run without a manifest must have stored nothing before Prune deletes its objects.
const abandonedAfter = 24 * time.Hour

// temporaryPattern matches what a killed process leaves outside the runs.
var temporaryPattern = regexp.MustCompile(`^((keys|forgotten)/\.[0-9a-f]{16}|fulls/\.[-0-9a-f]{33}\.(done|abandoned)|\.` +
	prunedName + `(\.deleted|\.successors)?)[-.0-9a-f]*-\d+$`)

// sweep deletes what killed processes have left, and the keys to which no part refers any more.
func (p *pruning) sweep(ctx context.Context) error {
	if err := p.sweepFulls(ctx); err != nil {
		return err
	}
	inProgress := map[proto.Timestamp]bool{}
	for run := range p.awaited {
		inProgress[run] = true
	}
	for _, f := range slices.SortedFunc(maps.Keys(p.listing.folders), folder.compare) {
		if _, committed := p.listing.find(f, f.manifest()); committed {
			continue
		}
		if slices.ContainsFunc(p.listing.folders[f], p.recent) {
			inProgress[f.to] = true
		} else if err := p.deleteFolder(ctx, f); errors.Is(err, store.ErrRefused) {
			p.result.Locked = append(p.result.Locked, err)
		} else if err != nil {
			return err
		} else {
			p.result.Runs = append(p.result.Runs, f.String())
		}
	}
	var garbage []store.Object
	for _, prefix := range []string{keysFolder, forgottenFolder, fullsFolder, "." + prunedName} {
		for o, err := range p.archive.store.List(ctx, prefix, nil) {
			if err != nil {
				return err
			}
			if temporaryPattern.MatchString(o.Name) && !p.recent(o) || p.unusedKeys(o, inProgress) {
				garbage = append(garbage, o)
			}
		}
	}
	return p.deleteAll(ctx, garbage)
}

func (p *pruning) recent(o store.Object) bool { return p.Now.Sub(o.Modified) < abandonedAfter }

// unusedKeys reports whether an object has wrapped keys that no part needs, and that no run in progress may need. A
// damaged or missing manifest may come back from a copy, so the keys stay while there is one.
func (p *pruning) unusedKeys(o store.Object, inProgress map[proto.Timestamp]bool) bool {
	domain, ref, ok := parseKeysName(o.Name)
	s := p.byDomain[domain]
	if !ok || ref == (KeysRef{}) || p.mayHide(ref.run) || s != nil && s.Broken || p.isIndexed(ref.run) {
		return false
	}
	if s != nil {
		if i := slices.IndexFunc(s.keys, func(u keysUse) bool { return u.ref == ref }); i >= 0 {
			return s.present.Bit(s.keys[i].first) == 0
		}
	}
	return !inProgress[ref.run] && !p.recent(o)
}

// deleteAll deletes small objects, of which there may be one for each tenant.
func (p *pruning) deleteAll(ctx context.Context, objects []store.Object) error {
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(requestsMax)
	for _, o := range objects {
		g.Go(func() (err error) {
			if !p.DryRun {
				err = p.archive.store.Delete(ctx, o.Name)
			}
			mu.Lock()
			defer mu.Unlock()
			if errors.Is(err, store.ErrRefused) {
				p.result.Locked, err = append(p.result.Locked, err), nil
			} else if err == nil {
				p.result.Bytes += o.Size
			}
			return err
		})
	}
	return g.Wait()
}
