package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/proto"
)

// NotFoundError means that the archive does not have a tenant, or not at the wanted moment.
type NotFoundError struct{ Text string }

func (e *NotFoundError) Error() string { return e.Text }

func (c *Catalog) notFound(format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	if len(c.Damaged) > 0 {
		text += "; " + c.Damaged[0].Error()
	}
	return &NotFoundError{text}
}

// CheckNotEmpty returns a *NotFoundError if the archive has no run, as under a mistyped path.
func (c *Catalog) CheckNotEmpty() error {
	if len(c.listing.runs) == 0 {
		return c.notFound("there is no backup in %s", c.archive)
	}
	return nil
}

// answersTo reports whether name is the tenant's newest name, or the id of its domain.
func (s *Summary) answersTo(name string) bool { return s.Name == name || DomainText(s.Domain) == name }

// Named returns the tenants that have or had a name, or whose domain has this id in hexadecimal digits.
func (c *Catalog) Named(name string) ([]*Summary, error) {
	if domain, ok := parseHex(name); ok && c.byDomain[domain] != nil {
		return []*Summary{c.byDomain[domain]}, nil
	}
	if found := c.byName[name]; len(found) > 0 {
		return slices.Clone(found), nil
	}
	if slices.ContainsFunc(c.Unfinished(), func(p *Part) bool { return p.Name == name }) {
		return nil, c.notFound("the first backup of tenant %q in %s is not finished; `vipkv backup status` shows its progress", name, c.archive)
	}
	return nil, cmp.Or(c.CheckNotEmpty(), c.notFound("%s has no tenant %q; `vipkv backup list` shows its tenants", c.archive, name))
}

// Find returns the chain that can restore a tenant to a moment, or to its newest moment if at is 0. name is the tenant's
// name at that moment, or else its newest name, or the id of its domain. If there is no such chain, the error is a
// *NotFoundError.
func (c *Catalog) Find(ctx context.Context, name string, at proto.Timestamp) (*Tenant, Chain, error) {
	return c.FindIn(ctx, "", name, at)
}

// FindIn is Find among the tenants whose newest backup is by a cluster, or among all if cluster is empty.
func (c *Catalog) FindIn(ctx context.Context, cluster, name string, at proto.Timestamp) (*Tenant, Chain, error) {
	candidates, err := c.Named(name)
	if err != nil {
		return nil, nil, err
	}
	candidates = slices.DeleteFunc(candidates, func(s *Summary) bool { return cluster != "" && s.Cluster() != cluster })
	if len(candidates) == 0 {
		return nil, nil, c.notFound("%s has no tenant %q of the cluster %q; `vipkv backup list --json` shows each tenant's cluster",
			c.archive, name, cluster)
	}
	var best Chain
	var owner *Tenant
	var bestRank []uint64
	var reasons []string
	for _, s := range candidates {
		if s.Forgotten {
			reasons = append(reasons, "its keys were deleted by `vipkv backup forget`")
			continue
		}
		t, err := c.Load(ctx, s)
		if err != nil {
			return nil, nil, err
		}
		for _, chain := range t.Chains {
			if rank := rank(t, chain, name, at); slices.Compare(rank, bestRank) > 0 {
				best, owner, bestRank = chain, t, rank
			}
		}
		reasons = append(reasons, t.coverage(name)...)
	}
	unfinished := c.waitingNamed(cluster, name)
	if best != nil && (at != 0 || !c.hidesNewer(owner, best, name, append(candidates, unfinished...))) {
		return owner, best, nil
	}
	for _, s := range unfinished {
		reasons = append(reasons, fmt.Sprintf("the name has passed to the domain %s, whose first full backup is not finished; "+
			"let `vipkv backup run` finish it, or choose an earlier time with --at", DomainText(s.Domain)))
		if best != nil && owner.Cluster() != s.Cluster() {
			reasons = append(reasons, "if that domain is of a drill, or its cluster is lost too, give --cluster "+owner.Cluster())
		}
	}
	moment := "its newest backup"
	if at != 0 {
		moment = Clock(at)
	}
	return nil, nil, c.notFound("tenant %q cannot be restored to %s: %s", name, moment, strings.Join(reasons, "; "))
}

// coverage says, for an error about a name, which moments of the tenant can be restored.
func (t *Tenant) coverage(name string) (texts []string) {
	for _, w := range t.Windows() {
		text := "the backup covers " + w.String()
		if !t.answersTo(name) {
			text += fmt.Sprintf(" of the tenant that has lost this name and is now %q", t.Name)
		}
		texts = append(texts, text)
	}
	if len(t.Orphans) > 0 {
		texts = append(texts, "the object "+folder{to: t.Orphans[0].From}.manifest()+" is missing or damaged")
	}
	return texts
}

// hidesNewer reports whether the chain's end may not be the newest moment of a name: a later run cannot be used, or the
// name has passed to another tenant. A predecessor thus never stands in for a successor that is forgotten, broken
// or still in its first full backup.
func (c *Catalog) hidesNewer(t *Tenant, chain Chain, name string, candidates []*Summary) bool {
	damaged := func(err error) bool {
		run, ok := errors.AsType[*DamagedRunError](err)
		return ok && run.To > chain.Last()
	}
	passedOn := func(s *Summary) bool { return s.Name == name && s.Newest() > t.Newest() }
	return slices.ContainsFunc(t.Orphans, func(p *Part) bool { return p.To > chain.Last() }) ||
		slices.ContainsFunc(c.Damaged, damaged) || slices.ContainsFunc(candidates, passedOn)
}

// rank orders the chains for Find; higher is better. It is nil if the chain lacks the moment, or if the name does not
// mean the chain's tenant.
func rank(t *Tenant, chain Chain, name string, at proto.Timestamp) []uint64 {
	moment := cmp.Or(at, chain.Last())
	if moment < chain.First() || moment > chain.Last() {
		return nil
	}
	named := uint64(0)
	if t.NameAt(moment) == name {
		named = 1
	}
	if !t.answersTo(name) && (named == 0 || at == 0) {
		return nil
	}
	return []uint64{uint64(moment), named, chain.authority(moment), uint64(chain.First())}
}
