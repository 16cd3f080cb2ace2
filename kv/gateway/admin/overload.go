package admin

import (
	"context"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// nameShedTenants sets the names of the tenants in the nodes' overloads. It is best effort: a tenant whose record cannot
// be read before ctx ends keeps only its id.
func (a *Admin) nameShedTenants(ctx context.Context, nodes []*vipkvpb.Node) {
	entries := map[uint32][]*vipkvpb.TenantOverload{}
	for _, n := range nodes {
		for _, t := range n.Overload.GetTenants() {
			entries[t.TenantId] = append(entries[t.TenantId], t)
		}
	}
	var reads []func()
	for id, ofTenant := range entries {
		reads = append(reads, func() {
			if record, err := a.Registry.ByID(ctx, proto.TenantID(id)); err == nil {
				for _, t := range ofTenant {
					t.Tenant = record.Name
				}
			}
		})
	}
	if len(reads) > 0 {
		wait.All(wait.Real{}, reads...)
	}
}
