package archive

import (
	"cmp"
	"context"
	"maps"
	"slices"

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
	forgotten, err := a.forgotten(ctx)
	if err != nil {
		return nil, err
	}
	from := recently()
	if len(oldest) > 0 {
		from = periodStart(slices.Min(slices.Collect(maps.Values(oldest))))
	}
	for {
		x, err := a.openIndex(ctx, from)
		if err != nil {
			return nil, err
		}
		s := &tipSearch{cluster: cluster, branches: branches, listing: x.listing,
			tips: map[uint64]Tip{}, waiting: map[uint64]Window{}, wanted: map[uint64]proto.Timestamp{}}
		for domain, first := range oldest {
			s.tips[domain] = Tip{Forgotten: forgotten[domain]}
			if !forgotten[domain] {
				s.waiting[domain] = Window{first, forever}
			}
		}
		if err := s.walk(ctx, x); err != nil {
			return nil, err
		}
		switch runs := len(x.listing.runs); {
		case from != 0 && runs == 0: // an older run may have a newer format
			from = 0
		case from != 0 && len(s.wanted) > 0: // a chain is older than the listed runs, so list twice as far back
			from = periodStart(from - min(from, x.to(runs-1)-from+1))
		default:
			for domain := range s.wanted {
				s.tips[domain] = s.tips[domain].withoutChain()
			}
			return s.tips, a.checkDetached(ctx, s)
		}
	}
}

// walk visits the runs that the chains need, the newest first. It keeps nothing of a run but the tips. It always reads the
// newest manifest, so that an archive of a newer format is refused.
func (s *tipSearch) walk(ctx context.Context, x *index) error {
	formatKnown := false
	for run := len(x.listing.runs) - 1; run >= 0; run-- {
		if needed := s.reach(x.to(run)); !needed && formatKnown {
			continue
		}
		if t := x.lastTile(0, run); t.indexed() && formatKnown {
			if found, err := x.read(ctx, t); err != nil {
				return err
			} else if found != nil && s.canSkip(found) {
				if err := s.lookUpMarks(ctx, x.archive, found.heads()); err != nil {
					return err
				}
				s.skip(found)
				run = t.first
				continue
			}
		}
		if m, err := x.archive.manifest(ctx, x.listing.runs[run]...); err == nil {
			if err := s.lookUpMarks(ctx, x.archive, m.Parts); err != nil {
				return err
			}
			s.visit(m)
			formatKnown = true
		} else if !unusable(err) {
			return err
		}
	}
	return nil
}

// canSkip reports whether a segment can stand in for its manifests. It lacks the frames of a tenant's newest part, and the
// sizes within a tail, which a chain needs if it has forked there.
func (s *tipSearch) canSkip(runs *segment) bool {
	wanted := maps.Clone(s.wanted)
	for _, st := range slices.Backward(runs.stretches) {
		switch p, next := st.Head, wanted[st.Head.Domain]; {
		case s.waits(p.Domain, p.Run.Cluster == s.cluster), p.To < next && next < runs.end(st):
			return false
		case next == p.To || next == runs.end(st):
			wanted[p.Domain] = cmp.Or(p.From, p.To)
		}
	}
	return !slices.ContainsFunc(runs.runs, func(r *Run) bool { return !s.listing.complete(r) })
}

// skip has the effect of visit for each run of a segment, if canSkip allows it.
func (s *tipSearch) skip(runs *segment) {
	for i := 0; i < len(runs.runs) && len(s.waiting) > 0; i++ {
		s.narrow(runs.runs[i])
	}
	for _, st := range slices.Backward(runs.stretches) {
		p := st.Head
		tip := s.tips[p.Domain]
		if s.wanted[p.Domain] == runs.end(st) {
			s.wanted[p.Domain], tip.Incrementals, tip.Bytes = p.To, tip.Incrementals+len(runs.tail(st)), tip.Bytes+st.TailBytes
		}
		if s.wanted[p.Domain] == p.To {
			s.tips[p.Domain] = s.step(tip, p)
		}
	}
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

// narrow lets the search pass over the runs that a complete run has searched for the tenants that it omits.
func (s *tipSearch) narrow(r *Run) {
	for _, o := range r.Omitted {
		if runs, waiting := s.waiting[o.Domain]; waiting && r.Cluster == s.cluster && !o.Elsewhere {
			s.waiting[o.Domain] = Window{runs.First, min(runs.Last, o.Newest)}
		}
	}
}

// visit takes each chain one step back, if the run has its part.
func (s *tipSearch) visit(m *Manifest) {
	complete := s.listing.complete(m.Run)
	if complete {
		s.narrow(m.Run)
	}
	for _, p := range slices.Backward(m.Parts) {
		tip := s.tips[p.Domain]
		if _, waiting := s.waiting[p.Domain]; waiting {
			if tip.Newest == nil {
				tip.Newest = p
			}
			if complete && s.branches[p.Domain].includes(p, s.cluster) {
				tip.Part, s.wanted[p.Domain] = p, m.To
				delete(s.waiting, p.Domain)
			}
			s.tips[p.Domain] = tip
		}
		if complete && s.wanted[p.Domain] == m.To {
			s.tips[p.Domain] = s.step(tip, p)
		}
	}
}

// step adds the part that a chain wants to its tip.
func (s *tipSearch) step(tip Tip, p *Part) Tip {
	switch {
	case p.From != 0:
		s.wanted[p.Domain], tip.Incrementals, tip.Bytes = p.From, tip.Incrementals+1, tip.Bytes+p.Bytes()
	case !s.listing.unfinished(p):
		if tip.First, tip.FullBytes, tip.OldestKey = p.To, p.Bytes(), p.OldestKey; p.Detached {
			s.detached = append(s.detached, p.FullID())
		}
		delete(s.wanted, p.Domain)
	default: // the chain goes on with the same run's incremental part, unless its later parts count only with this one
		if tip.DueSince = p.To; tip.Unfinished == nil {
			tip.Unfinished, tip.Abandoned = p, s.listing.abandoned[p.FullID()]
		}
		if tip.Part.Awaits == p.To {
			delete(s.wanted, p.Domain)
			return tip.withoutChain()
		}
	}
	return tip
}
