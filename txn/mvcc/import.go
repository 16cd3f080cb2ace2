package mvcc

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/label"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the commands of Conversations.Import, which appends records with senders and original times.
//
// EraseUser finds a user's records through the index, so each sender needs an entry there. A member has one. For any other
// sender, the caller first writes one with an IndexSendersRequest. An erasure deletes an entry only if the entry has not
// changed since before it erased the stream, and it leaves a tombstone in the stream's tail. So the append is safe unless
// that tombstone is newer than the entry.

// RecordTimeMs returns the time by which Seek and retention go, in milliseconds since 1970 (I14).
func RecordTimeMs(r *vipkvpb.Record) int64 { return cmp.Or(r.TimeMs, AppendTimeMs(r)) }

// AppendTimeMs returns the time at which a record was appended, in milliseconds since 1970.
func AppendTimeMs(r *vipkvpb.Record) int64 {
	return proto.Timestamp(cmp.Or(r.AppendedVersion, r.Version)).Physical()
}

func (c *Command) importRecords(r *internalpb.ImportRecordsRequest) error {
	if err := c.append(r.Append); err != nil {
		return err
	}
	before := int64(0)
	for _, rec := range r.Append.Records {
		timeMs := cmp.Or(rec.GetTimeMs(), math.MaxInt64) // a record without a time gets the present
		if timeMs < before {
			return rpcerr.Invalid("records.time_ms", "must be positive, and not before that of the previous record")
		}
		if err := label.Check("records.labels", rec.GetLabels().GetItems()...); err != nil {
			return err
		}
		if before = timeMs; rec.GetSender() == "" {
			continue
		}
		if err := ValidUser("records.sender", rec.Sender); err != nil {
			return err
		}
		c.Price += len(rec.Sender)
	}
	c.Written = r
	c.run = func(e *eval) (gproto.Message, error) { return e.importRecords(r) }
	return nil
}

func (e *eval) importRecords(r *internalpb.ImportRecordsRequest) (resp *internalpb.ImportRecordsResponse, err error) {
	a, err := e.newAppender(r.Append.Stream)
	if err != nil {
		return nil, err
	}
	a.imports, resp = true, &internalpb.ImportRecordsResponse{}
	if resp.Appended, err = a.check(r.Append); err != nil || resp.Appended != nil {
		return resp, err
	}
	if err := a.checkOriginalTimes(r.Append.Records); err != nil {
		return nil, err
	}
	if resp.Unindexed, err = a.unindexed(r); err != nil || len(resp.Unindexed) > 0 {
		return resp, err
	}
	resp.Appended, err = a.write(r.Append)
	return resp, err
}

// checkOriginalTimes fails if ordered records would break the order of the stream's times, now or at its next append (I14).
func (a *appender) checkOriginalTimes(records []*vipkvpb.Record) error {
	if slices.ContainsFunc(records, func(rec *vipkvpb.Record) bool { return rec.GetTimeMs() > a.Now.Physical() }) {
		return a.conflict("the time of a record lies in the future")
	}
	first := records[0].GetTimeMs()
	if first == 0 || !a.h.exists() || a.h.floor > a.h.last {
		return nil
	}
	f, err := a.lookup(a.keys.record(a.h.last), 0) // in the tail range (I5)
	if err != nil {
		return err
	} else if f.ts == 0 {
		return errMissingRecord(a.h.last)
	}
	newest, err := a.recordAt(a.keys, a.h.last, &f, true)
	if err == nil && first < RecordTimeMs(newest) {
		return a.conflict(fmt.Sprintf("the first record is %d ms older than the stream's newest one", RecordTimeMs(newest)-first))
	}
	return err
}

// unindexed returns nil if the index is known to have all senders. Otherwise it returns all that are no members, in order.
func (a *appender) unindexed(r *internalpb.ImportRecordsRequest) (strangers []string, err error) {
	senders := make([]string, 0, len(r.Append.Records))
	for _, rec := range r.Append.Records {
		if rec.GetSender() != "" {
			senders = append(senders, rec.Sender)
		}
	}
	slices.Sort(senders)
	// Garbage collection may have removed a tombstone up to the safe point.
	indexedAt, complete := proto.Timestamp(r.IndexedAt), true
	for _, user := range slices.Compact(senders) {
		f, err := a.lookup(a.keys.ofUser(user, keys.OfMember), 0)
		if err != nil {
			return nil, err
		}
		if f.ts == 0 || f.kind == kindTombstone {
			_, indexed := slices.BinarySearch(r.Indexed, user)
			strangers, complete = append(strangers, user), complete && indexed && indexedAt > max(f.ts, a.SafePoint)
		}
	}
	if complete {
		return nil, nil
	}
	return strangers, nil
}

func (c *Command) indexSenders(r *internalpb.IndexSendersRequest) error {
	c.Kind, c.OneRange, c.AddsData, c.Written = KindWrite, true, true, r
	for i, user := range r.Users {
		if err := ValidUser("users", user); err != nil {
			return err
		} else if i > 0 && r.Users[i-1] >= user {
			return rpcerr.Invalid("users", "must be ordered, without repeats")
		}
		key := keys.Index(c.Tenant, keys.Left.Entry(user, r.Stream))
		c.Spans, c.Price = append(c.Spans, pointSpan(key, true)), c.Price+len(key)+versionOverhead
	}
	if len(r.Users) == 0 {
		return rpcerr.Invalid("users", "must not be empty")
	}
	c.run = func(e *eval) (gproto.Message, error) {
		for _, s := range c.Spans {
			if err := e.checkInRange(s.Start); err != nil {
				return nil, err
			}
			last, err := e.lookup(s.Start, 0)
			if err == nil {
				err = e.write(s.Start, &last, &header{kind: kindPut, start: e.Now}, nil, nil)
			}
			if err != nil {
				return nil, err
			}
		}
		return &internalpb.IndexSendersResponse{Version: uint64(e.Now)}, nil
	}
	return validStream(r.Stream)
}
