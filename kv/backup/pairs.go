package backup

import (
	"github.com/vipkv/vipkv/kv/backup/archive"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// omitElsewhere records the tenants that a paired cluster serves as omitted, and returns the others.
func (r *run) omitElsewhere(tenants []*vipkvpb.BackupTenant) (here []*vipkvpb.BackupTenant) {
	for _, t := range tenants {
		if t.Elsewhere {
			r.omitted = append(r.omitted, archive.Omission{Domain: t.Domain, Name: t.Name, Elsewhere: true})
		} else {
			here = append(here, t)
		}
	}
	return here
}

// endChainsAtSwitch removes from tips what was backed up before this cluster became a tenant's primary. The tenant then
// begins a new chain, and the peer's earlier backups need no take-over.
func endChainsAtSwitch(tenants []*vipkvpb.BackupTenant, tips map[uint64]archive.Tip) {
	for _, t := range tenants {
		switch tip := tips[t.Domain]; {
		case tip.Newest != nil && uint64(tip.Newest.To) < t.PrimarySince:
			tips[t.Domain] = archive.Tip{}
		case tip.Part != nil && uint64(tip.Part.To) < t.PrimarySince:
			tips[t.Domain] = archive.Tip{Newest: tip.Newest}
		}
	}
}
