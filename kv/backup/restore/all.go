package restore

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/client"
)

const (
	// DefaultParallel is the default of AllOptions.Parallel.
	DefaultParallel = 32
	// loadingBytesMax bounds the estimated memory of the tenants that are loaded at a time. A larger one is loaded alone.
	loadingBytesMax = 64 << 20
	// piecesBytesMax is the usual size of the pieces of a detached part that a load holds. Those of the records dominate.
	piecesBytesMax = 16 << 20
)

// Progress counts the work of Plan.Run. It may be read meanwhile.
type Progress struct {
	TenantsDone atomic.Uint64 // of Plan.Names, including those that have failed
	FramesRead  atomic.Uint64
}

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
// others. A tenant that all backups have omitted counts as failed. admit may be nil. The error is that of ctx.
func (p *Plan) Run(ctx context.Context, admit Admit) ([]Outcome, error) {
	outcomes, memory := make([]Outcome, len(p.Names)), semaphore.NewWeighted(loadingBytesMax)
	var g errgroup.Group
	g.SetLimit(cmp.Or(p.options.Parallel, DefaultParallel))
	for i, name := range p.Names {
		if ctx.Err() != nil {
			break
		}
		g.Go(func() error {
			o := &outcomes[i]
			o.Name = name
			o.Err = p.restore(ctx, o, memory, admit)
			p.Progress.TenantsDone.Add(1)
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

func (p *Plan) restore(ctx context.Context, o *Outcome, memory *semaphore.Weighted, admit Admit) error {
	s, err := open(ctx, p.backup, p.Catalog, cmp.Or(p.domains[o.Name], o.Name), p.existing[o.Name], p.options.Options)
	if err != nil {
		return err
	}
	defer s.Close()
	weight := min(s.loadingBytes, loadingBytesMax)
	if err := memory.Acquire(ctx, weight); err != nil {
		return err
	}
	to := p.Target
	to.Name, s.progress = o.Name, &p.Progress
	o.Result, err = s.Into(ctx, p.backup.Admin, to)
	memory.Release(weight)
	if err == nil && admit != nil {
		err = admit(ctx, s, &o.Result)
	}
	o.Warnings = s.Warnings
	return err
}

// loadingBytes estimates the memory for loading a chain: some decoded frames of each part, and the requests in flight.
// These count several times, so that the requests of all tenants fit into a node's room for administrators.
func loadingBytes(chain archive.Chain) int64 {
	const inflation, rowBytes, partBytesMax, inFlightMax, inFlightWeight = 8, 256, 4 << 20, 2 << 20, 12
	var frames, pieces int64
	if chain[0].Detached {
		pieces = min(chain[0].Bytes(), piecesBytesMax)
	}
	for _, p := range chain {
		if p.Rows > 0 {
			frames += min(inflation*p.Bytes()+rowBytes*int64(min(p.Rows, partBytesMax)), partBytesMax)
		}
	}
	return pieces + frames + inFlightWeight*min(frames, inFlightMax)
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
