package archive

import (
	"context"
	"math"
	"slices"
	"sync"

	"github.com/vipkv/vipkv/proto"
)

// Tip is the end of a tenant's newest chain.
type Tip struct {
	Part *Part // nil if the chain lacks an object, or there is none
	// Newest is the tenant's newest part, also if its chain is broken or comes from another cluster; nil if none was found.
	Newest *Part

	First        proto.Timestamp // of the chain; 0 if it has no other start than Unfinished
	Incrementals int             // the number of its incremental parts
	Bytes        int64           // their size
	FullBytes    int64           // the size of its full part
	OldestKey    uint32          // of its full part
	Shortcut     *Shortcut       // for the next part; may be nil
	Forgotten    bool

	// Unfinished is the newest unfinished detached part that the chain passes, or nil.
	Unfinished *Part
	Abandoned  bool            // Unfinished cannot be finished
	DueSince   proto.Timestamp // the timestamp of the oldest unfinished part that the chain passes
}

// withoutChain returns the tip for a chain that has lost its start. An unfinished part can still become its start.
func (t Tip) withoutChain() Tip {
	if t.Unfinished == nil || t.Abandoned {
		return Tip{Newest: t.Newest}
	}
	return Tip{Part: t.Part, Newest: t.Newest, Unfinished: t.Unfinished, DueSince: t.DueSince}
}

// link is what Tips needs to know of a part that is not a tenant's newest.
type link struct {
	domain uint64
	from   proto.Timestamp
	bytes  int64
	part   *Part // without its frames; only of a full part, and of one with a shortcut
}

func linkOf(p *Part) link { return link{domain: p.Domain, from: p.From, bytes: p.Bytes()} }

// linkedRun is a run with the links of its parts.
type linkedRun struct {
	*Run
	links []link
}

// linkCache has the runs that the latest call of Tips has used, so that a repeating job reads each manifest only once.
type linkCache struct {
	sync.Mutex
	runs  map[folder]linkedRun
	fulls map[FullID]wholeFull
}

// tipSearch follows chains from their ends to their starts.
type tipSearch struct {
	cluster  string
	branches map[uint64]Branch
	tips     map[uint64]Tip
	waiting  map[uint64]Window          // the tenants without a part so far, with the runs that may have one
	wanted   map[uint64]proto.Timestamp // the end of the next part of each unfinished chain
	listing  *listing
	detached []FullID // the finished detached parts with which chains begin
}

// Tips returns the tips of tenants, by domain. oldest has the domains, each with the timestamp before which no chain of
// it needs to be continued. Only the runs of one cluster count, and for the tenants in branches those of their former primaries.
// Tips checks that the chains' data objects exist with their sizes, but does not read them.
func (a *Archive) Tips(ctx context.Context, cluster string, oldest map[uint64]proto.Timestamp, branches map[uint64]Branch) (map[uint64]Tip, error) {
	l, err := a.list(ctx)
	if err != nil {
		return nil, err
	}
	forgotten, err := a.forgotten(ctx)
	if err != nil {
		return nil, err
	}
	s := tipSearch{cluster, branches, map[uint64]Tip{}, map[uint64]Window{}, map[uint64]proto.Timestamp{}, l, nil}
	for domain, from := range oldest {
		if s.tips[domain] = (Tip{Forgotten: forgotten[domain]}); !forgotten[domain] {
			s.waiting[domain] = Window{from, math.MaxUint64}
		}
	}
	a.links.Lock()
	defer a.links.Unlock()
	used := map[folder]linkedRun{}
	for _, editions := range slices.Backward(l.runs) {
		// The newest run is always read, so that an archive of a newer format is refused.
		if needed := s.reach(editions[0].to); !needed && len(used) > 0 {
			continue
		}
		r, cached := a.links.runs[editions[0]]
		var parts []*Part
		if !cached || slices.ContainsFunc(r.links, func(l link) bool { return s.waits(l.domain, r.Cluster == cluster) }) {
			m, err := a.manifest(ctx, editions...)
			if unusable(err) {
				continue
			} else if err != nil {
				return nil, err
			}
			r, parts = linksOf(m), m.Parts
		}
		if s.visit(r, parts, l.complete(r.Run)) || len(used) == 0 {
			used[r.folder()] = r
		}
	}
	for domain := range s.wanted {
		s.tips[domain] = s.tips[domain].withoutChain()
	}
	a.links.runs = used
	if err := a.checkDetached(ctx, &s); err != nil {
		return nil, err
	}
	s.addShortcuts()
	return s.tips, nil
}

func linksOf(m *Manifest) linkedRun {
	r := linkedRun{m.Run, make([]link, len(m.Parts))}
	for i, p := range m.Parts {
		if r.links[i] = linkOf(p); p.From == 0 || p.Shortcut != nil {
			r.links[i].part = new(*p)
			r.links[i].part.Frames = nil
		}
	}
	return r
}

// waits reports whether the search needs a tenant's whole part from the next run that has one.
func (s *tipSearch) waits(domain uint64, ownCluster bool) bool {
	_, waiting := s.waiting[domain]
	return waiting && (ownCluster || s.branches[domain].Since != 0 || s.tips[domain].Newest == nil)
}

// reach gives up the tenants that no run up to a timestamp can help, and reports whether another may need that run.
func (s *tipSearch) reach(to proto.Timestamp) (needed bool) {
	for domain, runs := range s.waiting {
		if min(to, runs.Last) < max(runs.First, 1) {
			delete(s.waiting, domain)
		} else if to <= runs.Last {
			needed = true
		}
	}
	for domain, next := range s.wanted {
		if needed = needed || to == next; to < next {
			delete(s.wanted, domain)
			s.tips[domain] = s.tips[domain].withoutChain()
		}
	}
	return needed
}

// visit takes each chain one step back, if the run has its part, and reports whether it has any. parts may be nil
// if the search waits for none of them.
func (s *tipSearch) visit(r linkedRun, parts []*Part, complete bool) (stepped bool) {
	for _, o := range r.Omitted { // that run has searched the earlier ones
		if runs, waiting := s.waiting[o.Domain]; waiting && complete && r.Cluster == s.cluster && !o.Elsewhere {
			s.waiting[o.Domain] = Window{runs.First, min(runs.Last, o.Newest)}
		}
	}
	for i, l := range slices.Backward(r.links) {
		tip := s.tips[l.domain]
		if _, waiting := s.waiting[l.domain]; waiting && parts != nil {
			if tip.Newest == nil {
				tip.Newest = parts[i]
			}
			if complete && s.branches[l.domain].includes(parts[i], s.cluster) {
				tip.Part, s.wanted[l.domain] = parts[i], r.To
				delete(s.waiting, l.domain)
			}
			s.tips[l.domain] = tip
		}
		if !complete || s.wanted[l.domain] != r.To {
			continue
		}
		s.tips[l.domain], stepped = s.step(tip, l), true
	}
	return stepped
}

// step adds the part that a chain wants to its tip.
func (s *tipSearch) step(tip Tip, l link) Tip {
	switch p := l.part; {
	case l.from != 0:
		s.wanted[l.domain], tip.Incrementals, tip.Bytes = l.from, tip.Incrementals+1, tip.Bytes+l.bytes
		if p != nil && p.Shortcut.Stored == s.listing.storedIn(p.Shortcut.First, p.From) {
			s.wanted[l.domain], tip.Incrementals, tip.Bytes = p.Shortcut.First, tip.Incrementals+p.Shortcut.Incrementals, tip.Bytes+p.Shortcut.Bytes
		}
	case !s.listing.unfinished(p):
		if tip.First, tip.FullBytes, tip.OldestKey = p.To, l.bytes, p.OldestKey; p.Detached {
			s.detached = append(s.detached, p.FullID())
		}
		delete(s.wanted, l.domain)
	default: // the chain goes on with the same run's incremental part, unless its later parts count only with this one
		if tip.DueSince = p.To; tip.Unfinished == nil {
			tip.Unfinished, tip.Abandoned = p, s.listing.abandoned[p.FullID()]
		}
		if tip.Part.Awaits == p.To {
			delete(s.wanted, l.domain)
			return tip.withoutChain()
		}
	}
	return tip
}
