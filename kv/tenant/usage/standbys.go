package usage

import (
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// The values of Usage.copy.
const (
	copyStandby = "standby"
	copyClone   = "clone"
)

// sides has the last known record of each tenant that has been paired.
type sides map[proto.TenantID]*internalpb.PairRecord

// update returns the tenants that need a row although their size is the same, because they may have changed sides.
func (s sides) update(pairs []*internalpb.PairRecord) (changed []proto.TenantID) {
	for _, p := range pairs {
		t := proto.TenantID(p.Tenant)
		if old := s[t]; tenant.Elsewhere(old.GetRole()) != tenant.Elsewhere(p.Role) || old.GetSince() != p.Since {
			changed = append(changed, t)
		}
		s[t] = p
	}
	return changed
}

// removed reports whether a tenant is a copy that is being deleted.
func (s sides) removed(t proto.TenantID) bool { return s[t].GetStep() == internalpb.PairRecord_REMOVED }

// mark returns the payer of a tenant, which for a standby has the primary's name.
func (s sides) mark(t proto.TenantID, p payer) payer {
	if p.name != "" && (tenant.Elsewhere(s[t].GetRole()) || s.removed(t)) {
		p.name, p.copy = s[t].Name, copyStandby
	}
	return p
}
