package restore

import (
	"slices"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// branchStart returns a timestamp that no inherited record exceeds. Branch.at alone may be earlier than some of them.
func branchStart(b *internalpb.Branch) uint64 {
	return max(b.GetAt(), uint64(proto.MakeTimestamp(b.GetBeganMs()+1, 0)))
}

// acrossBranches limits the rows of a later run to what they prove about the restored branch of the same tenant.
//
// While both sites served, they may have given one number to two records in the same millisecond. And as in the promoted tenant
// itself, a former primary's erasure covers nothing after the promotion, because its clock may have been ahead.
func acrossBranches(later pages, restored, other *internalpb.TenantRecord) pages {
	if restored.GetKeys().GetDomainId() != other.GetKeys().GetDomainId() || restored.GetBranch().GetId() == other.GetBranch().GetId() {
		return later
	}
	own, theirs := branchStart(restored.Branch), branchStart(other.Branch)
	return func() ([]*vipkvpb.Change, error) {
		rows, err := later()
		rows = slices.DeleteFunc(rows, func(row *vipkvpb.Change) bool { return tenant.AppendedAfter(row, max(own, theirs)) })
		if own < theirs {
			return rows, err
		}
		for _, row := range rows {
			if rec := row.Record; rec != nil {
				rec.AppendedVersion, rec.Version = appendedAt(rec), min(rec.Version, own)
			} else if row.Member != nil {
				row.Member.Version = min(row.Member.Version, own)
			}
		}
		return rows, err
	}
}
