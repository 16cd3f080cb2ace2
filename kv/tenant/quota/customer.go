package quota

import (
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Customer says for whom a tenant's calls are served, and what was promised. All of it passes to the tenant's successor.
type Customer struct {
	Name                   string
	ID                     uint32 // see tenant.CustomerOf
	ReservedUnitsPerSecond uint64
}

// CustomerOf returns the customer in a tenant's record, which may be nil.
func CustomerOf(record *internalpb.TenantRecord) Customer {
	return Customer{record.GetName(), tenant.CustomerOf(record), record.GetQuota().GetReservedUnitsPerSecond()}
}

// Customer returns the customer of a tenant with recent calls, and otherwise the zero value. It does not block.
func (l *Limiter) Customer(t proto.TenantID) Customer {
	if a, ok := l.accounts.Load(t); ok {
		if known := a.(*account).terms.Load(); known != nil {
			return known.customer
		}
	}
	return Customer{}
}
