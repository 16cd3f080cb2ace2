package restore

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// CatalogFor returns a catalog that suffices for a call of Open with the same arguments.
func CatalogFor(ctx context.Context, b Backup, name, as string, o Options) (*archive.Catalog, error) {
	existing, err := b.Admin.GetTenant(ctx, as)
	if err != nil && status.Code(err) != codes.NotFound {
		return nil, err
	}
	if err != nil || !Interrupted(existing) || existing.Origin.GetKind() != KindRestore {
		return b.Archive.CatalogFor(ctx, o.Cluster, name, o.At)
	}
	if existing.Phase != vipkvpb.TenantPhase_TENANT_PHASE_RESTORING {
		return b.Archive.Catalog(ctx) // it may have backups of its own, and Open then turns to its source
	}
	if o.At == 0 && o.Resume {
		o.At = proto.Timestamp(existing.Origin.At)
	}
	return b.Archive.CatalogFor(ctx, o.Cluster, name, o.At)
}
