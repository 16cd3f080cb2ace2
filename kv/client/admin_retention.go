package client

import (
	"context"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// SetTenantRetention sets how long a tenant's streams keep their records: at least a minute, or 0 for ever. It applies
// to all present and future streams for which Client.Retain was never called. GetTenant shows it.
func (a *Admin) SetTenantRetention(ctx context.Context, tenant string, keep time.Duration) error {
	req := &vipkvpb.SetTenantRetentionRequest{Tenant: tenant, KeepMs: ceilMs(keep)}
	_, err := callAdmin(ctx, a, vipkvpb.AdminClient.SetTenantRetention, req, call{name: "set retention", writes: true})
	return err
}
