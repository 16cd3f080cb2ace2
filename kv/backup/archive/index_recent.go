package archive

import (
	"cmp"
	"context"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

// recentCatalog is CatalogFor without listing the runs long before the moment. It returns nil if those may matter.
func (a *Archive) recentCatalog(ctx context.Context, cluster, name string, at proto.Timestamp) (*Catalog, error) {
	census, err := a.listCensus(ctx)
	if err != nil {
		return nil, err
	}
	start := min(census.before, periodStart(cmp.Or(at, census.before)))
	for _, periods := range []int64{1, 2, 8} { // one is enough for a chain of seven days
		back := proto.MakeTimestamp(periods<<periodBits, 0)
		if start <= back || census.cluster == severalClusters {
			break
		}
		c, err := a.indexedCatalog(ctx, start-back, func(c *Catalog) []Window {
			if !c.hasMomentOf(name, at) {
				return nil
			}
			return c.focus(cluster, name, at)
		})
		if err != nil || len(c.Damaged) > 0 || slices.ContainsFunc(c.Runs, func(r *Run) bool {
			return clusterHash(r.Cluster) != census.cluster || !c.listing.complete(r)
		}) {
			return nil, err
		}
		if c.hasMomentOf(name, at) {
			return c, c.addUnlistedKeys(ctx, name)
		}
	}
	return nil, nil
}

// hasMomentOf is hasNewestOf for any moment; 0 is the newest. Each tenant that has had the name and has outlived the moment
// must have chains without a gap from then on, and no successor.
func (c *Catalog) hasMomentOf(name string, at proto.Timestamp) bool {
	if whole := c.hasNewestOf(name); !whole || at == 0 {
		return whole
	}
	named, _ := c.Named(name) // hasNewestOf has found some
	return at <= newestMoment(named, name) && !slices.ContainsFunc(named, func(s *Summary) bool {
		windows := s.Windows()
		return s.Newest() >= at && (windows[len(windows)-1].First >= at || c.hasOrphanFrom(s, at) || len(c.Successors(s, at)) > 0)
	})
}

// hasNewestOf reports whether a catalog of the recent runs has all that a restore of a name's newest moment reads. Each tenant
// that has had the name must end with a whole chain, and the one that has it must have no successor.
func (c *Catalog) hasNewestOf(name string) bool {
	named, _ := c.Named(name) // the catalog of all runs reports the error
	moment := newestMoment(named, name)
	return moment != 0 && len(c.waitingNamed("", name)) == 0 && !slices.ContainsFunc(named, func(s *Summary) bool {
		windows := s.Windows()
		return s.Forgotten || s.forks() || len(windows) == 0 || windows[len(windows)-1].Last != s.Newest() ||
			s.answersTo(name) && len(c.Successors(s, moment)) > 0
	})
}

// forks reports whether two jobs have continued the same part. Which chain each continues depends on the earlier runs.
func (s *Summary) forks() bool {
	return len(slices.CompactFunc(slices.Clone(s.spans), func(a, b Window) bool { return a.First == b.First })) < len(s.spans)
}

// addUnlistedKeys adds the objects with keys that the older runs have stored. They let an older keyfile open newer frames.
func (c *Catalog) addUnlistedKeys(ctx context.Context, name string) error {
	named, err := c.Named(name)
	for _, s := range named {
		var older []keysUse
		for o, err := range c.archive.store.List(ctx, KeysRef{}.name(s.Domain), nil) {
			if err != nil {
				return err
			}
			if _, ref, ok := parseKeysName(o.Name); ok && !isGuard(o) && ref.run < c.listing.from {
				older = append(older, keysUse{ref: ref})
			}
		}
		slices.SortFunc(older, func(a, b keysUse) int { return cmp.Compare(a.ref.run, b.ref.run) })
		s.keys = append(older, s.keys...)
	}
	return err
}
