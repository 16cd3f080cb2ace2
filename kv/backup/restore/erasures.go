package restore

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/proto/label"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// erasures has the users whom EraseUser has erased, each with the time of the last erasure. An erasure holds for all of
// the tenant's streams, because a successor may not know each one that the user was in at the moment.
type erasures map[string]uint64

// covers reports whether a user's membership, record or annotation from a timestamp is erased. A user may come back after an erasure.
func (e erasures) covers(user string, ts uint64) bool { return ts < e[user] }

// digest changes with each further erasure, also of a user who was erased before. It is stored in the tenant's origin, so it
// covers only the times, from which no id can be guessed.
func (e erasures) digest() string {
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, slices.Sorted(maps.Values(e)))))
}

// collect adds the erasures of a run whose rows are newer than a timestamp.
func (e erasures) collect(members pages, after uint64) error {
	return eachRow(members, func(row *vipkvpb.Change) {
		if user := row.Member.GetUser(); row.Erased && row.Version > after {
			e[user] = max(e[user], row.Member.GetVersion())
		}
	})
}

// collectOvertaking adds the erasures that wrote after the end of a run, but before it was read. The run may have passed
// some of the user's rows before the erasure reached them.
//
// Their rows have the run's end as their version. An erasure's own time may be earlier, above all if a replacement repeats it.
func (e erasures) collectOvertaking(members pages, end uint64) error {
	return e.collect(members, end-1)
}

// inferErasures adds the senders of those records that a later run has without their sender. It finds the erasures that
// happened between two chains, whose own rows the cluster has not kept until the second one began.
//
// A known erasure that explains a record keeps its time. If a replacement has repeated it, the record's own time is later.
// backdated is true if an inferred erasure is only known to reach a time before the moment.
func (s state) inferErasures() (backdated bool, err error) {
	known, records := maps.Clone(s.erased), newMerge(s.runs(frame.Records), s.at)
	for row := records.newest(); row != nil; row = records.newest() {
		rec := row.Record
		if _, at := s.redacted.find(row.Key, rec); at != 0 && rec.Sender != "" && !known.covers(rec.Sender, appendedAt(rec)) {
			s.erased[rec.Sender] = max(s.erased[rec.Sender], at+1)
		}
	}
	for user, at := range s.erased {
		backdated = backdated || at != known[user] && at <= s.at
	}
	return backdated, records.err
}

// applyLater removes from a record what a later redaction or erasure has removed.
func (s state) applyLater(stream []byte, rec *vipkvpb.Record) {
	redacted, anonymousAt := s.redacted.find(stream, rec)
	if rec.Sender != "" && (anonymousAt != 0 || s.erases(rec.Sender, appendedAt(rec))) {
		if before := max(anonymousAt+1, s.erased[rec.Sender]); before <= rec.Version { // its version would date the erasure too late
			rec.ErasedBefore = &before
		}
		redacted, rec.Sender, rec.ClientId = true, "", ""
	}
	if redacted {
		rec.State, rec.Body, rec.AppendedVersion = vipkvpb.RecordState_RECORD_REDACTED, nil, appendedAt(rec)
		rec.Labels = label.Set(label.AfterRedaction(rec.Labels.GetItems()))
	}
}
