package archive

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/backup/store"
)

// continuableFor is how long after its last piece a detached part may be continued. No hold lasts that long without a run.
const continuableFor = 8 * 24 * time.Hour

// listFulls fills in p.fulls.
func (p *pruning) listFulls(ctx context.Context) error {
	p.fulls = map[FullID]time.Time{}
	isFull := func(folder string) bool {
		_, suffix, ok := parseFullName(fullsFolder + folder)
		return ok && suffix == ""
	}
	for o, err := range p.archive.store.List(ctx, fullsFolder, isFull) {
		if err != nil {
			return err
		}
		if id, _, ok := parseFullName(o.Name); ok && o.Modified.After(p.fulls[id]) {
			p.fulls[id] = o.Modified
		}
	}
	return nil
}

// mayCount reports whether a detached part that does not count in the catalog may yet do so, and would then be needed. A job
// may be working on one that another has overtaken, and a damaged mark may come back from a copy.
func (p *pruning) mayCount(id FullID) bool {
	idle := min(p.Now.Sub(p.fulls[id]), p.Now.Sub(time.UnixMilli(id.To.Physical())))
	if id.To < max(p.floors[id.Domain], p.pruned.floors[id.Domain]) || p.forgotten[id.Domain] {
		return false
	}
	return p.listing.done[id] || p.continuable(id) && idle < continuableFor || !p.listing.abandoned[id] && idle < abandonedAfter
}

// sweepFulls deletes the detached parts that have gone with their runs, and the pieces of those that will not be finished.
func (p *pruning) sweepFulls(ctx context.Context) error {
	for id, modified := range p.fulls {
		run, listed := p.indexOf(id.To)
		s, suffixes := p.byDomain[id.Domain], []string{doneSuffix, "/", abandonedSuffix}
		switch hidden := slices.Contains(p.awaited[id.To], id); {
		case p.isIndexed(id.To) && !(hidden && !p.listing.done[id] && (p.listing.abandoned[id] || p.forgotten[id.Domain])):
			continue // only marks justify a deletion here, and never the index (I7)
		case hidden && p.mayCount(id), p.done[id] != nil && s.present.Bit(run) == 1:
			continue
		case hidden: // its run stays, so a job must still see that it is abandoned
			suffixes = suffixes[:2]
		case !listed && (p.recent(store.Object{Modified: modified}) || p.mayHide(id.To) || s != nil && s.Broken):
			continue // its manifest is newer than the catalog, or may come back from a copy
		}
		if err := p.deleteFull(ctx, id, suffixes); errors.Is(err, store.ErrRefused) {
			p.result.Locked = append(p.result.Locked, err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// deleteFull deletes the objects of a detached part that begin with the suffixes, in their order.
func (p *pruning) deleteFull(ctx context.Context, id FullID, suffixes []string) error {
	for _, suffix := range suffixes {
		var objects []store.Object
		for o, err := range p.archive.store.List(ctx, id.name(suffix), nil) {
			if err != nil {
				return err
			}
			objects = append(objects, o)
		}
		if len(objects) == 0 {
			continue
		}
		// The newest object is locked the longest. If it stays, the others are not tried.
		slices.SortFunc(objects, func(a, b store.Object) int { return strings.Compare(b.Name, a.Name) })
		if err := p.delete(ctx, objects[0]); err != nil {
			return err
		}
		if err := p.deleteAll(ctx, objects[1:]); err != nil {
			return err
		}
	}
	return nil
}
