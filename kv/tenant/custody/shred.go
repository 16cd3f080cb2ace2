package custody

import (
	"context"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/custody/shredreport"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// shred is one attempt to shred a deleted tenant. Its methods add their findings to the report.
type shred struct {
	*Keeper
	deleted       *internalpb.DeletedKeysRecord
	destroyKeysOf []string // see vipkvpb.ShredTenantRequest
	report        *shredreport.Report
}

// Shred deletes a tenant (see tenant.Registry.DeleteForShred), destroys its keys in external services and in the nodes'
// memory, and returns a signed report. A service or node that fails is named in the report. Shred can be repeated.
func (k *Keeper) Shred(ctx context.Context, req *vipkvpb.ShredTenantRequest) ([]byte, proto.TenantID, error) {
	deleted, err := k.cfg.Registry.DeleteForShred(ctx, req.Tenant, proto.TenantID(req.TenantId))
	if err != nil {
		return nil, 0, err
	}
	signed, err := k.shredDeleted(ctx, deleted, req.DestroyKeysOf)
	return signed, proto.TenantID(deleted.Tenant), err
}

func (k *Keeper) shredDeleted(ctx context.Context, deleted *internalpb.DeletedKeysRecord, destroyKeysOf []string) ([]byte, error) {
	id := proto.TenantID(deleted.Tenant)
	s := &shred{Keeper: k, deleted: deleted, destroyKeysOf: destroyKeysOf, report: &shredreport.Report{
		Cluster: k.cfg.Cluster, Tenant: deleted.Name, TenantID: deleted.Tenant, Domain: fmt.Sprintf("%016x", deleted.Keys.GetDomainId()),
		Complete: true, Copies: []shredreport.Copy{}, Remaining: []string{},
		NotCovered: []string{
			"The names of keys and streams, client ids, sizes and times are not encrypted on the nodes' disks. They stay " +
				"there until the data is erased and compacted, and in copies of the disks.",
			"Exports, restores into other clusters, and whatever clients have read.",
		}}}
	if deleted.WasPaired {
		s.report.NotCovered = append(s.report.NotCovered, "What a formerly paired cluster has: its backups and its clones. If it is "+
			"still the peer, it deletes its copy and shreds the clones of `vipkv standby rejoin` when the clusters meet; its audit log shows that.")
	}
	for _, dek := range deleted.Keys.GetDeks() {
		s.report.DataKeys = append(s.report.DataKeys, dek.Id)
	}
	if err := k.cfg.EraseHistory(ctx, tenant.RecordKey(id)); err != nil {
		return nil, fmt.Errorf("erase the tenant's wrapped keys: %w", err)
	}
	for _, h := range tenant.Holders(deleted.Keys) {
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
	s.setDates(time.Now().UnixMilli())
	s.report.Final = len(s.report.Remaining) == 0
	k.audit("ShredKeys", id, map[string]string{"domain_id": s.report.Domain,
		"complete": fmt.Sprint(s.report.Complete), "final": fmt.Sprint(s.report.Final)})
	return shredreport.Sign(s.report, signer)
}

// setDates dates the report by the calendar. A tenant's creation has the cluster's time, which may have had a lead, and a node's
// clock may have been ahead at the deletion. So neither date may follow one that is known to be later, such as that of a data key.
func (s *shred) setDates(nowMs int64) {
	deletedMs := min(s.deleted.DeletedMs, nowMs)
	createdMs := min(s.deleted.CreatedMs, deletedMs)
	for _, dek := range s.deleted.Keys.GetDeks() {
		createdMs = min(createdMs, dek.CreatedMs)
	}
	s.report.Created, s.report.Deleted, s.report.Reported = timeOf(createdMs), timeOf(deletedMs), timeOf(nowMs)
}

// timeOf rounds up to whole seconds, so that "before" stays true.
func timeOf(ms int64) time.Time { return time.Unix((ms+999)/1000, 0).UTC() }

func (s *shred) remains(format string, args ...any) {
	s.report.Remaining = append(s.report.Remaining, fmt.Sprintf(format, args...))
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
