package archive

import (
	"cmp"
	"context"
	"math/big"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

// Catalog is the content of an archive at one time. Safe for concurrent use.
type Catalog struct {
	Tenants []*Summary // ordered by name, then by age
	Runs    []*Run     // the oldest first
	// Damaged has an error for each object of the catalog that cannot be read. For a manifest, it is a *DamagedRunError.
	// See also SplitArchived.
	Damaged []error

	archive  *Archive
	listing  *listing
	byDomain map[uint64]*Summary
	byName   map[string][]*Summary // also by former names
	pruned   pruneMarks
	scope    scope

	// These serve CatalogFor.
	moment    proto.Timestamp                     // see loadFrom; 0: Load returns all chains
	copiedBy  map[uint64][]string                 // by domain, the clusters that have backed up a copy of it
	foresight map[proto.Timestamp]proto.Timestamp // by run, the newest replacement after its timestamp that it records

	forgotten map[uint64]bool     // by domain
	unlisted  map[uint64]*Summary // by domain, the forgotten tenants that have a remnant but no part
	lastRun   map[uint64]*Run     // by domain, also for the parts that the scope lacks
	takeOvers map[uint64]TakeOver // by domain, the newest
	takenOver map[clusterPair]bool
	switched  map[clusterPair]bool // a tenant has changed sides between these paired clusters

	done    map[FullID]*checkpoint       // of the detached parts that count
	begun   map[uint64]*Part             // by domain, the newest part that is or awaits an unfinished one
	awaited map[proto.Timestamp][]FullID // by run, the detached parts for which some of its parts do not count
	waiting map[uint64]*waiting          // by domain

	successions []Succession // of all tenants, also of those that are in no run; the oldest first
}

// DamagedRunError means that the manifest of a run cannot be read. Chains end before such a run.
type DamagedRunError struct {
	To  proto.Timestamp
	Err error
}

func (e *DamagedRunError) Error() string { return e.Err.Error() }
func (e *DamagedRunError) Unwrap() error { return e.Err }

// Summary is what a catalog keeps in memory about a tenant. Catalog.Load adds its parts.
type Summary struct {
	Domain uint64
	Name   string // the newest one that the archive knows
	// Successions has the replacements in which the tenant took part, the oldest first.
	Successions []Succession
	// Deleted is true if a later run would have included the tenant, had it still existed. Gone is also true if it has moved.
	Deleted, Gone bool
	// MovedTo has its successors in other clusters, which were restored from it under its name. Those that are forgotten
	// and pruned are not in Catalog.Tenants.
	MovedTo []*Summary
	// Forgotten is true if Forget has deleted its keys, and Forgetting if Forget has begun but some keys are left.
	Forgotten, Forgetting bool
	// Broken is true if a run is missing that a later one continues.
	Broken bool

	PartCount int   // in its chains
	Bytes     int64 // of these parts

	spans   []Window // of its chains, ordered by their first moment
	present big.Int  // bit i is set if Catalog.Runs[i] has a part of it
	linked  big.Int  // the same, for the parts of its chains
	newest  *Run
	ids     []uint32 // that it has had; a copy of the cluster may give it another
	names   []naming // the oldest first
	keys    []keysUse
	origin  copyOf

	originPruned bool       // it is forgotten, and only its remnant has its origin
	restoredAs   []*Summary // MovedTo, and the copies that are discarded and pruned
}

// keysUse is an object with wrapped keys, and the first run that refers to it. All later parts that refer to it continue
// that run.
type keysUse struct {
	ref   KeysRef
	first int // index in Catalog.Runs
}

// Window is an interval in which each moment can be restored.
type Window struct{ First, Last proto.Timestamp }

func (w Window) String() string { return Clock(w.First) + " to " + Clock(w.Last) }

// Windows returns the moments of the tenant's chains, the oldest first.
func (s *Summary) Windows() (windows []Window) {
	for _, span := range s.spans {
		if n := len(windows) - 1; n >= 0 && span.First <= windows[n].Last {
			windows[n].Last = max(windows[n].Last, span.Last)
		} else {
			windows = append(windows, span)
		}
	}
	return windows
}

// ChainCount returns the number of the tenant's chains.
func (s *Summary) ChainCount() int { return len(s.spans) }

// Newest returns the timestamp of the newest run that has the tenant.
func (s *Summary) Newest() proto.Timestamp { return s.newest.To }

// ID returns the id that the tenant had last. The parts and frames of a run are roughly ordered by it.
func (s *Summary) ID() uint32 { return s.ids[len(s.ids)-1] }

// Catalog reads all manifests, a few at a time.
func (a *Archive) Catalog(ctx context.Context) (*Catalog, error) {
	l, err := a.list(ctx)
	if err != nil {
		return nil, err
	}
	return a.catalog(ctx, l, scope{})
}

func newCatalog(a *Archive, l *listing, within scope) *Catalog {
	return &Catalog{archive: a, listing: l, scope: within, byDomain: map[uint64]*Summary{}, lastRun: map[uint64]*Run{},
		done: map[FullID]*checkpoint{}, begun: map[uint64]*Part{}, awaited: map[proto.Timestamp][]FullID{}, waiting: map[uint64]*waiting{},
		takeOvers: map[uint64]TakeOver{}, takenOver: map[clusterPair]bool{}, switched: map[clusterPair]bool{}}
}

func (a *Archive) catalog(ctx context.Context, l *listing, within scope) (*Catalog, error) {
	c := newCatalog(a, l, within)
	runs := slices.DeleteFunc(slices.Clone(l.runs), func(run []folder) bool { return !within.includesAll(Window{run[0].to, run[0].to}) })
	if err := c.fill(ctx, func() error { return a.walkManifests(ctx, l, runs, c) }); err != nil {
		return nil, err
	}
	return c, nil
}

// fill completes a new catalog. walk must pass the runs to it.
func (c *Catalog) fill(ctx context.Context, walk func() error) (err error) {
	c.copiedBy, c.foresight = map[uint64][]string{}, map[proto.Timestamp]proto.Timestamp{}
	c.pruned, c.Damaged, err = c.archive.readPruneMarks(ctx)
	if err != nil {
		return err
	}
	if err := walk(); err != nil {
		return err
	}
	if err := c.markForgotten(ctx); err != nil {
		return err
	}
	c.finish()
	return nil
}

func (c *Catalog) visitManifest(ctx context.Context, r readRun) error {
	if r.err != nil {
		c.Damaged = append(c.Damaged, &DamagedRunError{r.to, r.err})
		return nil
	}
	for _, p := range r.m.Parts {
		c.noteReach(p)
	}
	if err := c.resolve(ctx, r.m); err != nil {
		return err
	}
	c.add(r.m)
	return nil
}

// NewestCluster returns the id of the cluster that has made the newest run. It is empty if there is no run, or if that
// run's manifest is damaged.
func (a *Archive) NewestCluster(ctx context.Context) (string, error) {
	l, err := a.listFrom(ctx, recently())
	if err == nil && len(l.runs) == 0 {
		l, err = a.listFrom(ctx, 0)
	}
	if err != nil {
		return "", err
	}
	for r := range a.manifests(ctx, l, l.runs[max(len(l.runs)-1, 0):]) {
		if r.err == nil {
			return r.m.Cluster, nil
		} else if !unusable(r.err) {
			return "", r.err
		}
	}
	return "", nil
}

// add takes the next run into the summaries.
func (c *Catalog) add(m *Manifest) {
	run := len(c.Runs)
	c.Runs = append(c.Runs, m.Run)
	for _, p := range m.Parts {
		if c.noteCluster(p); c.scope.lacks(p) {
			continue
		}
		s := c.byDomain[p.Domain]
		if s == nil {
			s = &Summary{Domain: p.Domain}
			c.byDomain[p.Domain], c.Tenants = s, append(c.Tenants, s)
		}
		if len(s.origin.Sources) == 0 {
			s.origin = copyOf{p.Sources, p.SourceAt, p.SourceName, m.Cluster, p.Since}
		}
		s.noteName(p)
		s.newest = m.Run
		s.present.SetBit(&s.present, run, 1)
		if !slices.Contains(s.ids, p.ID) {
			s.ids = append(s.ids, p.ID)
		}
		if c.link(s, p) {
			s.linked.SetBit(&s.linked, run, 1)
			s.PartCount, s.Bytes = s.PartCount+1, s.Bytes+p.Bytes()
		} else if c.pruned.cover(p) {
			continue
		} else {
			s.Broken = true
		}
		for _, ref := range p.keysRefs() {
			if !slices.ContainsFunc(s.keys, func(u keysUse) bool { return u.ref == ref }) {
				s.keys = append(s.keys, keysUse{ref, run})
			}
		}
	}
}

// link adds a part to the span of its chain, as Tenant.add does. It returns false if the part's predecessor is missing.
func (c *Catalog) link(s *Summary, p *Part) bool {
	if p.From == 0 {
		s.spans = append(s.spans, Window{p.To, p.To})
		return true
	}
	for i, span := range slices.Backward(s.spans) {
		if span.Last == p.From {
			s.spans[i].Last = p.To
			return true
		}
	}
	if run, ok := c.indexOf(p.From); !ok || s.linked.Bit(run) == 0 {
		return false
	}
	fork := Window{p.From, p.To} // it may continue any chain that covers From, so it counts from the oldest of them
	for _, span := range s.spans {
		if span.Last >= p.From {
			fork.First = min(fork.First, span.First)
		}
	}
	s.spans = append(s.spans, fork)
	return true
}

// indexOf returns the index of the first run at or after a timestamp, and whether it has that timestamp.
func (c *Catalog) indexOf(to proto.Timestamp) (int, bool) {
	return slices.BinarySearchFunc(c.Runs, to, func(r *Run, to proto.Timestamp) int { return cmp.Compare(r.To, to) })
}

// indexAfter returns the index of the first run after a timestamp.
func (c *Catalog) indexAfter(to proto.Timestamp) int {
	i, found := c.indexOf(to)
	if found {
		i++
	}
	return i
}

// finish derives what needs all runs.
func (c *Catalog) finish() {
	c.addRemnants()
	c.addWaiting()
	c.resolveNames()
	for _, s := range c.Tenants {
		slices.SortStableFunc(s.spans, func(a, b Window) int { return cmp.Compare(a.First, b.First) })
		s.Deleted = c.wouldBeIn(s, c.Runs[c.indexAfter(s.Newest()):]...) || c.markedDeleted(s)
	}
	c.resolveMoves()
	c.hideWaiting()
	c.hideUnlisted()
	slices.SortStableFunc(c.Tenants, func(a, b *Summary) int { return cmp.Compare(a.Name, b.Name) })
}

// wouldBeIn reports whether one of the runs would have a part of the tenant, if the tenant existed at that time.
func (c *Catalog) wouldBeIn(s *Summary, runs ...*Run) bool {
	return slices.ContainsFunc(runs, func(r *Run) bool { return c.speaksFor(r, s.Cluster()) && r.isFor(s.NameAt(r.To)) && !r.omits(s.Domain) })
}

// markedDeleted reports whether Prune has recorded the tenant's deletion, and no later run shows that the tenant exists.
func (c *Catalog) markedDeleted(s *Summary) bool {
	at := c.pruned.deleted[s.Domain]
	if at <= s.Newest() {
		return false
	}
	omission := c.LastOmission(s)
	return omission == nil || omission.To <= at
}

// markForgotten sets Forgotten and Forgetting.
func (c *Catalog) markForgotten(ctx context.Context) error {
	marked, err := c.archive.forgotten(ctx)
	c.forgotten = marked
	for domain := range marked {
		if s := c.byDomain[domain]; s != nil {
			s.Forgotten = true
		}
	}
	if len(marked) == 0 {
		return err
	}
	for o, err := range c.archive.store.List(ctx, keysFolder, nil) {
		if err != nil {
			return err
		}
		if domain, _, ok := parseKeysName(o.Name); ok && marked[domain] && c.byDomain[domain] != nil && !isGuard(o) {
			c.byDomain[domain].Forgotten, c.byDomain[domain].Forgetting = false, true
		}
	}
	return nil
}
