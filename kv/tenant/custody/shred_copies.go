package custody

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/custody/shredreport"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// listPage is how many tenants are read at a time in the search for copies.
const listPage = 1000

// family is a tenant's domain, and what other domains are to it.
type family struct {
	own       uint64
	relations map[uint64]string // source, predecessor or successor
}

// familyOf returns the family of a deleted tenant. gone are all deleted tenants.
func familyOf(t *internalpb.DeletedKeysRecord, gone []*internalpb.DeletedKeysRecord) family {
	f := family{t.Keys.GetDomainId(), map[uint64]string{}}
	add := func(relation string, domains ...uint64) {
		for _, domain := range domains {
			if f.relations[domain] == "" && domain != f.own {
				f.relations[domain] = relation
			}
		}
	}
	add("source", t.SourceDomainIds...)
	predecessors := map[uint32]bool{}
	for _, s := range tenant.Predecessors(t.Tenant, t.Successions) {
		predecessors[s.PredecessorId] = true
		add("predecessor", s.PredecessorDomain)
	}
	for _, s := range t.Successions {
		if s.PredecessorId == t.Tenant {
			add("successor", s.SuccessorDomain)
		}
	}
	for _, other := range gone {
		if predecessors[other.Tenant] {
			add("source of its predecessor", other.SourceDomainIds...)
		}
	}
	return f
}

// relation says what another tenant is to the family's own, or returns "". sources are the other tenant's.
func (f family) relation(keys *internalpb.TenantKeys, sources []uint64) string {
	switch {
	case keys == nil || keys.DomainId == f.own: // a relative that is being deleted has a DeletedKeysRecord
		return ""
	case slices.Contains(sources, f.own):
		return "copy"
	case f.relations[keys.DomainId] != "":
		return f.relations[keys.DomainId]
	}
	for _, source := range sources {
		if relation := f.relations[source]; relation != "" {
			return "copy of its " + relation
		}
	}
	return ""
}

// findCopies reports the tenants that share data with the shredded one through a clone, a restore or a replacement.
func (s *shred) findCopies(ctx context.Context) error {
	// The live tenants are read first: one that is deleted meanwhile is then among the deleted ones.
	var live []*internalpb.TenantRecord
	for after, more := proto.TenantID(0), true; more; {
		page, err := s.cfg.Registry.ListAfter(ctx, after, listPage)
		if err != nil {
			return fmt.Errorf("look for clones: %w", err)
		}
		for _, t := range page {
			if after = proto.TenantID(t.Id); t.Keys != nil {
				live = append(live, &internalpb.TenantRecord{Id: t.Id, Name: t.Name, Origin: t.Origin,
					Keys: &internalpb.TenantKeys{DomainId: t.Keys.DomainId}})
			}
		}
		more = len(page) == listPage
	}
	gone, err := s.cfg.Registry.DeletedKeys(ctx)
	if err != nil {
		return err
	}
	f := familyOf(s.deleted, gone)
	unseen := maps.Clone(f.relations)
	for _, t := range live {
		delete(unseen, t.Keys.DomainId)
		if relation := f.relation(t.Keys, t.GetOrigin().GetDomainIds()); relation != "" {
			s.report.Copies = append(s.report.Copies, shredreport.Copy{Tenant: t.Name, TenantID: t.Id, Relation: relation})
			s.remains("The values that the tenant %s (id %d) shares with it: that is a %s, with keys of its own.",
				t.Name, t.Id, relation)
		}
	}
	for _, t := range gone {
		delete(unseen, t.Keys.GetDomainId())
		if relation := f.relation(t.Keys, t.SourceDomainIds); relation != "" {
			s.report.Copies = append(s.report.Copies,
				shredreport.Copy{Tenant: t.Name, TenantID: t.Tenant, Relation: relation, Deleted: true})
			if !s.isShredded(ctx, t) {
				s.remains("The values that the deleted tenant %s (id %d) shared with it, in backups and copies of the "+
					"disks: that was a %s, and its keys are not all destroyed.", t.Name, t.Tenant, relation)
			}
		}
	}
	for _, domain := range slices.Sorted(maps.Keys(unseen)) {
		s.remains("The values that it shares with its %s with the domain id %016x, which was deleted without a shred "+
			"or is in another cluster. If that tenant used Vault, the names of its transit keys begin with vipkv-%016[2]x.", unseen[domain], domain)
	}
	if len(s.deleted.Successions) == tenant.SuccessionsMax {
		s.remains("The values of its predecessors before the last %d replacements, which are not recorded.", tenant.SuccessionsMax)
	}
	return nil
}
