package tenant

import (
	"cmp"
	"context"
	"fmt"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// quotasKey holds the QuotasRecord. A tenant's own quota is a part of its record, and is deleted with it.
const quotasKey = "quotas"

// The limits of a quota.
const (
	unitsPerSecondMax = 1_000_000_000
	weightMax         = 1000
)

// Quotas returns the quota of new tenants, and the smallest storage quota.
func (r *Registry) Quotas(ctx context.Context) (*internalpb.QuotasRecord, error) {
	record := new(internalpb.QuotasRecord)
	if !r.cfg.ClusterVersion.Open(version.Quotas) {
		return record, nil
	}
	_, err := getRecord(ctx, r.cfg.KV, quotasKey, record)
	return record, err
}

// SetQuota changes a tenant's quota or that of new tenants, and returns the whole quota. Making a change again changes
// nothing. Errors: *NotFoundError, *DeletingError, *rpcerr.InvalidArgumentError, *version.ClosedError, and those of fits,
// which is called only for a higher reservation.
func (r *Registry) SetQuota(ctx context.Context, change *vipkvpb.SetQuotaRequest, fits CapacityCheck) (*vipkvpb.Quota, error) {
	switch {
	case change.ForNewTenants == (change.Tenant != ""):
		return nil, rpcerr.Invalid("tenant", "give either a tenant or for_new_tenants")
	case change.GetUnitsPerSecond() > unitsPerSecondMax:
		return nil, rpcerr.Invalid("units_per_second", fmt.Sprintf("must be at most %d; 0 means no limit", unitsPerSecondMax))
	case change.ForNewTenants && change.GetReservedUnitsPerSecond() > 0:
		return nil, rpcerr.Invalid("reserved_units_per_second", "cannot be a default; reserve it for each tenant by name")
	case change.Weight != nil && (*change.Weight < 1 || *change.Weight > weightMax):
		return nil, rpcerr.Invalid("weight", fmt.Sprintf("must be 1 to %d", weightMax))
	}
	if err := r.cfg.ClusterVersion.Require(version.Quotas, "a quota"); err != nil {
		return nil, err
	}
	var quota *vipkvpb.Quota
	err := retryChange(func() (err error) {
		quota, err = r.trySetQuota(ctx, change, fits)
		return err
	})
	return quota, err
}

// trySetQuota makes one attempt to change a quota.
func (r *Registry) trySetQuota(ctx context.Context, change *vipkvpb.SetQuotaRequest, fits CapacityCheck) (*vipkvpb.Quota, error) {
	var conditions []Condition
	var mutations []Mutation
	shared := new(internalpb.QuotasRecord)
	sharedVersion, err := getRecord(ctx, r.cfg.KV, quotasKey, shared)
	if err != nil {
		return nil, err
	}
	var quota *vipkvpb.Quota
	if change.ForNewTenants {
		quota = changedQuota(shared.ForNewTenants, change)
		shared.ForNewTenants = quota
	} else {
		record, unchanged, err := r.forChange(ctx, change.Tenant)
		if err != nil {
			return nil, err
		}
		quota = changedQuota(record.Quota, change)
		if conditions, err = r.admitReservation(ctx, record, quota, fits); err != nil {
			return nil, err
		}
		record.Quota = quota
		m, err := putRecord(unchanged.Key, record)
		if err != nil {
			return nil, err
		}
		conditions, mutations = append(conditions, unchanged), append(mutations, m)
	}
	smallest := quota.StorageBytes > 0 && (shared.StorageMin == 0 || quota.StorageBytes < shared.StorageMin)
	if smallest {
		shared.StorageMin = quota.StorageBytes
	}
	if smallest || change.ForNewTenants {
		m, err := putRecord(quotasKey, shared)
		if err != nil {
			return nil, err
		}
		conditions, mutations = append(conditions, Condition{quotasKey, sharedVersion}), append(mutations, m)
	}
	return quota, r.cfg.KV.Commit(ctx, conditions, mutations)
}

// forChange returns the record of a tenant that is not being deleted, and the condition that the record is unchanged.
func (r *Registry) forChange(ctx context.Context, name string) (*internalpb.TenantRecord, Condition, error) {
	found, err := r.Get(ctx, name)
	if err != nil {
		return nil, Condition{}, err
	}
	key, record := idKey(proto.TenantID(found.Id)), new(internalpb.TenantRecord)
	recordVersion, err := getRecord(ctx, r.cfg.KV, key, record)
	if err == nil && (recordVersion == 0 || record.Phase == deleting) {
		err = &DeletingError{Name: name}
	}
	return record, Condition{key, recordVersion}, err
}

func changedQuota(old *vipkvpb.Quota, change *vipkvpb.SetQuotaRequest) *vipkvpb.Quota {
	return &vipkvpb.Quota{
		UnitsPerSecond: *cmp.Or(change.UnitsPerSecond, new(old.GetUnitsPerSecond())),
		StorageBytes:   *cmp.Or(change.StorageBytes, new(old.GetStorageBytes())),
		Weight:         cmp.Or(change.GetWeight(), old.GetWeight(), 1),

		ReservedUnitsPerSecond: *cmp.Or(change.ReservedUnitsPerSecond, new(old.GetReservedUnitsPerSecond())),
	}
}

// Changes says whose records have changed between two revisions.
type Changes struct {
	Revision uint64           // the present one
	Tenants  []proto.TenantID // may repeat
	All      bool             // any record may have changed
}

// ChangesSince returns the tenants whose records were changed or deleted after a revision that it returned earlier.
// Pass 0 at first.
func (r *Registry) ChangesSince(ctx context.Context, revision uint64) (Changes, error) {
	value, now, _, err := r.cfg.KV.Get(ctx, revisionKey)
	if err != nil || now == revision {
		return Changes{Revision: revision}, err
	}
	tenants, ok := changedSince(value, revision)
	return Changes{Revision: now, Tenants: tenants, All: !ok}, nil
}
