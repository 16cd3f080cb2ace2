package archive

import (
	"cmp"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

// naming says that a tenant has a name from a moment on.
type naming struct {
	From proto.Timestamp `json:"from,string"`
	Name string          `json:"name"`
}

// noteName records the name and the replacements that a part shows. A manifest has the name at the time of its run, so
// the moment of a change is known only after resolveNames.
func (s *Summary) noteName(p *Part) {
	if n := len(s.names); n == 0 || s.names[n-1].Name != p.Name {
		s.names = append(s.names, naming{p.To, p.Name})
	}
	for _, r := range p.Successions {
		s.addSuccession(r)
	}
	// Before its gate, a replacement shows only in the successor: its history begins anew, under another's name.
	if p.Since != 0 && (s.newest == nil || s.newest.To < p.Since) &&
		!slices.ContainsFunc(p.Successions, func(r Succession) bool { return r.Successor == p.Domain }) {
		s.addSuccession(Succession{Successor: s.Domain, At: p.Since, Name: p.nameSince(), OtherName: s.Name})
	}
	s.Name = p.Name
}

// nameSince returns the name with which the tenant's history began. It may have lost that name before the run.
func (p *Part) nameSince() string {
	for _, r := range p.Successions { // the oldest first
		if r.Predecessor == p.Domain && r.At > p.Since {
			return r.Name
		}
	}
	return p.Name
}

// FormerName returns the name that the tenant had in its recovery window before the present one, and when it lost that
// name. The name is empty if there is none.
func (s *Summary) FormerName() (name string, until proto.Timestamp) {
	for i := len(s.names) - 1; i > 0 && len(s.spans) > 0 && s.names[i].From > s.spans[0].First; i-- {
		if s.names[i-1].Name != s.Name {
			return s.names[i-1].Name, s.names[i].From
		}
	}
	return "", 0
}

func (s *Summary) addSuccession(r Succession) {
	same := func(o Succession) bool { return o.At == r.At && o.Successor == r.Successor }
	if !slices.ContainsFunc(s.Successions, same) {
		s.Successions = append(s.Successions, r)
	}
}

// resolveNames gives each replacement to the two tenants that took part in it, and dates their changes of name. One of
// the two may be in no later run, so that only the other's parts tell of its new name.
func (c *Catalog) resolveNames() {
	var all []Succession
	for _, s := range c.Tenants {
		all, s.Successions = append(all, s.Successions...), nil
	}
	slices.SortStableFunc(all, func(a, b Succession) int {
		return cmp.Or(cmp.Compare(a.At, b.At), cmp.Compare(b.Predecessor, a.Predecessor))
	})
	all = slices.CompactFunc(all, func(a, b Succession) bool { return a.At == b.At && a.Successor == b.Successor })
	c.indexNames()
	for _, r := range all {
		if r.Predecessor == 0 && !c.inferPredecessor(&r) {
			continue
		}
		c.successions = append(c.successions, r)
		if s := c.byDomain[r.Predecessor]; s != nil {
			s.rename(r, r.OtherName)
		}
		if s := c.byDomain[r.Successor]; s != nil {
			s.rename(r, r.Name)
		}
	}
	c.indexNames()
}

func (c *Catalog) indexNames() {
	c.byName = map[string][]*Summary{}
	for _, s := range c.Tenants {
		s.Name = s.names[len(s.names)-1].Name
		for _, n := range s.names {
			if !slices.Contains(c.byName[n.Name], s) {
				c.byName[n.Name] = append(c.byName[n.Name], s)
			}
		}
	}
}

// inferPredecessor completes a replacement that no manifest records. The predecessor is the tenant of the same cluster
// that had the name in the last run before. A tenant that was restored under the name of a deleted one also counts as its
// successor, if no run lies between the two; that only makes a restore read more runs.
func (c *Catalog) inferPredecessor(r *Succession) bool {
	successor := c.byDomain[r.Successor]
	if successor == nil || r.OtherName == r.Name {
		return false
	}
	before, _ := c.indexOf(r.At)
	var found *Summary
	for _, s := range c.byName[r.Name] {
		if s == successor || s.newest.Cluster != successor.newest.Cluster || s.names[0].From > r.At || s.NameAt(r.At) != r.Name {
			continue
		}
		if next := c.indexAfter(s.Newest()); next >= before || !c.wouldBeIn(s, c.Runs[next:before]...) {
			found = s
		}
	}
	if found == nil {
		return false
	}
	r.Predecessor = found.Domain
	if i := slices.IndexFunc(found.names, func(n naming) bool { return n.From >= r.At }); i >= 0 {
		r.OtherName = cmp.Or(r.OtherName, found.names[i].Name)
	}
	return true
}

// rename records that the tenant got a name in a replacement. The name is empty if it is unknown.
func (s *Summary) rename(r Succession, to string) {
	s.Successions = append(s.Successions, r)
	i, _ := slices.BinarySearchFunc(s.names, r.At, func(n naming, at proto.Timestamp) int { return cmp.Compare(n.From, at) })
	switch {
	case i == 0 || to == "": // i is 0 if its first run came later
	case i < len(s.names) && s.names[i].Name == to:
		s.names[i].From = r.At
	default:
		s.names = slices.Insert(s.names, i, naming{r.At, to})
	}
}

// NameAt returns the name that the tenant had at a moment. Before its first run, that is the name in that run.
func (s *Summary) NameAt(at proto.Timestamp) string {
	for _, n := range slices.Backward(s.names) {
		if n.From <= at {
			return n.Name
		}
	}
	return s.names[0].Name
}

// Successors returns the tenants that have taken the place of s after a moment, directly or through others, in the order
// in which they did within a cluster. Forgotten tenants are among them, but not those that are in no run.
// A tenant that has only waiting parts is among them too, although it is not in Catalog.Tenants.
func (c *Catalog) Successors(s *Summary, at proto.Timestamp) []*Summary {
	line := c.line(s, at, c.movesOf)
	return slices.DeleteFunc(line[1:], func(o *Summary) bool { return c.unlisted[o.Domain] != nil })
}

// possibleLine returns s and all its successors, including the forgotten copies that may have been a drill's.
func (c *Catalog) possibleLine(s *Summary) []*Summary {
	return c.line(s, 0, func(o *Summary) []*Summary { return o.restoredAs })
}

// line returns s and then its successors after a moment, including the unlisted ones. moves returns those of a tenant in
// other clusters.
func (c *Catalog) line(s *Summary, at proto.Timestamp, moves func(*Summary) []*Summary) []*Summary {
	summary := func(domain uint64) *Summary {
		return cmp.Or(c.byDomain[domain], c.unlisted[domain], c.waitingSummary(domain))
	}
	line, found := map[uint64]bool{s.Domain: true}, []*Summary{s}
	add := func(domain uint64) {
		if !line[domain] && summary(domain) != nil {
			found = append(found, summary(domain))
		}
		line[domain] = true
	}
	for followed := 0; followed < len(found); { // one round for each cluster
		for _, r := range c.successions {
			if r.At > at && line[r.Predecessor] && !slices.Contains(found[:followed], summary(r.Predecessor)) {
				add(r.Successor)
			}
		}
		for end := len(found); followed < end; followed++ {
			for _, successor := range moves(found[followed]) {
				add(successor.Domain)
			}
		}
	}
	return found
}
