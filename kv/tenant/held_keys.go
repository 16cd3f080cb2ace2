package tenant

import (
	"context"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// isHeld reports whether a tenant waits for ConfirmRecovery, and was not also suspended by an administrator. Its
// credentials are refused, but nodes load its keys, so that an administrator can repeat erasures.
func (r *Registry) isHeld(ctx context.Context, record *internalpb.TenantRecord) (bool, error) {
	if record.Phase != suspended {
		return false, nil
	}
	id := proto.TenantID(record.Id)
	_, _, marked, err := r.cfg.KV.Get(ctx, heldKey(id))
	if err != nil || !marked {
		return false, err
	}
	_, _, fenced, err := r.cfg.KV.Get(ctx, fenceKey(id))
	return err == nil && !fenced, err
}

// CheckActiveOrHeld returns a *rpcerr.TenantStateError unless the tenant is active or held (see isHeld).
func (r *Registry) CheckActiveOrHeld(ctx context.Context, record *internalpb.TenantRecord) error {
	if held, err := r.isHeld(ctx, record); err != nil || held {
		return err
	}
	return checkActive(record)
}
