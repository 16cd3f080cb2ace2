package recovery

import (
	"maps"
	"slices"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/node/member"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Unreadable describes the values of a tenant whose data keys are not in the system range. That happens if the keys were
// rotated between the ages of the system range and of another range, or if the tenant's record is lost.
type Unreadable struct {
	Tenant   proto.TenantID
	DataKeys []uint32 // the ids of the missing keys
	Values   int64    // including old versions
}

// inspection checks what spans ranges: the streams, and the data keys that values need. It takes all rows in key order.
type inspection struct {
	streams mvcc.StreamSurvey
	sealed  map[proto.TenantID]map[uint32]int64 // the number of envelopes, by the id of their data key
}

// newInspection begins the inspection of a cluster's stores. The repairs will use only what its version allows.
func newInspection(stores []*store) (*inspection, error) {
	in := &inspection{sealed: map[proto.TenantID]map[uint32]int64{}}
	for _, st := range stores {
		saved, err := member.ReadVersion(st.e)
		if err != nil {
			return nil, err
		}
		in.streams.MayDelete = in.streams.MayDelete || version.Of(saved.Version) >= version.Watches
	}
	return in, nil
}

// add takes a stored item of a tenant.
func (in *inspection) add(t proto.TenantID, engineKey, value []byte) {
	if t == proto.SystemTenant {
		return // sealed by the keyfile
	}
	in.streams.Add(engineKey, value)
	envelopes, _ := mvcc.Envelopes(engineKey, value) // a damaged row must not stop a recovery; reading it reports the damage
	for _, envelope := range envelopes {
		if len(envelope) == 0 { // an entry of the index from an earlier recovery
			continue
		}
		if in.sealed[t] == nil {
			in.sealed[t] = map[uint32]int64{}
		}
		in.sealed[t][encryption.DEKOf(envelope)]++
	}
}

// tenants holds the records of the system range.
type tenants map[proto.TenantID]*internalpb.TenantRecord

// complete is false for tenants that are being loaded or erased, whose rows are incomplete anyway, and for those without a
// record.
func (all tenants) complete(t proto.TenantID) bool {
	phase := all[t].GetPhase()
	return phase == vipkvpb.TenantPhase_TENANT_PHASE_ACTIVE || phase == vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED
}

// brokenStreams returns the streams of complete tenants that need a repair.
func (in *inspection) brokenStreams(all tenants) []*mvcc.BrokenStream {
	return slices.DeleteFunc(slices.Clone(in.streams.Broken()), func(b *mvcc.BrokenStream) bool { return !all.complete(b.Tenant) })
}

// unreadable returns the tenants that have values without a key, except those that are being deleted.
func (in *inspection) unreadable(all tenants) (list []Unreadable) {
	for _, t := range slices.Sorted(maps.Keys(in.sealed)) {
		u := Unreadable{Tenant: t}
		for _, id := range slices.Sorted(maps.Keys(in.sealed[t])) {
			if !slices.ContainsFunc(all[t].GetKeys().GetDeks(), func(d *internalpb.WrappedDek) bool { return d.Id == id }) {
				u.DataKeys, u.Values = append(u.DataKeys, id), u.Values+in.sealed[t][id]
			}
		}
		if u.Values > 0 && all[t].GetPhase() != vipkvpb.TenantPhase_TENANT_PHASE_DELETING {
			list = append(list, u)
		}
	}
	return list
}
