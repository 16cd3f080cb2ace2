package position

import (
	"math"
	"slices"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/starts"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Proven returns the timestamp before which a tenant's writes provably precede an erasure that another copy has made at the
// timestamp at. Both records must have their clusters' starts.
//
// It proves more than a Position does, because all tenants under one start share an oracle. Where a start is unrecorded or
// forgotten, only the eras that both copies have are proof.
func Proven(record, other *internalpb.TenantRecord, at uint64) uint64 {
	return proven(record, other, at, nil)
}

// proven is Proven with the starts of a cluster, which may be nil. They order the periods that the erasing copy has missed there.
func proven(record, other *internalpb.TenantRecord, at uint64, cluster starts.List) uint64 {
	reached, known := startsReached(other, at)
	addEarlierStarts(reached, cluster)
	shared, before, end := Of(other, at), at, at
	branched := false // a later era shows that a promotion or a recovery preceded the erasure
	for _, era := range slices.Backward(tenant.ErasOf(record)) {
		for _, own := range withGaps(periodsOf(era, end), era.After+1, end) {
			unborn := own.end <= record.HistoryFrom && era.Domain == record.Keys.GetDomainId() && proto.Timestamp(own.end).Physical() < record.CreatedMs
			if unborn {
				continue
			}
			until, common := reached[own.start].end, shared.boundOf(own.id(era))
			if !known || own.start == unrecorded {
				until = eraReached(other, era, at)
				common = until
			}
			if until < own.end {
				before = max(until, own.begin, beforeAll)
			}
			loaded := own.begin <= record.HistoryFrom && record.HistoryFrom < until
			copied := common > own.begin && replacedAt(other, era.Domain) < at // Of also counts a later succession
			if !loaded && !copied && !branched && mayBeginEarly(record, era, own, reached[own.start]) {
				continue // the period before it needs a proof of its own
			}
			// An era begins at the copied moment, but the copied writes may not have existed until the load had ended.
			if until > max(own.begin, record.HistoryFrom) || common > own.begin {
				return before
			}
			if until > own.begin {
				branched = branched || era.Branch != 0
				break // the era's own earlier writes precede this period
			}
		}
		end = min(end, era.After+1)
	}
	return before
}

// mayBeginEarly reports whether one of an era's periods may have begun while another cluster still served the tenant. theirs is what
// the erasing copy has had of its start.
//
// A promotion, and a switch by release 0.7.0, begin a period at the peer's last timestamp. If this site's time was ahead, it had passed
// that timestamp long before. The record does not tell such a period from one after a restart. Only the gap that a switch stores rules that out.
func mayBeginEarly(record *internalpb.TenantRecord, era *vipkvpb.Era, own, theirs period) bool {
	i := slices.IndexFunc(era.Starts, func(s *vipkvpb.ClusterStart) bool { return s.Id == own.start && s.After+1 == own.begin })
	switch {
	case i < 0 || own.start == unrecorded || own.begin <= era.After+1:
		return false
	case i > 0 && era.Starts[i-1].Id != starts.Forgotten:
		return true
	case i == 1 && (changedSides(record) || era.Domain != record.Keys.GetDomainId()):
		return true // the forgotten starts may hide such a move, and a copy does not know whether its source has made one
	}
	return i <= 1 && theirs.begin < own.begin // the oldest start, which the tenant has joined midway
}

// addEarlierStarts adds that each of a cluster's starts had ended when a later one was reached.
func addEarlierStarts(reached map[uint64]period, cluster starts.List) {
	var end uint64 // of the next older start, once one was reached
	for _, s := range slices.Backward(cluster) {
		if end = max(end, reached[s.Id].end); end != 0 && s.Id != starts.Forgotten {
			reached[s.Id], end = period{s.Id, s.After + 1, end}, s.After+1
		}
	}
}

// ProvenInCluster is Proven for two tenants of one cluster, which has the given starts. If both were already there at the erasure, they need no start.
//
// A promotion before the gate version.Branches has begun no era. parted, from tenant.Registry.PartedAt, stands in for it.
func ProvenInCluster(record, other *internalpb.TenantRecord, cluster starts.List, at, parted uint64) uint64 {
	wasHere := func(r *internalpb.TenantRecord) bool {
		eras := tenant.ErasOf(r)
		return !changedSides(r) && at > max(eras[len(eras)-1].After+1, r.HistoryFrom)
	}
	if wasHere(record) && wasHere(other) {
		return at
	}
	before := proven(record, other, at, cluster)
	branched := tenant.ErasOf(record).BranchedBefore(math.MaxUint64) || tenant.ErasOf(other).BranchedBefore(math.MaxUint64)
	if afterLoad := before > record.HistoryFrom+1; parted == 0 || branched || afterLoad {
		return before
	}
	return min(before, parted+1)
}

// withGaps adds an unrecorded period for each part of the time from begin to end that periods lacks.
func withGaps(periods []period, begin, end uint64) (all []period) {
	for _, p := range periods {
		all, end = append(all, period{unrecorded, p.end, end}, p), p.begin
	}
	return slices.DeleteFunc(append(all, period{unrecorded, begin, end}), func(p period) bool { return p.begin >= p.end })
}

// changedSides reports whether a tenant or its predecessor may have served in the other cluster of a pair.
func changedSides(record *internalpb.TenantRecord) bool { return record.GetGeneration() > 1 }

// eraReached returns a timestamp that an era had reached when a tenant got the timestamp at. It needs no starts.
func eraReached(record *internalpb.TenantRecord, era *vipkvpb.Era, at uint64) (reached uint64) {
	if replaced := replacedAt(record, era.Domain); replaced < at && era.Branch == 0 && !changedSides(record) {
		reached = replaced + 1 // a succession does not say which branch was replaced
	}
	eras, end := tenant.ErasOf(record), at
	for i, own := range slices.Backward(eras) {
		if own.Domain == era.Domain && own.Branch == era.Branch {
			break
		}
		promoted := own.Branch != 0 && i > 0 && at > own.After+1
		if end = min(end, inherited(record, eras[:i+1], at)); promoted && len(eras[i-1].Starts) > 0 {
			end = min(end, eras[i-1].Starts[0].After+1) // any of these starts may be of the promoted cluster
		}
	}
	return max(reached, end) // any era may be the unknown writer before the first one
}

// startsReached returns, by start, a period that its oracle had passed when a tenant got the timestamp at. known is false if
// the start of that timestamp is unknown.
func startsReached(record *internalpb.TenantRecord, at uint64) (reached map[uint64]period, known bool) {
	reached, eras, end := map[uint64]period{}, tenant.ErasOf(record), at
	for i, era := range slices.Backward(eras) {
		for _, p := range periodsOf(era, end) {
			known = known || p.end == at && p.start != unrecorded
			reached[p.start] = period{p.start, p.begin, max(reached[p.start].end, p.end)}
		}
		end = min(end, inherited(record, eras[:i+1], at))
	}
	return reached, known
}
