// Package position says which writes of a tenant precede the erasure of a user, also in another copy of the tenant.
//
// A timestamp alone cannot say that. A promoted or restored copy has clocks of its own, and disk images can set the time back. So
// what the user writes after signing up again may get a lower timestamp than the erasure had.
//
// A period is the part of an era (tenant.Eras) under one start of a cluster (package starts). A position names the periods in
// the erasure's past, each with a timestamp that it had reached. That covers only earlier writes, for two reasons:
//
//	I1. Within a period, timestamps are ordered like the writes themselves.
//	I2. All copies that have a period share the history before it.
//
// A period that either side has forgotten proves nothing, so forgetting can only spare more.
package position

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/starts"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// prefix names the format, and keeps spreadsheets from taking the text for a number or a formula.
	prefix = "p1"
	// boundsMax keeps the text short. A copy that has parted from the tenant before that many periods counts as unrelated.
	boundsMax  = 32
	boundBytes = 16
	// beforeAll precedes all writes. It is not lower, because erasures and the versions just before them take 0 for "none".
	beforeAll = 2
)

// Position has a bound for each of the newest periods, the newest first.
type Position []bound

// bound says that a period's writes before a timestamp precede the erasure.
type bound struct{ period, before uint64 }

// period has the timestamps of an era from begin on that lie before end.
type period struct{ start, begin, end uint64 }

// unrecorded is period.start for the time before the cluster recorded its starts.
const unrecorded = 0

// id identifies the period in an era. Domains and the ids of branches and starts are random.
func (p period) id(era *vipkvpb.Era) uint64 { return era.Domain ^ era.Branch ^ p.start }

// periodsOf returns the known periods that an era has before a timestamp, the newest first.
func periodsOf(era *vipkvpb.Era, end uint64) (periods []period) {
	for _, s := range slices.Backward(era.Starts) {
		if s.Id != starts.Forgotten && s.After+1 < end {
			periods = append(periods, period{s.Id, s.After + 1, end})
		}
		end = min(end, s.After+1)
	}
	if era.After+1 < end {
		periods = append(periods, period{unrecorded, era.After + 1, end})
	}
	return periods
}

// Of returns the position of an erasure that a tenant has finished at a timestamp. The record must have its cluster's starts.
func Of(record *internalpb.TenantRecord, at uint64) (p Position) {
	eras, end := tenant.ErasOf(record), at
	for i, era := range slices.Backward(eras) {
		p = p.with(era, periodsOf(era, end))
		if i > 0 && eras[i-1].Domain != era.Domain { // a replaced source has served beside its copy, under the same starts
			p = p.with(eras[i-1], periodsOf(era, min(end, replacedAt(record, eras[i-1].Domain)+1)))
		}
		end = min(end, inherited(record, eras[:i+1], at))
	}
	return p[:min(len(p), boundsMax)]
}

// inherited returns the end of the part of the earlier eras that the last one has received, for an erasure at a timestamp. eras are
// the first ones of the record.
func inherited(record *internalpb.TenantRecord, eras tenant.Eras, at uint64) uint64 {
	era, previous := eras[len(eras)-1], (*vipkvpb.Era)(nil)
	if len(eras) > 1 {
		previous = eras[len(eras)-2]
	}
	own, until := era.Domain == record.GetKeys().GetDomainId(), cmp.Or(era.CopiedAt, era.After)+1
	switch {
	case era.Branch == 0 && own: // only a record with starts has CopiedAt
		return min(until, cmp.Or(record.GetOrigin().GetAt(), until)+1)
	case at <= until: // an earlier era has dated the erasure
	case era.Branch == 0 && len(era.Starts) == 0 && era.CopiedAt == 0 && mayBeImport(record.GetOrigin(), era):
		// An import's era begins by its own cluster's clock, and only its own record has the time of the export.
		return min(until, previous.GetAfter()+1)
	case era.Branch != 0 && previous != nil && (len(previous.Starts) == 0 || len(era.Starts) == 0 || era.Starts[0].After > era.After):
		// A promoted era begins by its own cluster's clock. That had no start yet, so none marks the last write from the other one.
		parted := previous.After + 1
		if own {
			parted = max(parted, record.GetBranch().GetAt())
		}
		return min(until, parted)
	}
	return until
}

// mayBeImport reports whether an import may have begun an era of a copy's ancestor. An origin lists the source of each clone and
// restore, but not that of an import.
func mayBeImport(origin *vipkvpb.TenantOrigin, era *vipkvpb.Era) bool {
	i := slices.Index(origin.GetDomainIds(), era.Domain)
	return origin != nil && (i < 0 || i == len(origin.DomainIds)-1)
}

// with adds the bounds of older periods. A period can come twice, as after a switch and back. Its newer bound covers both.
func (p Position) with(era *vipkvpb.Era, periods []period) Position {
	for _, older := range periods {
		if p.boundOf(older.id(era)) == 0 {
			p = append(p, bound{older.id(era), older.end})
		}
	}
	return p
}

// boundOf returns 0 if the position lacks the period.
func (p Position) boundOf(id uint64) uint64 {
	if i := slices.IndexFunc(p, func(b bound) bool { return b.period == id }); i >= 0 {
		return p[i].before
	}
	return 0
}

// replacedAt returns when a predecessor of the tenant was last replaced, or 0 for another domain.
func replacedAt(record *internalpb.TenantRecord, domain uint64) (at uint64) {
	for _, s := range record.Successions {
		if s.PredecessorDomain == domain {
			at = max(at, s.At)
		}
	}
	return at
}

// Before returns the timestamp before which the writes of a tenant precede the erasure. The record must have its cluster's starts.
//
// An unrecorded period may hide a start from disk images, which breaks I1. If the era goes on after that period, only
// a start that both sides know rules this out, and its bound covers the period. A copy from before the upgrade can have no such
// proof, but must still lose the user. There the erasure's date bounds the period too.
func (p Position) Before(record *internalpb.TenantRecord, date uint64) uint64 {
	before, end := uint64(beforeAll), uint64(math.MaxUint64)
	for _, era := range slices.Backward(tenant.ErasOf(record)) {
		for _, own := range periodsOf(era, end) {
			if own.start == unrecorded {
				if copied := own.end == end && end != math.MaxUint64; !copied {
					continue
				}
				own.end = min(own.end, date)
			}
			before = max(before, min(own.end, p.boundOf(own.id(era))))
		}
		end = era.After + 1
	}
	return before
}

// checksum covers the user, because a later erasure's position in the wrong line of a list would erase too much.
func checksum(user string, bounds []byte) uint32 {
	return crc32.ChecksumIEEE(append([]byte(user), bounds...))
}

// Format returns the text of a user's position.
func (p Position) Format(user string) string {
	var b []byte
	for _, next := range p {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, next.period), next.before)
	}
	return prefix + base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(b, checksum(user, b)))
}

// Parse is the inverse of Format.
func Parse(user, text string) (p Position, err error) {
	digits, known := strings.CutPrefix(text, prefix)
	b, err := base64.RawURLEncoding.DecodeString(digits)
	n := len(b) - crc32.Size
	if !known || err != nil || n < 0 || n > boundsMax*boundBytes || n%boundBytes != 0 || checksum(user, b[:n]) != binary.BigEndian.Uint32(b[n:]) {
		return nil, rpcerr.Invalid("position", "is not from an erasure of this user, or is damaged")
	}
	for next := range slices.Chunk(b[:n], boundBytes) {
		p = append(p, bound{binary.BigEndian.Uint64(next), binary.BigEndian.Uint64(next[8:])})
	}
	return p, nil
}
