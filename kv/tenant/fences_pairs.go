package tenant

import (
	"context"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// knownPairs has the PairRecords of one read. Neither it nor they are ever changed.
type knownPairs struct {
	all      []*internalpb.PairRecord // ordered by tenant
	byTenant map[proto.TenantID]*internalpb.PairRecord
}

// Pair returns a tenant's PairRecord as of the last Learn, or nil if it was never paired. The caller must not change it.
func (f *Fences) Pair(t proto.TenantID) *internalpb.PairRecord { return f.pairs.Load().byTenant[t] }

// Pairs is Pair for all tenants, in the order of their ids.
func (f *Fences) Pairs() []*internalpb.PairRecord { return f.pairs.Load().all }

// Pairing returns what leaders need of Pair. It does not block.
func (f *Fences) Pairing(t proto.TenantID) proto.Pairing {
	p := f.Pair(t)
	return proto.Pairing{Standby: p.GetRole() == standby, Journal: JournalOf(p), Erasing: p.GetErasing()}
}

// PrimarySince implements txn.Fences. It outlasts the pairing, as the copied rows do.
func (f *Fences) PrimarySince(t proto.TenantID) proto.Timestamp {
	if p := f.Pair(t); p.GetRole() != superseded {
		return proto.Timestamp(p.GetSince())
	}
	return 0
}

// IsPaired reports whether a tenant has a role in a pairing, with or without a journal. It does not block.
func (f *Fences) IsPaired(t proto.TenantID) bool { return f.Pair(t).GetRole() != unpaired }

// readPairs reads the PairRecords, and adds the tenants that the peer has taken for good to fenced.
func (f *Fences) readPairs(ctx context.Context, fenced map[proto.TenantID]bool) (*knownPairs, error) {
	all, err := ListPairs(ctx, f.kv())
	if err != nil {
		return nil, err
	}
	known := &knownPairs{all, make(map[proto.TenantID]*internalpb.PairRecord, len(all))}
	for _, p := range all {
		t := proto.TenantID(p.Tenant)
		if known.byTenant[t] = p; p.Role == superseded || p.Erasing || p.Step == internalpb.PairRecord_REMOVED {
			fenced[t] = true
		}
		if old := f.Pair(t); (p.Since != old.GetSince() || p.Erasing != old.GetErasing()) && f.ForgetKeys != nil {
			f.ForgetKeys(t)
		}
	}
	return known, nil
}
