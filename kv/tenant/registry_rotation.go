package tenant

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const rotationPrefix = "tenant/rotation/"

func rotationKey(t proto.TenantID) string { return fmt.Sprintf("%s%010d", rotationPrefix, t) }

// Rotation is a RotationRecord as it was read. Package kv/tenant/custody carries rotations out.
type Rotation struct {
	*internalpb.RotationRecord
	Tenant  proto.TenantID
	version uint64
}

// BeginRotation stores new keys for a tenant, which do not seal yet, together with a RotationRecord. service wraps them;
// empty means the tenant's present service. If such a rotation is in progress, BeginRotation changes nothing. Errors:
// *NotFoundError, *DeletingError, *KeyServiceError, *version.ClosedError.
func (r *Registry) BeginRotation(ctx context.Context, name, service string) error {
	if err := r.cfg.ClusterVersion.Require(version.Custody, "rotating a tenant's keys"); err != nil {
		return err
	}
	return retryChange(func() error { return r.tryBeginRotation(ctx, name, service) })
}

func (r *Registry) tryBeginRotation(ctx context.Context, name, service string) error {
	record, unchanged, err := r.forChange(ctx, name)
	if err != nil {
		return err
	}
	if err := CheckServedHere(record); err != nil { // before a key service makes a key
		return err
	}
	if record.Phase != active {
		return &KeyServiceError{fmt.Errorf("the tenant is %s; only the keys of an active tenant can be rotated",
			proto.Word(record.Phase))}
	}
	id, present := proto.TenantID(record.Id), encryption.ServiceOf(record.Keys)
	service = cmp.Or(service, present)
	switch running, err := r.RotationOf(ctx, id); {
	case err != nil:
		return err
	case running != nil && service != present:
		return &KeyServiceError{fmt.Errorf("a rotation to the key service %q is in progress; wait for its end", present)}
	case running != nil:
		return nil
	}
	root, rootVersion, err := r.rootKey(ctx)
	if err != nil {
		return err
	}
	ref, madeBy := root.Id, ""
	if service != encryption.KeyfileService {
		if ref, madeBy, err = r.nextExternalKey(ctx, record.Keys, service); err != nil {
			return err
		}
	}
	if record.Keys, err = encryption.StageKeys(ctx, r.cfg.Service, service, ref, record.Keys, r.cfg.Now()); err == nil {
		r.noteMaker(record.Keys, madeBy)
	}
	if err == nil && r.cfg.TryKeys != nil {
		err = r.cfg.TryKeys(ctx, record.Keys)
	}
	if err != nil {
		return &KeyServiceError{err}
	}
	staged, err1 := putRecord(unchanged.Key, record)
	begun, err2 := putRecord(rotationKey(id), &internalpb.RotationRecord{Progress: &vipkvpb.KeyRotation{
		DataKey: encryption.NewestDEK(record.Keys), StartedMs: r.cfg.Now().UnixMilli(),
		Phase: vipkvpb.KeyRotationPhase_KEY_ROTATION_PHASE_DISTRIBUTING}})
	if err := cmp.Or(err1, err2); err != nil {
		return err
	}
	return r.cfg.KV.Commit(ctx,
		[]Condition{unchanged, {begun.Key, 0}, {RootKeyRecordKey, rootVersion}}, []Mutation{staged, begun})
}

// RotationOf returns a tenant's rotation, or nil if none is in progress.
func (r *Registry) RotationOf(ctx context.Context, id proto.TenantID) (*Rotation, error) {
	rot := &Rotation{RotationRecord: new(internalpb.RotationRecord), Tenant: id}
	var err error
	if rot.version, err = getRecord(ctx, r.cfg.KV, rotationKey(id), rot.RotationRecord); err != nil || rot.version == 0 {
		return nil, err
	}
	return rot, nil
}

// Rotations returns the rotations in progress, ordered by tenant.
func (r *Registry) Rotations(ctx context.Context) ([]*Rotation, error) {
	items, err := r.cfg.KV.Scan(ctx, rotationPrefix)
	if err != nil {
		return nil, fmt.Errorf("list rotations: %w", err)
	}
	list := make([]*Rotation, len(items))
	for i, item := range items {
		list[i] = &Rotation{RotationRecord: new(internalpb.RotationRecord), version: item.Version}
		if list[i].Tenant, err = parseID(strings.TrimPrefix(item.Key, rotationPrefix)); err != nil {
			return nil, fmt.Errorf("%q is not the key of a rotation", item.Key)
		}
		if err := unmarshal(item, list[i].RotationRecord); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// SaveRotation stores a rotation's progress, unless its record has changed since it was read. If change is not nil, the
// same Commit replaces the tenant's keys by its result. Afterwards the caller must read the rotation again.
func (r *Registry) SaveRotation(
	ctx context.Context, rot *Rotation, change func(*internalpb.TenantKeys) *internalpb.TenantKeys,
) error {
	progress, err := putRecord(rotationKey(rot.Tenant), rot.RotationRecord)
	if err != nil {
		return err
	}
	conditions, mutations := []Condition{{progress.Key, rot.version}}, []Mutation{progress}
	if change != nil {
		record := new(internalpb.TenantRecord)
		recordVersion, err := getRecord(ctx, r.cfg.KV, idKey(rot.Tenant), record)
		if err != nil {
			return err
		}
		if record.Keys == nil {
			return &DeletingError{Name: record.Name}
		}
		record.Keys = change(record.Keys)
		changed, err := putRecord(idKey(rot.Tenant), record)
		if err != nil {
			return err
		}
		conditions, mutations = append(conditions, Condition{changed.Key, recordVersion}), append(mutations, changed)
	}
	return r.cfg.KV.Commit(ctx, conditions, mutations)
}

// EndRotation deletes a rotation's record, unless it has changed since it was read.
func (r *Registry) EndRotation(ctx context.Context, rot *Rotation) error {
	key := rotationKey(rot.Tenant)
	return r.cfg.KV.Commit(ctx, []Condition{{key, rot.version}}, []Mutation{{Key: key, Delete: true}})
}
