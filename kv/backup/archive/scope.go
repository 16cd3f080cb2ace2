package archive

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

const (
	// cacheBytes holds two pages of the manifest and of the frames of each run, for chains of up to 500 runs.
	cacheBytes = 64 << 20
	// censusRunsMax is how many runs are searched for one of all tenants.
	censusRunsMax = 8
	// afterMove is how long after a tenant's restore in another cluster the runs are searched for its former cluster.
	afterMove = 25 * time.Hour

	forever = proto.Timestamp(math.MaxUint64)
)

// scope is the share of an archive that a catalog has. The zero value is all of it.
type scope struct {
	unread []proto.Timestamp          // the runs that it lacks, the oldest first
	starts map[uint64]proto.Timestamp // by domain: it lacks the chains that begin earlier
}

func (s scope) includesAll(runs Window) bool {
	i, _ := slices.BinarySearch(s.unread, runs.First)
	return i == len(s.unread) || s.unread[i] > runs.Last
}

func (s scope) lacks(p *Part) bool { return p.before(s.starts[p.Domain]) }

// Archive returns the archive through which the catalog reads.
func (c *Catalog) Archive() *Archive { return c.archive }

// CatalogSince returns a catalog for restores of all tenants to a moment or to later ones, or to their newest moments if at
// is 0. It has each tenant's chain of that moment and all later runs, and its Archive shares the reads of tenants with
// neighbouring ids. A tenant that was gone at the moment is listed, but its chain is whole only if withGone is true.
//
// Each chain has its own object with keys (I2), so the list of these objects shows all tenants and where their chains
// begin. If the runs that are chosen by it leave a doubt, as after damage, the catalog has more of them, or all.
func (a *Archive) CatalogSince(ctx context.Context, at proto.Timestamp, withGone bool) (*Catalog, error) {
	s := &survey{archive: New(store.WithCache(a.store, cacheBytes)), keys: map[uint64][]KeysRef{},
		starts: map[uint64]proto.Timestamp{}, copied: map[uint64]proto.Timestamp{}}
	err := s.list(ctx, cmp.Or(at, forever))
	if err == nil {
		err = s.findStarts(ctx)
	}
	if err == nil && !withGone {
		err = s.findGone(ctx)
	}
	for ; err == nil; s.gone = nil {
		var c *Catalog
		if c, err = s.archive.catalog(ctx, s.listing, s.scope()); err != nil {
			break
		}
		if s.confirms(c) {
			s.addOlderKeys(c)
			return c, nil
		}
		if len(s.gone) == 0 {
			return s.archive.catalog(ctx, s.listing, scope{})
		}
	}
	return nil, err
}

// survey is the state of one call of CatalogSince. Its maps are by domain.
type survey struct {
	archive *Archive
	listing *listing
	past    [][]folder                 // the runs up to the moment
	keys    map[uint64][]KeysRef       // the oldest first
	starts  map[uint64]proto.Timestamp // the run of a tenant's newest full part up to the moment, if that is complete
	copied  map[uint64]proto.Timestamp // when the newest restore or clone of a tenant was complete
	census  proto.Timestamp            // a recent run of all tenants up to the moment; 0: none
	gone    map[uint64]Window          // the tenants that this run lacks, each with the runs that should show why
}

func (s *survey) list(ctx context.Context, at proto.Timestamp) (err error) {
	if s.listing, err = s.archive.list(ctx); err != nil {
		return err
	}
	s.past = slices.DeleteFunc(slices.Clone(s.listing.runs), func(run []folder) bool { return run[0].to > at })
	for o, err := range s.archive.store.List(ctx, keysFolder, nil) {
		if err != nil {
			return err
		}
		if domain, ref, ok := parseKeysName(o.Name); ok && !isGuard(o) {
			s.keys[domain] = append(s.keys[domain], ref)
		}
	}
	for _, refs := range s.keys {
		slices.SortFunc(refs, func(a, b KeysRef) int { return cmp.Compare(a.run, b.run) })
	}
	return nil
}

// stepBack moves a tenant's start to the next older run that has stored keys of it. If there is none, it removes the start
// and returns false.
func (s *survey) stepBack(domain uint64) bool {
	for _, ref := range slices.Backward(s.keys[domain]) {
		if _, exists := searchRuns(s.past, ref.run); exists && ref.run < cmp.Or(s.starts[domain], forever) {
			s.starts[domain] = ref.run
			return true
		}
	}
	delete(s.starts, domain)
	return false
}

// findStarts finds each tenant's newest full part whose run is complete. Incremental and failed parts store keys too.
func (s *survey) findStarts(ctx context.Context) error {
	for open := maps.Clone(s.keys); len(open) > 0; {
		wanted := map[proto.Timestamp]bool{}
		for domain := range open {
			if s.stepBack(domain) {
				wanted[s.starts[domain]] = true
			} else {
				delete(open, domain)
			}
		}
		runs := slices.DeleteFunc(slices.Clone(s.past), func(run []folder) bool { return !wanted[run[0].to] })
		for r := range s.archive.manifests(ctx, s.listing, runs) {
			if r.err != nil && !unusable(r.err) {
				return r.err
			} else if r.err != nil || !s.listing.complete(r.m.Run) {
				continue
			}
			for _, p := range r.m.Parts {
				if p.From == 0 && s.starts[p.Domain] == p.To && !s.listing.unfinished(p) {
					delete(open, p.Domain)
					for _, source := range p.Sources {
						s.copied[source] = max(s.copied[source], p.Since)
					}
				}
			}
		}
	}
	return nil
}

// findGone sets census and gone, if one of the last runs up to the moment is of all tenants.
func (s *survey) findGone(ctx context.Context) error {
	for _, editions := range slices.Backward(s.past[max(len(s.past)-censusRunsMax, 0):]) {
		m, err := s.archive.manifest(ctx, editions...)
		if err != nil && !unusable(err) {
			return err
		} else if err != nil || len(m.Only) > 0 || m.Edition != 0 {
			continue
		}
		s.census, s.gone = m.To, map[uint64]Window{}
		for domain, start := range s.starts {
			if start < m.To && !m.omits(domain) {
				s.gone[domain] = Window{start, start}
			}
		}
		for _, p := range m.Parts {
			delete(s.gone, p.Domain)
		}
		return s.followMoved(ctx, m.Cluster)
	}
	return nil
}

// followMoved extends the runs of the gone tenants that were copied from another cluster, so that they show whether that
// cluster has gone on.
func (s *survey) followMoved(ctx context.Context, cluster string) error {
	foreign := map[proto.Timestamp]bool{} // by run
	for domain, runs := range s.gone {
		if s.copied[domain] == 0 {
			continue
		}
		if _, known := foreign[runs.First]; !known {
			m, err := s.archive.manifest(ctx, s.listing.editions(runs.First)...)
			if err != nil && !unusable(err) {
				return err
			}
			foreign[runs.First] = err != nil || m.Cluster != cluster
		}
		if foreign[runs.First] {
			s.gone[domain] = Window{runs.First, max(runs.Last, proto.MakeTimestamp(s.copied[domain].Physical()+afterMove.Milliseconds(), 0))}
		}
	}
	return nil
}

func (s *survey) scope() scope {
	first := cmp.Or(s.census, forever)
	windows := map[Window]bool{}
	for domain, refs := range s.keys {
		if runs, gone := s.gone[domain]; gone {
			windows[runs] = true
		} else {
			first = min(first, cmp.Or(s.starts[domain], refs[0].run)) // 0 in format 1
		}
	}
	chosen, ofGone := scope{starts: s.starts}, slices.Collect(maps.Keys(windows))
	older, _ := searchRuns(s.past, first)
	for _, run := range s.past[:max(older-1, 0)] { // the run before the chains shows whether they begin with a take-over
		if to := run[0].to; !slices.ContainsFunc(ofGone, func(w Window) bool { return w.First <= to && to <= w.Last }) {
			chosen.unread = append(chosen.unread, to)
		}
	}
	return chosen
}

// confirms reports whether a catalog shows that the tenants in gone are gone, and has whole chains of all others.
func (s *survey) confirms(c *Catalog) bool {
	return len(c.Damaged) == 0 && !slices.ContainsFunc(c.Tenants, func(t *Summary) bool {
		if _, gone := s.gone[t.Domain]; gone {
			// A pruned successor is no proof, because followMoved has not chosen the runs that would show a drill.
			shown := t.Deleted || slices.ContainsFunc(t.MovedTo, func(o *Summary) bool { return !o.originPruned })
			return !shown || t.Newest() > s.census || t.MovedAt() > s.census
		}
		return t.Broken && !t.Forgotten
	})
}

// addOlderKeys adds the objects with keys that only older chains refer to. They let an older keyfile open newer frames.
func (s *survey) addOlderKeys(c *Catalog) {
	for _, t := range c.Tenants {
		var older []keysUse
		for _, ref := range s.keys[t.Domain] {
			if ref.run < s.starts[t.Domain] {
				older = append(older, keysUse{ref: ref})
			}
		}
		t.keys = append(older, t.keys...)
	}
}
