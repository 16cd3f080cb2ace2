package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ErrNoBackup marks the outcome of a tenant that existed, but that all backups have omitted.
var ErrNoBackup = errors.New("the destination has no backup")

// AllOptions configure a restore of all tenants.
type AllOptions struct {
	Options
	NoRetention bool // see Target
	// IncludeDeleted also restores the tenants that later backups lack, unless another has their name. At must be 0.
	IncludeDeleted bool
	Parallel       int // the most tenants that are restored at a time; 0: DefaultParallel
	// First has the tenants that are restored before all others, in this order.
	First []string
	Load  load.Config
}

// Skipped is a tenant of an archive that a plan leaves out.
type Skipped struct{ Name, Reason string }

// Plan is a restore of all tenants of an archive, each under its name at the moment.
type Plan struct {
	Catalog *archive.Catalog // see Archive.CatalogSince
	// Names has the tenants in the order of their restores: those of AllOptions.First, those with a reserved rate, and then the
	// smallest first. One that existed at the moment is among them even if the archive lacks that moment of it.
	Names   []string
	Skipped []Skipped
	// Target is the template for all tenants. It may be changed before Run.
	Target   Target
	Progress Progress
	// OnUrgent, if set, gets the outcome of each tenant that is named or has a reserved rate, as soon as it is known. Calls are concurrent.
	OnUrgent func(Outcome)

	backup    Backup
	options   AllOptions
	existing  map[string]*vipkvpb.Tenant // the cluster's tenants, by name
	domains   map[string]string          // for the names whose newest backup is that of a skipped tenant
	absent    []Outcome
	estimates map[string]*estimate
}

// PlanAll decides which tenants to restore. It changes nothing. Errors include *AmbiguousError and *NotPlannedError.
func PlanAll(ctx context.Context, b Backup, o AllOptions) (*Plan, error) {
	tenants, err := b.Admin.ListTenants(ctx)
	if err != nil {
		return nil, err
	}
	p := &Plan{Target: Target{NoRetention: o.NoRetention}, backup: b, options: o, existing: map[string]*vipkvpb.Tenant{},
		domains: map[string]string{}, estimates: map[string]*estimate{}}
	since := o.At
	for _, t := range tenants {
		p.existing[t.Name] = t
		if attempt := proto.Timestamp(t.Origin.GetAt()); o.Resume && o.At == 0 && t.Origin.GetKind() == KindRestore {
			since = min(cmp.Or(since, attempt), attempt)
		}
	}
	if p.Catalog, err = b.Archive.CatalogSince(ctx, since, o.IncludeDeleted || o.Cluster != ""); err != nil {
		return nil, err
	}
	if _, err := p.Catalog.LastRunOf(o.Cluster); o.Cluster != "" && err != nil {
		return nil, err
	}
	p.backup.Archive = p.Catalog.Archive()
	if err := p.choose(ctx); err != nil {
		return nil, err
	}
	p.Target.Pool = load.NewPool(ctx, b.Admin, o.Load)
	return p, p.order(ctx)
}

func (p *Plan) choose(ctx context.Context) error {
	at, chosen, left := p.options.At, map[string]*archive.Summary{}, map[*archive.Summary]string{}
	for _, s := range p.Catalog.Tenants {
		name := s.Name
		if at != 0 {
			name = s.NameAt(at)
		}
		if left[s] = p.reasonToSkip(ctx, s); left[s] == "" && (chosen[name] == nil || chosen[name].Newest() < s.Newest()) {
			chosen[name] = s
		}
	}
	for _, s := range p.Catalog.Tenants {
		switch other := chosen[s.Name]; {
		case left[s] == "":
		case other == nil && (at != 0 || !p.moved(s)): // otherwise its successor is listed
			p.Skipped = append(p.Skipped, Skipped{s.Name, left[s]})
		case other == nil && !s.Forgotten && len(p.Catalog.Successors(s, s.Newest())) == 0: // no successor is left to be listed
			p.Skipped = append(p.Skipped, Skipped{s.Name, left[s] + ", and that copy is forgotten"})
		case other != nil && at == 0 && other.Cluster() != s.Cluster() && other.Newest() < s.Newest():
			p.domains[s.Name] = archive.DomainText(other.Domain)
		}
	}
	hidden, err := p.Catalog.HiddenAt(ctx, p.options.Cluster, at, p.options.IncludeDeleted)
	if err != nil {
		return err
	}
	for _, t := range p.Catalog.AbsentAt(at) {
		hidden = slices.DeleteFunc(hidden, func(h archive.Hidden) bool { return h.Domain == t.Domain })
		switch other := chosen[t.Name]; {
		case other != nil && other.Newest() > t.Run.To, p.excludes(t.Run.Cluster):
		case t.Forgotten:
			p.Skipped = append(p.Skipped, Skipped{t.Name, forgotten})
		case p.existing[t.Name].GetDomainId() != t.Domain: // otherwise it is in this cluster
			p.absent = append(p.absent, Outcome{Name: t.Name,
				Err: fmt.Errorf("%w of tenant %s: the backups up to %s have omitted it", ErrNoBackup, t.Name, archive.Clock(t.Run.To))})
		}
	}
	for _, t := range hidden {
		p.absent = append(p.absent, Outcome{Name: archive.DomainText(t.Domain), Err: t.Err})
	}
	p.Names = slices.SortedFunc(maps.Keys(chosen), func(a, b string) int {
		return cmp.Or(cmp.Compare(chosen[a].ID(), chosen[b].ID()), cmp.Compare(a, b))
	})
	// One tenant with a rival puts all in doubt: a drill's cluster may also have tenants that the original has deleted since.
	for _, name := range p.Names {
		if err := ambiguity(chosen[name], p.Catalog.Rivals(chosen[name], at)); err != nil && p.options.Cluster == "" && p.existing[name] == nil {
			return err
		}
	}
	return nil
}

func (p *Plan) excludes(cluster string) bool {
	return p.options.Cluster != "" && cluster != p.options.Cluster
}

// moved reports whether a successor in another cluster stands for the tenant.
func (p *Plan) moved(s *archive.Summary) bool { return p.options.Cluster == "" && len(s.MovedTo) > 0 }

const forgotten = "its keys were deleted by `vipkv backup forget`"

// reasonToSkip says why a tenant is left out, or returns "".
func (p *Plan) reasonToSkip(ctx context.Context, s *archive.Summary) string {
	const deleted = "it was shredded or deleted after its last backup"
	at, windows, moved := p.options.At, s.Windows(), p.moved(s)
	switch {
	case p.excludes(s.Cluster()):
		return "its last backup is by the cluster " + s.Cluster()
	case s.Forgotten:
		return forgotten
	case moved && (at == 0 || max(s.Newest(), s.MovedAt()) < at):
		return "it was restored in another cluster"
	case at == 0 && s.Deleted && !p.options.IncludeDeleted:
		return deleted + "; --include-deleted restores it"
	case at == 0:
	case s.Deleted && !moved && s.Newest() < at:
		return deleted
	case len(windows) > 0 && windows[0].First > at && createdAfter(ctx, p.backup, p.Catalog, s, at):
		return "it was created after the moment"
	}
	return ""
}

// createdAfter reports whether a tenant's first backup shows that it was created, or its restore ended, after a moment.
func createdAfter(ctx context.Context, b Backup, catalog *archive.Catalog, s *archive.Summary, at proto.Timestamp) bool {
	t, err := catalog.Load(ctx, s)
	if err != nil || len(t.Chains) == 0 {
		return false
	}
	d, err := describePart(ctx, b, t, t.Chains[0][0])
	return err == nil && (d.Record.GetCreatedMs() > at.Physical() || d.Record.GetOrigin() != nil && d.Record.HistoryFrom > uint64(at))
}

// describePart opens the description in one part of a tenant.
func describePart(ctx context.Context, b Backup, t *archive.Tenant, part *archive.Part) (*internalpb.TenantDescription, error) {
	source := &Source{}
	defer source.Close()
	r, err := openReader(ctx, b, t, source)
	if err != nil {
		return nil, err
	}
	return r.describe(ctx, part)
}
