package restore

import (
	"slices"

	pb "google.golang.org/protobuf/proto"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// describeAt returns a tenant's description at a moment. after was read after the moment, and may have later changes.
// before is that of the previous run, or nil. name is the tenant's name at the moment by the archive, or "".
//
// The name, phase and retention are those of the moment. Roles and quota have no history: they are those of after,
// unless a replacement has given the tenant another customer's.
func describeAt(at uint64, name string, before, after *internalpb.TenantDescription) *internalpb.TenantDescription {
	then := pb.CloneOf(after)
	record := then.Record
	if record == nil {
		return then
	}
	if i := slices.IndexFunc(record.Past, func(p *internalpb.PastSettings) bool { return p.Until > at }); i >= 0 {
		record.Phase, record.KeepMs = record.Past[i].Phase, record.Past[i].KeepMs
	}
	for _, s := range slices.Backward(record.Successions) {
		if s.At > at && s.PredecessorId == record.Id {
			record.Name = s.Name
		} else if s.At > at && s.SuccessorId == record.Id {
			record.Name = s.OtherName
		}
	}
	if before.GetRecord() == nil {
		return then
	}
	if name == before.Record.Name && name != record.Name { // a replacement by 0.3.0 has left no succession
		record.Name, record.Phase = name, before.Record.Phase
	}
	if record.Name != after.Record.Name && record.Name == before.Record.Name {
		then.Roles, then.Access, record.Quota = before.Roles, before.Access, before.Record.Quota
	}
	// Nor did a change of the retention leave its time. The longer one destroys nothing.
	if len(record.Past) == 0 && record.KeepMs != 0 && (before.Record.KeepMs == 0 || before.Record.KeepMs > record.KeepMs) {
		record.KeepMs = before.Record.KeepMs
	}
	return then
}

// Suspended reports whether the tenant was suspended at the moment.
func (s *Source) Suspended() bool {
	return s.then.GetRecord().GetPhase() == vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED
}
