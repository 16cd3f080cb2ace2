package restore

import (
	"slices"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/tenant"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file stands in for the era that a promotion lacks if it was made before the gate version.Branches.

// servedApart returns the timestamp after which two sites' parts of a tenant share no appends, or 0 if that is unknown. The
// site with the lower generation has none of those that the other has made since it became the primary.
func servedApart(a, b *archive.Part, ofA, ofB *internalpb.TenantRecord) uint64 {
	if a.PrimarySince > b.PrimarySince {
		a, b, ofA, ofB = b, a, ofB, ofA
	}
	if a.Domain != b.Domain || a.Run.Cluster == b.Run.Cluster || a.PrimarySince == b.PrimarySince || a.Switched && a.PrimarySince == 0 ||
		ofA.GetGeneration() == 0 || ofA.GetGeneration() >= ofB.GetGeneration() || ofA.GetBranch().GetId() != ofB.GetBranch().GetId() {
		return 0
	}
	return uint64(b.PrimarySince)
}

// promotedApart reports whether a promotion without an era lies between two sites' parts. Each change of sides adds 1 to the
// generation, except that a promotion adds 2.
func promotedApart(a, b *archive.Part, ofA, ofB *internalpb.TenantRecord) bool {
	return servedApart(a, b, ofA, ofB) != 0 && ofA.GetGeneration()%2 == ofB.GetGeneration()%2
}

// appendedUntil leaves out the records that were appended after a timestamp, unless that is 0.
func appendedUntil(records pages, at uint64) pages {
	return func() ([]*vipkvpb.Change, error) {
		rows, err := records()
		return slices.DeleteFunc(rows, func(row *vipkvpb.Change) bool { return tenant.AppendedAfter(row, at) }), err
	}
}
