package sites

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const tenantNameMax = 63

// KeepLost clones a superseded tenant, which has the writes that a promotion has lost, and returns the clone's name. That
// is NAME-lost, or NAME-lost-2 and so on if other tenants have these names.
func KeepLost(ctx context.Context, admin *client.Admin, t *vipkvpb.PairedTenant) (string, error) {
	name, earlier, err := findClone(ctx, admin, t)
	if err != nil || earlier != nil && earlier.Phase != vipkvpb.TenantPhase_TENANT_PHASE_RESTORING {
		return name, err
	}
	source, err := restore.FromCluster(ctx, admin, t.Name, earlier.GetOrigin().GetAt())
	if err == nil {
		defer source.Close()
		if source.Origin.LostAfter, source.Origin.LostUntil = t.LostAfter, t.LostUntil; earlier != nil {
			source.Origin.LostAfter, source.Origin.LostUntil = earlier.Origin.LostAfter, earlier.Origin.LostUntil
		}
		_, err = source.Into(ctx, admin, restore.Target{Name: name})
	}
	if err != nil {
		return "", fmt.Errorf("clone tenant %s to %s: %w", t.Name, name, err)
	}
	return name, nil
}

// findClone returns the name for a tenant's clone, and the clone if an earlier attempt has begun it.
func findClone(ctx context.Context, admin *client.Admin, t *vipkvpb.PairedTenant) (string, *vipkvpb.Tenant, error) {
	for n, suffix := 1, "-lost"; ; n, suffix = n+1, fmt.Sprint("-lost-", n+1) {
		name := t.Name[:min(len(t.Name), tenantNameMax-len(suffix))] + suffix
		other, err := admin.GetTenant(ctx, name)
		if status.Code(err) == codes.NotFound {
			return name, nil, nil
		}
		if err != nil {
			return "", nil, err
		}
		o := other.Origin
		if o.GetKind() == restore.KindClone && o.TenantId == t.Id && o.At > t.LostAfter && other.Phase != vipkvpb.TenantPhase_TENANT_PHASE_DELETING {
			return name, other, nil
		}
	}
}
