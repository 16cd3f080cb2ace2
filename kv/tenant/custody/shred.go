package custody

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/custody/shredreport"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// listPage is how many tenants are read at a time in the search for copies.
const listPage = 1000

// shred is one attempt to shred a deleted tenant. Its methods add their findings to the report.
type shred struct {
	*Keeper
	deleted *internalpb.DeletedKeysRecord
	report  *shredreport.Report
}

// Shred deletes a tenant (see tenant.Registry.DeleteForShred), destroys its keys in external services and in the nodes'
// memory, and returns a signed report. A service or node that fails is named in the report. Shred can be repeated.
func (k *Keeper) Shred(ctx context.Context, name string, id proto.TenantID) ([]byte, proto.TenantID, error) {
	deleted, err := k.cfg.Registry.DeleteForShred(ctx, name, id)
	if err != nil {
		return nil, 0, err
	}
	signed, err := k.shredDeleted(ctx, deleted)
	return signed, proto.TenantID(deleted.Tenant), err
}

func (k *Keeper) shredDeleted(ctx context.Context, deleted *internalpb.DeletedKeysRecord) ([]byte, error) {
	id := proto.TenantID(deleted.Tenant)
	s := &shred{Keeper: k, deleted: deleted, report: &shredreport.Report{
		Cluster: k.cfg.Cluster, Tenant: deleted.Name, TenantID: deleted.Tenant, Domain: fmt.Sprintf("%016x", deleted.Keys.GetDomainId()),
		Created: timeOf(deleted.CreatedMs), Deleted: timeOf(deleted.DeletedMs), Complete: true,
		Copies: []shredreport.Copy{}, Remaining: []string{},
		NotCovered: []string{
			"The names of keys and streams, client ids, sizes and times are not encrypted on the nodes' disks. They stay " +
				"there until the data is erased and compacted, and in copies of the disks.",
			"Exports, restores into other clusters, and whatever clients have read.",
		}}}
	for _, dek := range deleted.Keys.GetDeks() {
		s.report.DataKeys = append(s.report.DataKeys, dek.Id)
	}
	if err := k.cfg.EraseHistory(ctx, tenant.RecordKey(id)); err != nil {
		return nil, fmt.Errorf("erase the tenant's wrapped keys: %w", err)
	}
	for _, h := range holdersOf(deleted) {
		s.destroy(ctx, h)
	}
	if err := s.dropEverywhere(ctx); err != nil {
		return nil, err
	}
	if err := s.findCopies(ctx); err != nil {
		return nil, err
	}
	signer, err := k.cfg.Signer(ctx)
	if err != nil {
		return nil, err
	}
	s.report.Reported, s.report.Final = timeOf(time.Now().UnixMilli()), len(s.report.Remaining) == 0
	k.audit("ShredKeys", id, map[string]string{"domain_id": s.report.Domain,
		"complete": fmt.Sprint(s.report.Complete), "final": fmt.Sprint(s.report.Final)})
	return shredreport.Sign(s.report, signer)
}

// timeOf rounds up to whole seconds, so that "before" stays true.
func timeOf(ms int64) time.Time { return time.Unix((ms+999)/1000, 0).UTC() }

func (s *shred) remains(format string, args ...any) {
	s.report.Remaining = append(s.report.Remaining, fmt.Sprintf(format, args...))
}

// holdersOf returns one holder for each service that has ever wrapped a key of the tenant. UntilMs is 0 if it did
// so until the deletion.
func holdersOf(deleted *internalpb.DeletedKeysRecord) (holders []*internalpb.FormerHolder) {
	add := func(h *internalpb.FormerHolder) {
		if !slices.ContainsFunc(holders, func(o *internalpb.FormerHolder) bool { return o.Service == h.Service }) {
			holders = append(holders, h)
		}
	}
	for _, kek := range deleted.Keys.GetKeks() {
		add(&internalpb.FormerHolder{Service: kek.Service, KeyName: kek.KeyName})
	}
	for _, h := range deleted.Keys.GetFormer() {
		add(h)
	}
	return holders
}

// destroy destroys a holder's key. The root keys of the keyfile serve other tenants too, and stay.
func (s *shred) destroy(ctx context.Context, h *internalpb.FormerHolder) {
	entry := shredreport.Holder{Service: h.Service, Key: h.KeyName}
	defer func() { s.report.Holders = append(s.report.Holders, entry) }()
	values := "Its values"
	if h.UntilMs != 0 {
		values += " from before " + timeOf(h.UntilMs).Format(time.RFC3339)
	}
	if h.Service == encryption.KeyfileService {
		s.remains("%s, in backups, copies of the disks, and files that the nodes have not yet "+
			"compacted, by whoever has a root key that was active while it used the keyfile. To end that, replace the root key, "+
			"and destroy every keyfile that has an older one.", values)
		return
	}
	service, err := encryption.ExternalNamed(s.cfg.Services, h.Service)
	if err == nil {
		entry.Address = service.Address()
		err = s.destroyExternal(ctx, service, h.KeyName)
	}
	if entry.Destroyed = err == nil; entry.Destroyed {
		s.report.NotCovered = append(s.report.NotCovered,
			fmt.Sprintf("Snapshots and replicas of the key service %s that still have the key %s.", h.Service, h.KeyName))
	} else {
		s.report.Complete = false
		s.remains("%s, in backups and copies of the disks, by whoever may use the key %s of the "+
			"key service %s. It was not destroyed: %v", values, h.KeyName, h.Service, err)
	}
	if slices.Contains(s.deleted.ExportableIn, h.Service) {
		s.remains("%s, in backups and copies of the disks, by whoever has exported the key %s: "+
			"the key service %s allowed that.", values, h.KeyName, h.Service)
	}
}

func (s *shred) destroyExternal(ctx context.Context, service encryption.External, key string) error {
	exportable, err := service.Exportable(ctx, key)
	if err == nil && exportable {
		err = s.cfg.Registry.NoteExportable(ctx, s.deleted, service.Name())
	}
	if err != nil {
		return err
	}
	return service.DestroyKey(ctx, key)
}

func (s *shred) dropEverywhere(ctx context.Context) error {
	answers, err := askAll(ctx, s.Keeper, &internalpb.HeldKeys{Tenant: s.deleted.Tenant}, s.Drop, internalpb.KeyholderClient.Drop)
	for _, a := range answers {
		s.report.Nodes = append(s.report.Nodes, shredreport.Node{ID: a.node, Dropped: a.err == nil})
		if a.err != nil {
			s.report.Complete = false
			s.remains("All values, with the memory of node %d: it did not answer. Unless its process has ended, "+
				"it may still have the tenant's keys.", a.node)
		}
	}
	return err
}

// findCopies reports the tenants that share data with the shredded one through a clone or a restore.
func (s *shred) findCopies(ctx context.Context) error {
	unseen := slices.Clone(s.deleted.SourceDomainIds)
	see := func(keys *internalpb.TenantKeys) {
		unseen = slices.DeleteFunc(unseen, func(domain uint64) bool { return domain == keys.GetDomainId() })
	}
	for after := proto.TenantID(0); ; {
		page, err := s.cfg.Registry.ListAfter(ctx, after, listPage)
		if err != nil {
			return fmt.Errorf("look for clones: %w", err)
		}
		for _, t := range page {
			after = proto.TenantID(t.Id)
			see(t.Keys)
			if relation := s.relation(t.Keys, t.GetOrigin().GetDomainIds()); relation != "" {
				s.report.Copies = append(s.report.Copies, shredreport.Copy{Tenant: t.Name, TenantID: t.Id, Relation: relation})
				s.remains("The values that the tenant %s (id %d) shares with it: that is a %s, with keys of its own.",
					t.Name, t.Id, relation)
			}
		}
		if len(page) < listPage {
			break
		}
	}
	gone, err := s.cfg.Registry.DeletedKeys(ctx)
	for _, t := range gone {
		see(t.Keys)
		if relation := s.relation(t.Keys, t.SourceDomainIds); relation != "" && t.Tenant != s.deleted.Tenant {
			s.report.Copies = append(s.report.Copies,
				shredreport.Copy{Tenant: t.Name, TenantID: t.Tenant, Relation: relation, Deleted: true})
			if !s.isShredded(ctx, t) {
				s.remains("The values that the deleted tenant %s (id %d) shared with it, in backups and copies of the "+
					"disks: that was a %s, and its keys are not all destroyed.", t.Name, t.Tenant, relation)
			}
		}
	}
	for _, domain := range unseen {
		s.remains("The values that it took from its source with the domain id %016x, which was deleted without a shred "+
			"or is in another cluster.", domain)
	}
	return err
}

// relation says what another tenant is to the shredded one, or returns "". sources are the other tenant's.
func (s *shred) relation(keys *internalpb.TenantKeys, sources []uint64) string {
	isOurSource := func(domain uint64) bool { return slices.Contains(s.deleted.SourceDomainIds, domain) }
	switch {
	case keys == nil: // being deleted; a copy then has a DeletedKeysRecord
		return ""
	case slices.Contains(sources, s.deleted.Keys.GetDomainId()):
		return "copy"
	case isOurSource(keys.DomainId):
		return "source"
	case slices.ContainsFunc(sources, isOurSource):
		return "copy of its source"
	}
	return ""
}

// isShredded reports whether external services held all keys of a deleted tenant, and no longer have them.
func (s *shred) isShredded(ctx context.Context, t *internalpb.DeletedKeysRecord) bool {
	for _, h := range holdersOf(t) {
		service, err := encryption.ExternalNamed(s.cfg.Services, h.Service)
		if err != nil {
			return false
		}
		if state, _, _ := service.Status(ctx, h.KeyName); state != encryption.KeyMissing {
			return false
		}
	}
	return len(t.ExportableIn) == 0
}
