package tenant

import (
	"context"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// internalKey holds the record of the internal tenant. It lies outside idPrefix, so that no list shows the tenant.
const internalKey = "tenant/internal"

// CreateInternal makes the record and the encryption keys of the internal tenant, unless they exist. The tenant has no
// name, so no call can give it a credential, or suspend or delete it.
func (r *Registry) CreateInternal(ctx context.Context) error {
	for {
		if _, _, found, err := r.cfg.KV.Get(ctx, internalKey); err != nil || found {
			return err
		}
		root, rootVersion, err := r.rootKey(ctx)
		if err != nil {
			return err
		}
		wrapped, err := encryption.NewTenantKeys(ctx, r.cfg.Service, root.Id, keys.InternalTenant, r.cfg.Now())
		if err != nil {
			return err
		}
		m, err := putRecord(internalKey, &internalpb.TenantRecord{
			Id: uint32(keys.InternalTenant), Phase: active, CreatedMs: r.cfg.Now().UnixMilli(), Keys: wrapped})
		if err != nil {
			return err
		}
		err = r.cfg.KV.Commit(ctx, []Condition{{internalKey, 0}, {RootKeyRecordKey, rootVersion}}, []Mutation{m})
		if _, raced := failedCondition(err); !raced {
			return err
		}
	}
}
