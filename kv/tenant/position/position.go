// Package position says which writes of a tenant precede the erasure of a user, also in another copy of the tenant.
//
// A timestamp alone cannot say that. A promoted or restored copy has clocks of its own, so what the user writes there after
// signing up again may get a lower timestamp than the erasure had. A position therefore names the eras (tenant.Eras) that the
// erasing copy knew, and covers no write of any other era.
package position

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// prefix names the format, and keeps spreadsheets from taking the text for a number or a formula.
	prefix = "p1"
	// boundsMax keeps the text short. A copy that has parted from the tenant before that many eras counts as unrelated.
	boundsMax  = 16
	boundBytes = 16
	// beforeAll precedes all writes. It is not lower, because erasures and the versions just before them take 0 for "none".
	beforeAll = 2
)

// Position has a bound for each of the newest eras, the newest first. The first bound is the erasure's own timestamp.
type Position []bound

// bound says that an era's writes before a timestamp precede the erasure.
type bound struct{ era, before uint64 }

// idOf identifies an era. Domains and the ids of branches are random.
func idOf(era *vipkvpb.Era) uint64 { return era.Domain ^ era.Branch }

// Of returns the position of an erasure that a tenant has finished at a timestamp.
func Of(record *internalpb.TenantRecord, at uint64) (p Position) {
	eras := tenant.ErasOf(record)
	p = Position{{idOf(eras[len(eras)-1]), at}}
	for i := len(eras) - 2; i >= 0 && len(p) < boundsMax; i-- {
		p = append(p, bound{idOf(eras[i]), min(knownUntil(record, eras[i], eras[i+1])+1, at)})
	}
	return p
}

// knownUntil returns the timestamp up to which the writes of an era lie in a tenant's past. next is the era after it.
func knownUntil(record *internalpb.TenantRecord, era, next *vipkvpb.Era) uint64 {
	until := next.After
	if era.Domain == next.Domain {
		return until
	}
	if next.Domain == record.Keys.GetDomainId() { // the era of an imported tenant begins by the importing cluster's clock
		until = min(until, cmp.Or(record.Origin.GetAt(), until))
	}
	for _, s := range record.Successions { // the source has served until it was replaced
		if s.PredecessorDomain == era.Domain {
			until = max(until, s.At)
		}
	}
	return until
}

// Before returns the timestamp before which the writes of a tenant precede the erasure. date is the erasure's time by the calendar.
//
// A start from disk images begins no era, and may undo a jump of the time. Later writes then get lower timestamps than the
// erasure, and each copy of the tenant inherits them. So the date is always a bound too, which at worst spares too much.
func (p Position) Before(record *internalpb.TenantRecord, date uint64) uint64 {
	end := date
	for _, era := range slices.Backward(tenant.ErasOf(record)) {
		if i := slices.IndexFunc(p, func(b bound) bool { return b.era == idOf(era) }); i >= 0 {
			return max(min(p[i].before, end), beforeAll)
		}
		end = min(era.After+1, date)
	}
	// The writes before the first era come from a release that had no eras, and so no positions either.
	return max(min(p[0].before, end), beforeAll)
}

// checksum covers the user, because a later erasure's position in the wrong line of a list would erase too much.
func checksum(user string, bounds []byte) uint32 {
	return crc32.ChecksumIEEE(append([]byte(user), bounds...))
}

// Format returns the text of a user's position.
func (p Position) Format(user string) string {
	var b []byte
	for _, next := range p {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, next.era), next.before)
	}
	return prefix + base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(b, checksum(user, b)))
}

// Parse is the inverse of Format.
func Parse(user, text string) (p Position, err error) {
	digits, known := strings.CutPrefix(text, prefix)
	b, err := base64.RawURLEncoding.DecodeString(digits)
	n := len(b) - crc32.Size
	if !known || err != nil || n <= 0 || n > boundsMax*boundBytes || n%boundBytes != 0 || checksum(user, b[:n]) != binary.BigEndian.Uint32(b[n:]) {
		return nil, rpcerr.Invalid("position", "is not from an erasure of this user, or is damaged")
	}
	for next := range slices.Chunk(b[:n], boundBytes) {
		p = append(p, bound{binary.BigEndian.Uint64(next), binary.BigEndian.Uint64(next[8:])})
	}
	return p, nil
}
