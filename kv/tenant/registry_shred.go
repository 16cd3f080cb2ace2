package tenant

import (
	"context"
	"errors"
	"fmt"
	"slices"

	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const deletedKeysPrefix = "tenant/deletedkeys/"

func deletedKeysKey(name string, id uint32) string {
	return fmt.Sprintf("%s%s/%010d", deletedKeysPrefix, name, id)
}

// deletedKeysMutations returns the write of a DeletedKeysRecord for a tenant whose deletion begins. Without a shred,
// a tenant leaves one only if a later shred needs it: to destroy its external key, or to name it as a copy or
// a predecessor. A formerly paired tenant leaves one for the peer, which may still have a copy.
func (r *Registry) deletedKeysMutations(record *internalpb.TenantRecord, shred bool) ([]Mutation, error) {
	var generation uint64
	if r.cfg.ClusterVersion.Open(version.Readiness) {
		generation = record.Generation
	}
	needed := shred || generation != 0 || encryption.EverExternal(record.Keys) || len(record.GetOrigin().GetDomainIds()) > 0 ||
		len(record.Successions) > 0
	if record.Phase != deleting || !needed || !r.cfg.ClusterVersion.Open(version.Custody) {
		return nil, nil
	}
	names := pb.CloneOf(record.Keys)
	for _, kek := range names.GetKeks() {
		kek.Wrapped = nil
	}
	for _, dek := range names.GetDeks() {
		dek.Wrapped, dek.Check = nil, nil
	}
	m, err := putRecord(deletedKeysKey(record.Name, record.Id), &internalpb.DeletedKeysRecord{
		Tenant: record.Id, Name: record.Name, CreatedMs: record.CreatedMs, DeletedMs: r.cfg.Now().UnixMilli(),
		Keys: names, SourceDomainIds: record.GetOrigin().GetDomainIds(), Successions: record.Successions,
		WasPaired: record.Generation != 0, Generation: generation})
	return []Mutation{m}, err
}

// DeleteForShred deletes a tenant unless that has happened, and returns what held its keys. If id is not 0, only the
// tenant with that name and id is meant. Otherwise it is the newest tenant with the name. Errors: *NotFoundError,
// *DeletingError, *version.ClosedError.
func (r *Registry) DeleteForShred(ctx context.Context, name string, id proto.TenantID) (*internalpb.DeletedKeysRecord, error) {
	if err := r.cfg.ClusterVersion.Require(version.Custody, "shredding a tenant"); err != nil {
		return nil, err
	}
	live, err := r.Get(ctx, name)
	if _, gone := errors.AsType[*NotFoundError](err); err != nil && !gone {
		return nil, err
	}
	if live != nil && (id == 0 || id == proto.TenantID(live.Id)) {
		id = proto.TenantID(live.Id)
		if err := retryChange(func() error { return r.tryDeleteForShred(ctx, id) }); err != nil {
			return nil, err
		}
	}
	list, err := r.deletedKeys(ctx, deletedKeysPrefix+name+"/")
	if err != nil {
		return nil, err
	}
	for _, record := range slices.Backward(list) {
		if id == 0 || id == proto.TenantID(record.Tenant) {
			return record, r.noteShredded(ctx, record)
		}
	}
	if live != nil && id == proto.TenantID(live.Id) {
		return nil, &DeletingError{Name: name} // a plain deletion, which has left nothing to destroy
	}
	if id != 0 {
		return nil, &NotFoundError{What: fmt.Sprintf("tenant %q with the id %d", name, id)}
	}
	return nil, &NotFoundError{What: fmt.Sprintf("tenant %q", name)}
}

// noteShredded records the shred of a formerly paired tenant, so that the clones with its lost writes are shredded too.
func (r *Registry) noteShredded(ctx context.Context, deleted *internalpb.DeletedKeysRecord) error {
	if !deleted.WasPaired || deleted.Shredded || !r.cfg.ClusterVersion.Open(version.Readiness) {
		return nil
	}
	return r.changeDeleted(ctx, deleted, func() { deleted.Shredded = true })
}

func (r *Registry) tryDeleteForShred(ctx context.Context, id proto.TenantID) error {
	record := new(internalpb.TenantRecord)
	recordVersion, err := getRecord(ctx, r.cfg.KV, idKey(id), record)
	if err != nil || recordVersion == 0 || record.Phase == deleting {
		return err
	}
	return r.commitPhase(ctx, record, Condition{idKey(id), recordVersion}, phaseChange{to: deleting, shred: true})
}

// DeletedKeys returns all DeletedKeysRecords.
func (r *Registry) DeletedKeys(ctx context.Context) ([]*internalpb.DeletedKeysRecord, error) {
	return r.deletedKeys(ctx, deletedKeysPrefix)
}

func (r *Registry) deletedKeys(ctx context.Context, prefix string) ([]*internalpb.DeletedKeysRecord, error) {
	items, err := r.cfg.KV.Scan(ctx, prefix)
	if err != nil {
		return nil, fmt.Errorf("list deleted tenants: %w", err)
	}
	list := make([]*internalpb.DeletedKeysRecord, len(items))
	for i, item := range items {
		list[i] = new(internalpb.DeletedKeysRecord)
		if err := unmarshal(item, list[i]); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// NoteSeen records that a service has a key of a deleted tenant, and whether it allows copies of it. Once the key is
// destroyed, the service can tell neither. NoteSeen also updates deleted.
func (r *Registry) NoteSeen(
	ctx context.Context, deleted *internalpb.DeletedKeysRecord, service encryption.External, keyName string, exportable bool,
) error {
	seen := &internalpb.FormerHolder{Service: service.Name(), KeyName: keyName, Address: service.Address()}
	return r.changeDeleted(ctx, deleted, func() {
		if exportable && !slices.Contains(deleted.ExportableIn, seen.Service) {
			deleted.ExportableIn = append(deleted.ExportableIn, seen.Service)
		}
		same := func(h *internalpb.FormerHolder) bool { return pb.Equal(h, seen) }
		if r.cfg.ClusterVersion.Open(version.Lifecycle) && !slices.ContainsFunc(deleted.Seen, same) {
			deleted.Seen = append(deleted.Seen, seen)
		}
	})
}

// changeDeleted reads deleted again, calls edit, and stores the result.
func (r *Registry) changeDeleted(ctx context.Context, deleted *internalpb.DeletedKeysRecord, edit func()) error {
	key := deletedKeysKey(deleted.Name, deleted.Tenant)
	return retryChange(func() error {
		recordVersion, err := getRecord(ctx, r.cfg.KV, key, deleted)
		if err != nil {
			return err
		}
		edit()
		m, err := putRecord(key, deleted)
		if err != nil {
			return err
		}
		return r.cfg.KV.Commit(ctx, []Condition{{key, recordVersion}}, []Mutation{m})
	})
}
