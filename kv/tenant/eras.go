package tenant

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/starts"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file identifies a record among the copies of a tenant. Its stream, number and time are not enough, because two copies may
// serve at once. Each clone, restore, import, promotion and recovery therefore begins an era, which has only one writer. Two
// copies have the same append if they also had the same era at its time.
//
// docs/internals/histories.md explains eras, branches and successions with an example.

// erasMax bounds Eras. The oldest ones are forgotten.
const erasMax = 256

// Eras are the eras of a tenant, ordered by their start. It is unknown who wrote before the first one.
type Eras []*vipkvpb.Era

// ErasOf returns a tenant's eras. The first one of its own domain follows from its origin, and need not be stored.
func ErasOf(record *internalpb.TenantRecord) Eras {
	stored, o := Eras(record.GetEras()), record.GetOrigin()
	own := &vipkvpb.Era{Domain: record.GetKeys().GetDomainId(), After: o.GetAt()}
	if len(stored) > 0 && stored[len(stored)-1].Domain == own.Domain {
		return stored
	}
	if o != nil && len(o.DomainIds) == 0 { // the streams of an export are newer than its timestamp
		own.After = max(own.After, record.HistoryFrom)
	}
	return stored.with(own)
}

// beginEra begins the era of a record's new branch. after must separate the stored appends from all later ones.
func beginEra(record *internalpb.TenantRecord, after uint64) {
	record.Eras = ErasOf(record).with(&vipkvpb.Era{Domain: record.Keys.GetDomainId(), Branch: record.Branch.Id, After: after})
}

// with returns the eras that began before next, followed by next.
func (e Eras) with(next *vipkvpb.Era) Eras {
	all := append(slices.Clone(e.before(next.After)), next)
	return all[max(0, len(all)-erasMax):]
}

func (e Eras) before(ts uint64) Eras {
	n, _ := slices.BinarySearchFunc(e, ts, func(era *vipkvpb.Era, ts uint64) int { return cmp.Compare(era.After, ts) })
	return e[:n]
}

// at returns the era of a timestamp, or nil if that is unknown.
func (e Eras) at(ts uint64) *vipkvpb.Era {
	if e = e.before(ts); len(e) > 0 {
		return e[len(e)-1]
	}
	return nil
}

func (e Eras) validate() error {
	if len(e) > erasMax || !slices.IsSortedFunc(e, func(a, b *vipkvpb.Era) int { return cmp.Compare(a.After, b.After) }) {
		return rpcerr.Invalid("eras", fmt.Sprintf("must be at most %d, the oldest first", erasMax))
	}
	if slices.ContainsFunc(e, func(era *vipkvpb.Era) bool { return !starts.List(era.Starts).Valid() }) {
		return rpcerr.Invalid("eras", fmt.Sprintf("must each have at most %d starts, the oldest first", starts.Max+1))
	}
	return nil
}

// Translate limits the records and members of another copy, which has the eras source, to what they prove about the tenant with
// the eras e. It changes rows in place.
//
// It drops the records that only the other copy has. It also dates a former primary's erasures back to the promotion, because no
// clock can prove that the user has not signed up again since. A record that has the time of its erasure is dated back to that.
func (e Eras) Translate(rows []*vipkvpb.Change, source Eras) []*vipkvpb.Change {
	for _, row := range rows {
		if rec := row.Record; rec.GetErasedBefore() != 0 {
			rec.AppendedVersion, rec.Version = cmp.Or(rec.AppendedVersion, rec.Version), min(rec.Version, *rec.ErasedBefore-1)
		}
	}
	Redate(rows, func(ts uint64) uint64 {
		if theirs := source.at(ts); theirs != nil {
			for _, own := range e {
				if own.Domain == theirs.Domain && own.Branch != 0 && own.After > theirs.After {
					return min(ts, own.After+1)
				}
			}
		}
		return ts
	})
	return slices.DeleteFunc(rows, func(row *vipkvpb.Change) bool {
		appended := row.Record.GetAppendedVersion()
		own, theirs := e.at(appended), source.at(appended)
		return own != nil && theirs != nil && (own.Domain != theirs.Domain || own.Branch != theirs.Branch)
	})
}

// Backdate corrects the records that another copy has changed before it replaced a tenant. The replacement may have repeated an
// erasure then, whose user had come back long before. Such a record gets the latest time that certainly precedes the erasure,
// provided that the tenant with the eras e still has its sender. source and successions are those of the other copy.
//
// A promoted tenant repeats its former primary's erasures at any later time. So a record from before a branch proves no erasure
// after that branch.
func (e Eras) Backdate(rows []*vipkvpb.Change, source Eras, successions []*vipkvpb.Succession) {
	for _, row := range rows {
		rec := row.Record
		writer := source.at(rec.GetVersion())
		if writer == nil || rec.GetState() != vipkvpb.RecordState_RECORD_REDACTED {
			continue
		}
		rec.AppendedVersion = cmp.Or(rec.AppendedVersion, rec.Version)
		next := slices.IndexFunc(successions, func(s *vipkvpb.Succession) bool {
			return s.At >= rec.Version && (s.SuccessorDomain == writer.Domain || s.PredecessorDomain == writer.Domain)
		})
		if next >= 0 && successions[next].SuccessorDomain == writer.Domain {
			rec.Version = min(rec.Version, max(rec.AppendedVersion, e.inheritedUntil(successions[:next+1])))
		}
		rec.Version = min(rec.Version, e.nextBranch(rec.AppendedVersion), source.nextBranch(rec.AppendedVersion))
	}
}

// nextBranch returns the time of the first promotion or recovery after an append, or math.MaxUint64.
func (e Eras) nextBranch(appended uint64) uint64 {
	for _, era := range e {
		if era.Branch != 0 && era.After >= appended {
			return era.After
		}
	}
	return math.MaxUint64
}

// RepeatedUntil returns the latest time at which a promoted copy with the eras source can have dated an erasure that it has
// repeated for its former primary. That primary has the eras e, and has lost its writes between two timestamps. The result is
// math.MaxUint64 if the promotion has begun no era.
func (e Eras) RepeatedUntil(source Eras, lostAfter, lostUntil uint64) uint64 {
	for _, era := range e.before(lostUntil) {
		if era.Branch != 0 { // the sites may have overtaken each other several times
			lostAfter = max(lostAfter, era.After+1)
		}
	}
	// Translate dates a row back to the era's first timestamp, and the erasure that a record shows lies one further.
	return min(source.nextBranch(lostAfter), math.MaxUint64-2) + 2
}

// BranchedBefore reports whether a promotion or a recovery precedes a timestamp.
func (e Eras) BranchedBefore(ts uint64) bool { return e.nextBranch(0) < ts }

// inheritedUntil returns the time up to which the tenant has the writes that predecessors made while they served. The unknown
// writer before the first era counts as one of them.
func (e Eras) inheritedUntil(successions []*vipkvpb.Succession) uint64 {
	until, end := e[0].After, uint64(math.MaxUint64)
	for _, era := range slices.Backward(e) {
		for _, s := range successions {
			if s.PredecessorDomain == era.Domain {
				until = max(until, min(s.At, end))
			}
		}
		end = era.After
	}
	return until
}

// Redate converts the times at which records and members were changed. Those of the appends stay.
func Redate(rows []*vipkvpb.Change, convert func(uint64) uint64) {
	for _, row := range rows {
		if rec := row.Record; rec != nil {
			rec.AppendedVersion, rec.Version = cmp.Or(rec.AppendedVersion, rec.Version), convert(rec.Version)
		} else if row.Member != nil {
			row.Member.Version = convert(row.Member.Version)
		}
	}
}
