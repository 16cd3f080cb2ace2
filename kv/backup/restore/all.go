package restore

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/client"
)

// DefaultParallel is the default of AllOptions.Parallel.
const DefaultParallel = 32

// Outcome is what has become of one tenant of a plan.
type Outcome struct {
	Name string
	Result
	Warnings []string
	Err      error
}

// Admit gives a complete tenant its credentials, and updates the result's Tenant. It is also called for the tenants of an
// earlier attempt, and calls are concurrent.
type Admit func(context.Context, *Source, *Result) error

// Run restores the tenants side by side, and returns their outcomes, ordered by name. One that fails does not stop the
// others. A tenant that all backups have omitted, or that only archived runs have, counts as failed. admit may be nil.
// The error is that of ctx.
func (p *Plan) Run(ctx context.Context, admit Admit) ([]Outcome, error) {
	outcomes := make([]Outcome, len(p.Names))
	var g errgroup.Group
	g.SetLimit(cmp.Or(p.options.Parallel, DefaultParallel))
	for i, name := range p.Names {
		e := p.estimates[name]
		release, err := p.Target.Pool.ReserveReader(ctx, e.readingBytes)
		if err != nil || ctx.Err() != nil {
			release()
			break
		}
		g.Go(func() error {
			defer release()
			o := &outcomes[i]
			o.Name = name
			o.Err = p.restore(ctx, o, i, admit)
			p.Progress.end(e)
			if p.OnUrgent != nil && ctx.Err() == nil && (e.reserved || e.place < len(p.options.First)) {
				p.OnUrgent(*o)
			}
			return nil
		})
	}
	if err := cmp.Or(g.Wait(), ctx.Err()); err != nil {
		return nil, err
	}
	outcomes = append(outcomes, p.absent...)
	slices.SortStableFunc(outcomes, func(a, b Outcome) int { return cmp.Compare(a.Name, b.Name) })
	return outcomes, nil
}

func (p *Plan) restore(ctx context.Context, o *Outcome, rank int, admit Admit) error {
	s, err := open(ctx, p.backup, p.Catalog, cmp.Or(p.domains[o.Name], o.Name), p.existing[o.Name], p.options.Options)
	if err != nil {
		return err
	}
	defer s.Close()
	p.Progress.begin(p.estimates[o.Name], s)
	to := p.Target
	to.Name, to.rank = o.Name, rank
	o.Result, err = s.Into(ctx, p.backup.Admin, to)
	if err == nil && admit != nil {
		err = admit(ctx, s, &o.Result)
	}
	o.Warnings = s.Warnings
	return err
}

// Keeper stores one credential for each tenant. Calls are concurrent.
type Keeper interface {
	Has(tenant string) bool
	// Keep returns when the credential is stored durably.
	Keep(tenant, credential string) error
}

// IssueCredentials returns an Admit that gives each tenant a new credential, unless the keeper has one from an earlier
// attempt. A tenant that was suspended is suspended first, so that it never serves.
func IssueCredentials(admin *client.Admin, keeper Keeper) Admit {
	return func(ctx context.Context, s *Source, r *Result) (err error) {
		name := r.Tenant.Name
		switch interrupted := Interrupted(r.Tenant); {
		case !interrupted && keeper.Has(name):
			return nil
		case !interrupted:
			s.warnf("tenant %s is left from an earlier restore of the same backup, and keeps the changes that were made to it since", name)
		case s.Suspended():
			if r.Tenant, err = admin.SuspendTenant(ctx, name); err != nil {
				return err
			}
		}
		return issue(ctx, admin, keeper, r)
	}
}

// issue gives a restored tenant a new credential with all rights.
func issue(ctx context.Context, admin *client.Admin, keeper Keeper, r *Result) error {
	made, err := admin.CreateCredential(ctx, client.Owner{Tenant: r.Tenant.Name}, "")
	if err != nil {
		return err
	}
	r.Tenant.Credentials++
	return keeper.Keep(r.Tenant.Name, made.Credential)
}
