package schedule

import (
	"cmp"
	"math"
	"math/bits"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file answers which stores and failure domains the ranges' quorums depend on. A voter counts if its store is live
// and not stopping, and its leader hears it and knows it to be up to date. The voters of a quorum must all reach each
// other.

// Links is what the heartbeats say about live stores, beyond their state.
type Links struct {
	// Cut has the pairs of stores of which one does not reach the other, each in both orders.
	Cut map[[2]proto.StoreID]bool
	// Stopping has the stores that were told to stop.
	Stopping map[proto.StoreID]bool
}

// Votes describes one store's part in the quorums.
type Votes struct {
	Runs   bool   // it was live at the last Tick, and is not stopping; otherwise Behind and Lacking are 0
	Held   uint32 // the ranges of which it has a voter
	Needed uint32 // those of them that would have no quorum if it stopped
	// Behind is a range for which its voter does not count although it reaches the leader, or 0.
	Behind proto.RangeID
	// Lacking is a range with fewer than three voters, for which the store could be another one, or 0.
	Lacking proto.RangeID
}

// Survey is the result of Planner.Survey.
type Survey struct {
	Votes map[proto.StoreID]Votes
	// Survival is nil while a store with voters is awaited.
	Survival *vipkvpb.Survival
}

// surveying is the state of one call of Survey. Its slices have an element for each of view.loads.
type surveying struct {
	v     *view
	links Links
	votes []Votes
	isCut []bool // it is part of a cut pair

	spare   int // the fewest voters that a range with a quorum can spare
	stopped uint32
	atRisk  map[int]*vipkvpb.FailureDomain // by the number in load.domains
}

// ballot describes the voters of one range. Its masks have a bit for each of stores.
type ballot struct {
	stores   []*load // nil for an unknown store
	old, new uint32  // the halves of the configuration
	caughtUp uint32
}

// Survey examines all ranges, with the stores' states as of the last Tick. levels names the levels of Store.Locality.
func (p *Planner) Survey(ranges []*Range, links Links, levels []string) Survey {
	v := p.view
	s := &surveying{v: v, links: links, votes: make([]Votes, len(v.loads)),
		isCut: make([]bool, len(v.loads)), spare: math.MaxInt, atRisk: map[int]*vipkvpb.FailureDomain{}}
	for i := range v.loads {
		s.votes[i].Runs = v.loads[i].State == Live && !links.Stopping[v.loads[i].ID]
	}
	for pair := range links.Cut {
		if l := v.load(pair[0]); l != nil {
			s.isCut[l.index] = true
		}
	}
	var b ballot
	for _, r := range ranges {
		v.fillBallot(r, &b)
		s.add(r, &b)
	}
	out := Survey{Votes: map[proto.StoreID]Votes{}, Survival: s.survival(levels)}
	for i, votes := range s.votes {
		out.Votes[v.loads[i].ID] = votes
		if v.loads[i].Awaited && votes.Held > 0 {
			out.Survival = nil
		}
	}
	return out
}

// fillBallot sets b to the range's voters. For most ranges it reads only the summary.
func (v *view) fillBallot(r *Range, b *ballot) {
	*b = ballot{stores: b.stores[:0]}
	s := v.summary(r)
	if s.plain && len(r.Progress) > 0 && s.surveyed == r.Progress[0] {
		for _, i := range s.stores[:s.n] {
			b.stores = append(b.stores, &v.loads[i])
		}
		b.old, b.new, b.caughtUp = 1<<s.n-1, 1<<s.n-1, uint32(s.caughtUp)
		return
	}
	for _, rep := range r.Desc.GetReplicas() {
		if rep.GetRole() == internalpb.ReplicaRole_LEARNER {
			continue
		}
		bit := uint32(1) << len(b.stores)
		b.stores = append(b.stores, v.loadOf(rep))
		if inOldHalf(rep) {
			b.old |= bit
		}
		if inNewHalf(rep) {
			b.new |= bit
		}
		if r.caughtUp(rep.GetReplicaId(), v.cfg.LagEntriesMax) {
			b.caughtUp |= bit
		}
	}
	if s.plain && len(r.Progress) > 0 {
		s.surveyed, s.caughtUp = r.Progress[0], uint8(b.caughtUp)
	}
}

// add enters one range.
func (s *surveying) add(r *Range, b *ballot) {
	var counting uint32
	for i, l := range b.stores {
		switch {
		case l == nil || !s.votes[l.index].Runs:
		case b.caughtUp&(1<<i) != 0:
			counting |= 1 << i
		case !s.links.Cut[[2]proto.StoreID{l.ID, r.Leader}] && s.v.canElect(r):
			s.votes[l.index].Behind = cmp.Or(s.votes[l.index].Behind, r.ID())
		}
	}
	for i, l := range b.stores {
		if l == nil {
			continue
		}
		if s.votes[l.index].Held++; s.spareOf(b, counting&^(1<<i)) < 0 {
			s.votes[l.index].Needed++
		}
	}
	if bits.OnesCount32(b.old) < 3 {
		s.addLacking(r, b)
	}
	switch spare := s.spareOf(b, counting); {
	case spare >= 0:
		s.spare = min(s.spare, spare)
		s.addRisks(r, b, counting)
	case len(r.Progress) > 0 || !s.v.canElect(r): // otherwise its leader has not reported yet
		s.stopped++
	}
}

// spareOf returns by how many voters the given ones exceed a quorum, in the half where that is less. It is negative if
// they are no quorum. Of two voters that do not reach each other, only one counts.
func (s *surveying) spareOf(b *ballot, voters uint32) int {
	for i, l := range b.stores {
		if voters&(1<<i) == 0 || !s.isCut[l.index] {
			continue
		}
		for j, other := range b.stores[:i] {
			if voters&(1<<j) != 0 && s.links.Cut[[2]proto.StoreID{l.ID, other.ID}] {
				return max(s.spareOf(b, voters&^(1<<i)), s.spareOf(b, voters&^(1<<j)))
			}
		}
	}
	beyond := func(half uint32) int { return bits.OnesCount32(voters&half) - bits.OnesCount32(half)/2 - 1 }
	return min(beyond(b.old), beyond(b.new))
}

// addLacking sets Votes.Lacking for a range with fewer than three voters, if there are stores enough for three.
func (s *surveying) addLacking(r *Range, b *ballot) {
	var candidates []*load
	for i := range s.v.loads {
		if l := &s.v.loads[i]; s.votes[i].Runs && s.v.mayHold(r, l) {
			candidates = append(candidates, l)
		}
	}
	for _, l := range candidates {
		if i := slices.Index(b.stores, l); len(candidates) >= 3 && (i < 0 || b.old&(1<<i) == 0) {
			s.votes[l.index].Lacking = cmp.Or(s.votes[l.index].Lacking, r.ID())
		}
	}
}

// addRisks counts a range for each failure domain without which the counting voters would be no quorum.
func (s *surveying) addRisks(r *Range, b *ballot, counting uint32) {
	for i, l := range b.stores {
		if counting&(1<<i) == 0 {
			continue
		}
		for level, domain := range l.domains {
			if domain == 0 {
				continue
			}
			var inside uint32
			for j, other := range b.stores {
				if counting&(1<<j) != 0 && level < len(other.domains) && other.domains[level] == domain {
					inside |= 1 << j
				}
			}
			if first := bits.TrailingZeros32(inside) == i; !first || s.spareOf(b, counting&^inside) >= 0 {
				continue
			}
			if s.atRisk[domain] == nil {
				names := slices.DeleteFunc(slices.Clone(l.Locality[:level+1]), func(name string) bool { return name == "" })
				s.atRisk[domain] = &vipkvpb.FailureDomain{Name: strings.Join(names, "/"), RangeId: uint64(r.ID())}
			}
			s.atRisk[domain].Ranges++
		}
	}
}

func (s *surveying) survival(levels []string) *vipkvpb.Survival {
	out := &vipkvpb.Survival{StoppedRanges: s.stopped}
	if s.stopped == 0 && s.spare != math.MaxInt {
		out.Nodes = uint32(s.spare)
	}
	seen := map[int]bool{0: true}
	for i, name := range levels {
		level := &vipkvpb.FailureLevel{Level: name}
		for j := range s.v.loads {
			if domains := s.v.loads[j].domains; i < len(domains) && !seen[domains[i]] {
				seen[domains[i]] = true
				level.Domains++
				if d := s.atRisk[domains[i]]; d != nil {
					level.AtRisk = append(level.AtRisk, d)
				}
			}
		}
		slices.SortStableFunc(level.AtRisk, func(a, b *vipkvpb.FailureDomain) int { return cmp.Compare(a.Name, b.Name) })
		if level.Domains > 0 {
			out.Levels = append(out.Levels, level)
		}
	}
	return out
}
