package journal

import (
	"cmp"
	"maps"
	"slices"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// ReasonExcess is the reason of a failure whose tenant did not fit into JournalRoundRequest.BytesMax.
const ReasonExcess = "its entries need a larger round"

// Sizes has the bytes of each tenant's entries in a round.
type Sizes map[uint32]uint64

// SizesOf adds up the entries of a round.
func SizesOf(round *internalpb.JournalRoundResponse) Sizes {
	sizes := Sizes{}
	for _, e := range round.Entries {
		sizes[e.Tenant] += uint64(len(e.Batch))
	}
	return sizes
}

// Excess returns the largest tenants, without which the others fit into limit. The largest one comes last.
func (s Sizes) Excess(limit uint64) []uint32 {
	tenants := slices.SortedFunc(maps.Keys(s), func(a, b uint32) int { return cmp.Or(cmp.Compare(s[a], s[b]), cmp.Compare(a, b)) })
	for len(tenants) > 0 && s[tenants[0]] <= limit {
		limit, tenants = limit-s[tenants[0]], tenants[1:]
	}
	return tenants
}

func leaveOutExcess(round *internalpb.JournalRoundResponse, limit uint64) {
	var failures []*internalpb.JournalFailure
	for _, t := range SizesOf(round).Excess(limit) {
		failures = append(failures, &internalpb.JournalFailure{Tenant: t, Reason: ReasonExcess})
	}
	LeaveOut(round, failures)
}
