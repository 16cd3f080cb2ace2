package archive

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
)

// UnsafeNameError means that a name may not stand for the tenant that the user has in mind.
type UnsafeNameError struct{ Text string }

func (e *UnsafeNameError) Error() string { return e.Text }

// ToForget returns the tenant that a user means with a name or the id of a domain. A name counts only if it is the
// newest name of exactly one tenant, and a later run of all tenants lacks that one. Until then, the tenant may have
// replaced another and be serving under that one's name. The name of a tenant that has moved means its successor.
// Errors are *UnsafeNameError or *NotFoundError.
func (c *Catalog) ToForget(name string) (*Summary, error) {
	candidates, err := c.Named(name)
	for _, p := range c.begun { // a tenant whose first backup is unfinished has keys here too
		if c.byDomain[p.Domain] == nil && (name == DomainText(p.Domain) || name == p.Name && !c.forgotten[p.Domain]) {
			candidates, err = append(candidates, &Summary{Domain: p.Domain, Name: p.Name, newest: p.Run, names: []naming{{p.To, p.Name}}}), nil
		}
	}
	if err != nil {
		return nil, err
	}
	found := slices.DeleteFunc(slices.Clone(candidates), func(s *Summary) bool { return !s.answersTo(name) })
	if staying := slices.DeleteFunc(slices.Clone(found), func(s *Summary) bool { return len(s.MovedTo) > 0 }); len(staying) > 0 {
		found = staying
	}
	refuse := func(reason string, tenants []*Summary) error {
		var texts []string
		for _, s := range tenants {
			texts = append(texts, fmt.Sprintf("%s (%q, last backed up at %s)", DomainText(s.Domain), s.Name, Clock(s.Newest())))
		}
		return &UnsafeNameError{fmt.Sprintf("%q %s: %s", name, reason, strings.Join(texts, ", "))}
	}
	switch {
	case len(found) == 0:
		return nil, refuse("is only a former name of the domain", candidates)
	case len(found) > 1:
		return nil, refuse("does not name exactly one tenant, but the domains", found)
	}
	s := found[0]
	if name != DomainText(s.Domain) && !s.Forgotten && !s.Forgetting && (!c.showsDeleted(s) || len(c.Damaged) > 0) {
		return nil, refuse("may still be serving, also under another name, because no later backup of all tenants shows that it is gone; its domain is", found)
	}
	return s, nil
}

// OfCluster returns the tenants whose newest backup is by a cluster, except the forgotten ones. Those in retired are gone,
// and the others may still be needed. If no run is by that cluster, the error is a *NotFoundError.
func (c *Catalog) OfCluster(id string) (retired, others []*Summary, err error) {
	if len(c.Damaged) > 0 {
		return nil, nil, c.Damaged[0]
	}
	if _, err := c.LastRunOf(id); err != nil {
		return nil, nil, err
	}
	for _, s := range c.Tenants {
		switch {
		case s.Cluster() != id || s.Forgotten:
		case c.hasIntactSuccessor(s) || c.showsDeleted(s):
			retired = append(retired, s)
		default:
			others = append(others, s)
		}
	}
	return retired, others, nil
}

// hasIntactSuccessor reports whether a tenant has moved to a copy that is not discarded, and none of its copies is broken.
func (c *Catalog) hasIntactSuccessor(s *Summary) bool {
	return slices.ContainsFunc(s.MovedTo, func(o *Summary) bool { return !c.discarded(o) }) &&
		!slices.ContainsFunc(s.MovedTo, func(o *Summary) bool { return o.Broken })
}

// showsDeleted reports whether a later run of all tenants lacks the tenant. To a job with a list of names, a tenant that
// has taken another name looks gone.
func (c *Catalog) showsDeleted(s *Summary) bool {
	return slices.ContainsFunc(c.Runs, func(r *Run) bool { return r.To > s.Newest() && len(r.Only) == 0 && c.wouldBeIn(s, r) })
}

// Forget deletes a tenant's wrapped keys with all their versions and temporary files, so that its frames cannot be opened
// any more. It leaves a mark, so that no run stores the keys again, and Prune drops the tenant's parts.
func (a *Archive) Forget(ctx context.Context, domain uint64) error {
	marked, err := a.store.Has(ctx, forgottenName(domain))
	if err == nil && !marked {
		err = a.store.Put(ctx, forgottenName(domain), withHeader(nil))
	}
	if err != nil {
		return err
	}
	prefix, newest := KeysRef{}.name(domain), ""
	for o, err := range a.store.List(ctx, prefix, nil) {
		if err != nil {
			return err
		}
		newest = max(newest, o.Name)
	}
	// The newest object is locked the longest. If it cannot be deleted, all chains keep their keys.
	if err = a.store.Delete(ctx, cmp.Or(newest, prefix)); err == nil {
		err = a.store.Purge(ctx, prefix)
	}
	if err != nil {
		return fmt.Errorf("keys are still stored, so the backups can still be opened; repeat the command later: %w", err)
	}
	return nil
}
