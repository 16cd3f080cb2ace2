package archive

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"
)

// resolve completes the finished detached parts of the next run, and removes the parts that do not count (I5). A tenant that
// is left without a part counts as omitted.
func (c *Catalog) resolve(ctx context.Context, m *Manifest) error {
	if err := c.readMarks(ctx, m.Parts); err != nil {
		return err
	}
	var hidden []*Part
	shown := map[uint64]bool{}
	m.Parts = slices.DeleteFunc(m.Parts, func(p *Part) bool {
		if c.attach(p) {
			shown[p.Domain] = true
			return false
		}
		hidden = append(hidden, p)
		return true
	})
	for _, p := range hidden {
		if !p.Detached || !shown[p.Domain] {
			c.noteWaiting(p)
		}
		if c.awaited[m.To] = append(c.awaited[m.To], p.FullID()); !c.listing.done[p.FullID()] {
			c.begun[p.Domain] = p
		}
		if o := (Omission{Domain: p.Domain, Name: p.Name}); !shown[p.Domain] {
			if last := c.lastRun[p.Domain]; last != nil {
				o.Newest = last.To
			}
			m.Omitted = append(m.Omitted, o)
		}
	}
	return nil
}

// readMarks adds the finished ones among the parts to c.done, or their damage to c.Damaged.
func (c *Catalog) readMarks(ctx context.Context, parts []*Part) error {
	if err := c.archive.lookUpMarks(ctx, c.listing, parts); err != nil {
		return err
	}
	parts = slices.DeleteFunc(slices.Clone(parts), func(p *Part) bool { return !p.Detached || c.listing.unfinished(p) || c.done[p.FullID()] != nil })
	marks, errs := make([]*checkpoint, len(parts)), make([]error, len(parts))
	var g errgroup.Group
	g.SetLimit(requestsMax)
	for i, p := range parts {
		g.Go(func() error {
			if marks[i], errs[i] = c.archive.markOf(ctx, c.listing, p.FullID()); unusable(errs[i]) {
				return nil
			}
			return errs[i]
		})
	}
	err := g.Wait()
	for i, p := range parts {
		if c.done[p.FullID()] = marks[i]; errs[i] != nil {
			c.Damaged = append(c.Damaged, errs[i])
		}
	}
	return err
}

// attach completes a detached part from its mark. It reports whether the part counts.
func (c *Catalog) attach(p *Part) bool {
	if !p.Detached {
		return p.Awaits == 0 || c.listing.done[p.FullID()]
	}
	if p.done = c.done[p.FullID()]; p.done != nil {
		p.Rows, p.Keys = p.done.Rows, p.done.Keys
	}
	return p.done != nil
}

// Unfinished returns a part of each tenant whose full backup a job may still finish, or that has no other backup than an
// unfinished one. They are ordered by name.
func (c *Catalog) Unfinished() (parts []*Part) {
	for _, p := range c.begun {
		if c.continuable(p.FullID()) || c.byDomain[p.Domain] == nil && !c.forgotten[p.Domain] {
			parts = append(parts, p)
		}
	}
	slices.SortFunc(parts, func(a, b *Part) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Domain, b.Domain)) })
	return parts
}

// continuable reports whether a detached part is unfinished, not abandoned, and the newest full part of its tenant.
func (c *Catalog) continuable(id FullID) bool {
	p, s := c.begun[id.Domain], c.byDomain[id.Domain]
	return p != nil && p.FullID() == id && !c.listing.abandoned[id] && !c.forgotten[id.Domain] &&
		(s == nil || !slices.ContainsFunc(s.spans, func(w Window) bool { return w.First > id.To }))
}
