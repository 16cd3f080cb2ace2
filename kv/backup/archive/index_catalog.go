package archive

import (
	"context"
	"fmt"
	"math/big"
	"math/bits"
	"reflect"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

// Overview returns the same summaries as Catalog, but takes them from the index as far as possible. It is for display: see
// CatalogFor for a restore.
func (a *Archive) Overview(ctx context.Context) (*Catalog, error) {
	return a.indexedCatalog(ctx, 0, func(*Catalog) []Window { return nil })
}

// indexedCatalog returns a catalog that has read the manifests of the newest run, and of the runs that needed returns for
// it (I7). The index stands in for the others. Manifests may show that more are needed, so that takes a few rounds.
// The catalog lacks the runs before from.
func (a *Archive) indexedCatalog(ctx context.Context, from proto.Timestamp, needed func(*Catalog) []Window) (*Catalog, error) {
	const roundsMax = 4
	x, err := a.openIndex(ctx, from)
	if err == nil && from == 0 {
		err = a.listMarks(ctx, x.listing)
	}
	if err != nil {
		return nil, err
	}
	exact := make([]bool, len(x.listing.runs))
	if len(exact) > 0 {
		exact[len(exact)-1] = true
	}
	for range roundsMax {
		c := newCatalog(a, x.listing, scope{})
		if err := c.fill(ctx, func() error { return x.walkExcept(ctx, exact, c) }); err != nil {
			return nil, err
		}
		enough := true
		for _, w := range needed(c) {
			for i, _ := searchRuns(x.listing.runs, w.First); i < len(exact) && x.to(i) <= w.Last; i++ {
				exact[i], enough = true, enough && !c.isIndexed(x.to(i))
			}
		}
		if enough {
			return c, nil
		}
	}
	return a.catalog(ctx, x.listing, scope{})
}

// walkExcept passes all runs to v. It reads the manifests of those for which exact is true.
func (x *index) walkExcept(ctx context.Context, exact []bool, v runVisitor) (err error) {
	for first, last := 0, 0; last < len(exact) && err == nil; last++ {
		switch {
		case last+1 < len(exact) && exact[last+1] == exact[first]:
			continue
		case exact[first]:
			err = x.walkTile(ctx, tile{first: first, last: last}, v)
		default:
			err = x.walk(ctx, first, last, v)
		}
		first = last + 1
	}
	return err
}

// isIndexed reports whether the catalog knows a run only from the index.
func (c *Catalog) isIndexed(to proto.Timestamp) bool {
	i, ok := c.indexOf(to)
	return ok && c.Runs[i].indexed
}

// visitSegment has the same effect as visitManifest for each of the runs. It passes on both ends of each stretch, because
// the tenant may have a second part in these runs. It passes on the parts between them only if addMiddle cannot take them.
func (c *Catalog) visitSegment(ctx context.Context, s *segment) error {
	replaced := map[uint64]bool{} // noteCluster compares the parts of these tenants with each other, run by run
	for _, st := range s.stretches {
		for _, r := range st.Head.Successions {
			replaced[r.Predecessor], replaced[r.Successor] = len(s.jobs) > 1, len(s.jobs) > 1
		}
		if id := st.Head.FullID(); st.Done != nil && (c.listing.done[id] || c.listing.from != 0) { // I7 covers the marks too
			c.done[id], c.listing.done[id] = st.Done, true
		}
	}
	masks := make([]big.Int, len(s.jobs)) // each job's runs, as in Summary.present
	for run, at := range s.position {
		masks[at.job].SetBit(&masks[at.job], len(c.Runs)+run, 1)
	}
	var open []*stretch // whose parts are passed on one by one
	later, ending := s.stretches, make([][]*stretch, len(s.runs))
	for run, r := range s.runs {
		m := &Manifest{Run: r}
		for _, st := range slices.Concat(open, ending[run]) {
			if p := s.tailPart(st, run); p != nil {
				m.Parts = append(m.Parts, p)
			}
		}
		heads := 0
		for ; heads < len(later) && later[heads].First == run; heads++ {
			m.Parts = append(m.Parts, later[heads].Head)
		}
		if err := c.visitManifest(ctx, readRun{to: r.To, m: m}); err != nil {
			return err
		}
		for _, st := range later[:heads] {
			if !replaced[st.Head.Domain] && c.addMiddle(s, st, &masks[s.position[run].job]) {
				ending[st.Last] = append(ending[st.Last], st)
			} else {
				open = append(open, st)
			}
		}
		later, open = later[heads:], slices.DeleteFunc(open, func(st *stretch) bool { return st.Last == run })
	}
	return nil
}

// addMiddle does what add would do for the parts between the ends of a stretch whose head is in the catalog's last run. It
// returns false, and changes nothing, unless there are such parts, and they count and continue a chain.
//
// In a catalog of the recent runs, most tenants begin amid a chain. It drops those parts, because the ends show the same.
func (c *Catalog) addMiddle(from *segment, st *stretch, jobRuns *big.Int) bool {
	s, tail := c.byDomain[st.Head.Domain], from.tail(st)
	if s == nil || len(tail) < 2 {
		return false
	}
	end := tail[len(tail)-2]
	whole := &Part{Domain: s.Domain, From: st.Head.To, To: from.runs[end].To, Awaits: st.Head.Awaits}
	if !c.attach(whole) {
		return false
	} else if !c.link(s, whole) {
		return c.listing.from != 0
	}
	s.newest, c.lastRun[s.Domain], s.PartCount = from.runs[end], from.runs[end], s.PartCount+len(tail)-1
	first, last := len(c.Runs), len(c.Runs)-1+end-st.First
	copyBits(&s.present, jobRuns, first, last)
	copyBits(&s.linked, jobRuns, first, last)
	return true
}

// copyBits sets those bits from first to last that are set in from, which must have the last one. Unlike big.Int.Or, it
// takes no time for the lower bits.
func copyBits(to, from *big.Int, first, last int) {
	const size, ones = bits.UintSize, ^big.Word(0)
	words := to.Bits()
	for len(words) <= last/size {
		words = append(words, 0)
	}
	for i := first / size; i <= last/size; i++ {
		words[i] |= from.Bits()[i] & (ones << max(first-i*size, 0)) & (ones >> max(i*size+size-1-last, 0))
	}
	to.SetBits(words)
}

// CheckIndex compares the overview with a catalog from Archive.Catalog. It returns the problems of the segments that the
// overview uses. err is a failure to reach the store.
func (c *Catalog) CheckIndex(ctx context.Context) (problems []error, err error) {
	x, err := c.archive.listSegments(ctx, 0)
	if err != nil {
		return nil, err
	}
	if x.match(c.listing); len(x.byLast) == 0 {
		return nil, nil
	}
	const remedy = "`vipkv backup index --rebuild` replaces it"
	overview := newCatalog(c.archive, c.listing, scope{})
	if err := overview.fill(ctx, func() error { return x.walk(ctx, 0, len(c.listing.runs)-1, overview) }); err != nil {
		return nil, err
	}
	for _, damage := range x.damaged {
		problems = append(problems, fmt.Errorf("%w; %s", damage, remedy))
	}
	archived, _ := SplitArchived(c.Damaged) // the index may know these runs
	if len(archived) == 0 && !slices.EqualFunc(c.Tenants, overview.Tenants, sameParts) {
		problems = append(problems, fmt.Errorf("the index of %s differs from the manifests; %s", c.archive, remedy))
	}
	return problems, nil
}

// sameParts reports whether two summaries agree in what they have from a tenant's parts.
func sameParts(a, b *Summary) bool {
	facts := func(s *Summary) []any {
		return []any{s.Domain, s.names, s.Successions, s.origin, s.ids, s.spans, s.PartCount, s.Bytes, s.Newest(), s.Cluster()}
	}
	return reflect.DeepEqual(facts(a), facts(b)) && a.present.Cmp(&b.present) == 0 && a.linked.Cmp(&b.linked) == 0
}
