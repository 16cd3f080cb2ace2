package tenant

import (
	"context"
	"slices"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// formerCustomers returns, by domain, the customer of the copy that this cluster has had before each new standby. The standby
// continues its usage.
func (r *Registry) formerCustomers(ctx context.Context, standbys []*internalpb.PairRecord) (map[uint64]uint32, error) {
	all, err := r.Pairs(ctx)
	customers := map[uint64]uint32{}
	for _, old := range all {
		if !slices.ContainsFunc(standbys, func(p *internalpb.PairRecord) bool { return p.Domain == old.Domain }) {
			continue
		}
		record := &internalpb.TenantRecord{Id: old.Tenant, Customer: customers[old.Domain]} // if it is gone
		if _, err := getRecord(ctx, r.cfg.KV, numbered(idPrefix, old.Tenant), record); err != nil {
			return nil, err
		}
		customers[old.Domain] = CustomerOf(record)
	}
	return customers, err
}
