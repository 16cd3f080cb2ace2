package position

import (
	"cmp"
	"slices"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Proven returns the timestamp before which a tenant's writes provably precede an erasure that another copy has made at the
// timestamp at. Both records must have their clusters' starts.
//
// It proves more than a Position does, because all tenants under one start share an oracle. A time without a known start cannot be
// attributed to any clock, so there the timestamps count as they are.
func Proven(record, other *internalpb.TenantRecord, at uint64) uint64 {
	reached, known := startsReached(other, at)
	if !known {
		return at
	}
	shared, before, end := Of(other, at), at, at
	for _, era := range slices.Backward(tenant.ErasOf(record)) {
		for _, own := range periodsOf(era, end) {
			unborn := own.end <= record.HistoryFrom && era.Domain == record.Keys.GetDomainId() && proto.Timestamp(own.end).Physical() < record.CreatedMs
			if own.start == unrecorded || unborn {
				continue
			}
			until := reached[own.start]
			if until < own.end {
				before = max(until, own.begin)
			}
			// An era begins at the copied moment, but the copied writes may not have existed until the load had ended.
			if until > max(own.begin, record.HistoryFrom) || shared.boundOf(own.id(era)) > own.begin {
				return before
			}
		}
		end = min(end, era.After+1)
	}
	return before
}

// startsReached returns, by start, a timestamp that its oracle had reached when a tenant got the timestamp at. known is false if
// the start of that timestamp is unknown.
func startsReached(record *internalpb.TenantRecord, at uint64) (reached map[uint64]uint64, known bool) {
	reached, end := map[uint64]uint64{}, at
	for _, era := range slices.Backward(tenant.ErasOf(record)) {
		for _, p := range periodsOf(era, end) {
			reached[p.start], known = max(reached[p.start], p.end), known || p.end == at && p.start != unrecorded
		}
		end = min(end, cmp.Or(era.CopiedAt, era.After)+1)
	}
	return reached, known
}
