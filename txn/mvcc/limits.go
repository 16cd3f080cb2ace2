package mvcc

import (
	"cmp"

	"github.com/vipkv/vipkv/proto/branch"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The limits of a request. Sizes are in bytes, times in milliseconds.
const (
	MaxKeyBytes        = 4096
	MaxValueBytes      = 1 << 20
	MaxPageBytes       = 4 << 20  // of a Scan, Read or BatchGet answer: keys, client ids and values
	maxRequestBytes    = 4 << 20  // of all records of an Append; of all keys and records of a Commit
	maxCommitBytes     = 16 << 20 // of all keys, values and records of a Commit
	maxCommitMutations = 100_000  // mutations plus conditions
	maxCommitAppends   = 128
	maxHeldLocks       = 100     // keys in LockRequest.Holds
	maxBatchKeys       = 1000    // of a BatchGet
	maxUnchanged       = 1000    // spans in CommitRequest.Unchanged
	maxUnchangedKeys   = 1 << 18 // keys that one command visits in all of these spans
	maxPageItems       = 10_000
	MaxAppendRecords   = 10_000
	maxClientIDBytes   = 256
	maxStreamNameBytes = 1024
	maxListItems       = 1000 // of a List, and of a BatchHead
	// TailBytesMax limits the total size of one stream's id blocks, counting engine keys and values. That is enough for
	// a stream that gets about 2,500 appends of one record a second.
	TailBytesMax = 32 << 20
	// maxBatchBytes bounds the size of one command's storage.Batch, as priceMutations estimates it.
	maxBatchBytes = 12 << 20
	// settleBytes is the size of the write batch at which a SettleRequest stops. The coordinator sends the remaining
	// keys in another request.
	settleBytes = 1 << 20
	// RequestWindowMillis is how long a request id or client id is accepted after it was issued (I7).
	RequestWindowMillis = reqid.WindowMillis
	// RequestAheadMillis is how far in the future a request id may have been issued.
	RequestAheadMillis = reqid.AheadMillis

	// Limits of the versions that one request may read to find out whether it is a duplicate.
	searchVersionsMax = 10_000
	searchBytesMax    = 16 << 20

	defaultScanItems   = 1000
	defaultReadItems   = 100
	maxScanVisits      = 1 << 16  // keys that one Scan command visits
	maxScanBytes       = 32 << 20 // bytes of their values
	maxTruncateRecords = 10_000   // records that one Truncate command deletes
	rangeDeleteMin     = 64       // at least this many deletes become one span deletion
	defaultListItems   = 100
	idBlockRecords     = 128      // an id block is written once there are this many open records
	idBlockBytes       = 16 << 10 // or once the open records reach this size
	evictBlocksMax     = 16       // usual limit of expired id blocks deleted per command
	minKeepMillis      = 60_000   // shortest retention time of a stream
	maxTTLMillis       = 100 * 366 * 24 * 3600 * 1000
)

func validKey(field string, key []byte) error {
	if len(key) == 0 {
		return rpcerr.Invalid(field, "must not be empty")
	}
	if len(key) > MaxKeyBytes {
		return rpcerr.TooLarge(field, len(key), MaxKeyBytes)
	}
	return nil
}

func validValue(value []byte) error {
	if len(value) > MaxValueBytes {
		return rpcerr.TooLarge("value", len(value), MaxValueBytes)
	}
	return nil
}

func validTTL(ttl int64) error {
	if ttl < 0 || ttl > maxTTLMillis {
		return rpcerr.Invalid("ttl_ms", "must be between 0 and 100 years")
	}
	return nil
}

func validRequestID(id *vipkvpb.RequestId) error {
	if id == nil {
		return nil
	}
	_, err := reqid.Parse(id.Id)
	return err
}

func validBatchGet(r *vipkvpb.BatchGetRequest) error {
	if len(r.Keys) > maxBatchKeys {
		return rpcerr.TooLarge("keys", len(r.Keys), maxBatchKeys)
	}
	for _, k := range r.Keys {
		if err := validKey("keys", k); err != nil {
			return err
		}
	}
	return nil
}

// pageRequest is a ScanRequest or a ReadRequest.
type pageRequest interface {
	GetLimit() uint32
	GetMaxBytes() uint32
}

func validPage(r pageRequest) error {
	if r.GetLimit() > maxPageItems {
		return rpcerr.TooLarge("limit", int(r.GetLimit()), maxPageItems)
	}
	if r.GetMaxBytes() > MaxPageBytes {
		return rpcerr.TooLarge("max_bytes", int(r.GetMaxBytes()), MaxPageBytes)
	}
	return nil
}

// pageLimits returns the maximum number of items and bytes in the page for r, with defaults for unset fields.
func pageLimits(r pageRequest, defaultItems int) (items, bytes int) {
	return cmp.Or(int(r.GetLimit()), defaultItems), cmp.Or(int(r.GetMaxBytes()), MaxPageBytes)
}

// validScan allows bounds one byte longer than a key: the next page starts at the last key followed by a zero byte.
func validScan(r *vipkvpb.ScanRequest) error {
	if n := max(len(r.Start), len(r.End)); n > MaxKeyBytes+1 {
		return rpcerr.TooLarge("key", n, MaxKeyBytes)
	}
	return validPage(r)
}

func validPut(r *vipkvpb.PutRequest) error {
	if err := validKey("key", r.Key); err != nil {
		return err
	}
	if err := validValue(r.Value); err != nil {
		return err
	}
	if err := validTTL(r.TtlMs); err != nil {
		return err
	}
	if r.IfAbsent && r.IfVersion != 0 {
		return rpcerr.Invalid("if_version", "contradicts if_absent")
	}
	return validRequestID(r.RequestId)
}

func validCommit(r *vipkvpb.CommitRequest) error {
	if n := len(r.Mutations) + len(r.Conditions); n > maxCommitMutations {
		return rpcerr.TooLarge("mutations", n, maxCommitMutations)
	} else if isEmptyCommit(r) {
		return rpcerr.Invalid("mutations", "must not be empty in a Commit without conditions or appends")
	}
	bytes, err := validAppends(r.Appends, maxCommitAppends)
	if err != nil {
		return err
	}
	inConversations, err := validConversations(r)
	if bytes += inConversations; err != nil {
		return err
	}
	for _, c := range r.Conditions {
		if err := validKey("conditions.key", c.GetKey()); err != nil {
			return err
		}
		bytes += len(c.Key)
	}
	if n := len(r.Unchanged); n > maxUnchanged {
		return rpcerr.TooLarge("unchanged", n, maxUnchanged)
	}
	for _, u := range r.Unchanged {
		if n := max(len(u.GetStart()), len(u.GetEnd())); n > MaxKeyBytes+1 {
			return rpcerr.TooLarge("unchanged", n, MaxKeyBytes)
		}
		if u.GetSince() == 0 || len(u.End) > 0 && string(u.Start) >= string(u.End) {
			return rpcerr.Invalid("unchanged", "needs a timestamp, and a start before its end")
		}
		bytes += len(u.Start) + len(u.End)
	}
	values, seen := 0, make(map[string]struct{}, len(r.Mutations))
	for _, m := range r.Mutations {
		if err := validMutation(m); err != nil {
			return err
		}
		if _, ok := seen[string(m.Key)]; ok {
			return rpcerr.Invalid("mutations.key", "appears twice")
		}
		seen[string(m.Key)] = struct{}{}
		bytes, values = bytes+len(m.Key), values+len(m.Value)
	}
	if bytes > maxRequestBytes { // the intent of the primary key lists all keys
		return rpcerr.TooLarge("keys and records of the request", bytes, maxRequestBytes)
	}
	if bytes+values > maxCommitBytes {
		return rpcerr.TooLarge("request", bytes+values, maxCommitBytes)
	}
	if price := priceAppends(r.Appends); price > maxBatchBytes {
		return rpcerr.TooLarge("stored size of the appends", price, maxBatchBytes)
	}
	return validRequestID(r.RequestId)
}

func isEmptyCommit(r *vipkvpb.CommitRequest) bool {
	return len(r.Mutations)+len(r.Conditions)+len(r.Unchanged)+len(r.Appends) == 0 && !HasConversations(r)
}

// fitsOneEntry reports whether a valid Commit is small enough to be one log entry.
//
// In a transaction over several ranges, each intent holds a copy of the primary key, which is the first key. The
// coordinator refuses a Commit if these copies are too large in total. The same Commit must also be refused in a single
// range, so fitsOneEntry returns false for it, which sends it to the coordinator. Otherwise one attempt could succeed,
// and a retry after a split could fail with a TooLargeError. The client would wrongly conclude from that error that no
// attempt has taken effect (rpcerr.ProvesNoEffect).
func fitsOneEntry(r *vipkvpb.CommitRequest) bool {
	if n := len(r.Mutations); n > 0 && n*len(r.Mutations[0].Key) > maxBatchBytes {
		return false
	}
	bytes := 0
	for _, m := range r.Mutations {
		bytes += len(m.Key) + len(m.Value)
	}
	return bytes <= maxRequestBytes && priceMutations(r) <= maxBatchBytes
}

func validMutation(m *vipkvpb.Mutation) error {
	if err := validKey("mutations.key", m.GetKey()); err != nil {
		return err
	}
	if err := validValue(m.Value); err != nil {
		return err
	}
	if m.Delete && (len(m.Value) > 0 || m.TtlMs != 0) {
		return rpcerr.Invalid("mutations.delete", "must not have a value or a time to live")
	}
	if m.Number != nil && (m.Delete || len(m.Value) > 0 || m.TtlMs != 0) {
		return rpcerr.Invalid("mutations.number", "cannot be combined with value, ttl_ms or delete")
	}
	return validTTL(m.TtlMs)
}

func validStream(name []byte) error {
	if len(name) == 0 {
		return rpcerr.Invalid("stream", "must not be empty")
	}
	if len(name) > maxStreamNameBytes {
		return rpcerr.TooLarge("stream", len(name), maxStreamNameBytes)
	}
	return nil
}

func validAppend(r *vipkvpb.AppendRequest) error {
	if err := validStream(r.GetStream()); err != nil {
		return err
	}
	if len(r.Records) == 0 {
		return rpcerr.Invalid("records", "must not be empty")
	}
	if len(r.Records) > MaxAppendRecords {
		return rpcerr.TooLarge("records", len(r.Records), MaxAppendRecords)
	}
	if !branch.ParseCondition(r.ExpectEpoch).Valid() {
		return rpcerr.Invalid("expect_epoch", "must be 16 bytes")
	}
	bytes := 0
	seen := make(map[string]struct{}, len(r.Records))
	for _, rec := range r.Records {
		id, body := rec.GetClientId(), rec.GetBody()
		if len(id) > maxClientIDBytes {
			return rpcerr.TooLarge("records.client_id", len(id), maxClientIDBytes)
		}
		if err := validValue(body); err != nil {
			return err
		}
		if _, ok := seen[id]; ok && id != "" {
			return rpcerr.Invalid("records.client_id", "appears twice")
		}
		seen[id] = struct{}{}
		bytes += len(id) + len(body)
	}
	if bytes > maxRequestBytes {
		return rpcerr.TooLarge("request", bytes, maxRequestBytes)
	}
	sentBytes := len(r.Stream) + bytes + recordFraming*len(r.Records)
	limit := min(appendRatioMax*sentBytes, appendSlackBytes+2*bytes)
	if price := priceAppend(r); price > limit {
		return rpcerr.TooLarge("stored size of the records and their stream names", price, limit)
	}
	return validRequestID(r.RequestId)
}

// validAppends checks the appends of one request, and returns the bytes of their names and records.
func validAppends(appends []*vipkvpb.AppendRequest, limit int) (bytes int, err error) {
	if len(appends) > limit {
		return 0, rpcerr.TooLarge("appends", len(appends), limit)
	}
	records, seen := 0, make(map[string]struct{}, len(appends))
	for _, r := range appends {
		if records += len(r.GetRecords()); records > MaxAppendRecords {
			return 0, rpcerr.TooLarge("records", records, MaxAppendRecords)
		}
		if err := validAppend(r); err != nil {
			return 0, err
		}
		if _, ok := seen[string(r.Stream)]; ok {
			return 0, rpcerr.Invalid("appends.stream", "appears twice")
		}
		seen[string(r.Stream)] = struct{}{}
		bytes += len(r.Stream)
		for _, rec := range r.Records {
			bytes += len(rec.GetClientId()) + len(rec.GetBody())
		}
	}
	return bytes, nil
}

// validWithoutIDs checks that the appends inside a Commit or BatchAppend have no request ids of their own.
func validWithoutIDs(appends []*vipkvpb.AppendRequest) error {
	for _, r := range appends {
		if r.RequestId != nil {
			return rpcerr.Invalid("appends.request_id", "must be unset; set it on the enclosing request")
		}
	}
	return nil
}

func validRecord(stream []byte, seq uint64) error {
	if seq == 0 {
		return rpcerr.Invalid("seq", "must be at least 1")
	}
	return validStream(stream)
}

// ValidKeep checks a retention time in milliseconds.
func ValidKeep(ms int64) error {
	if ms != 0 && (ms < minKeepMillis || ms > maxTTLMillis) {
		return rpcerr.Invalid("keep_ms", "must be between a minute and 100 years, or 0 for no limit")
	}
	return nil
}

func validRetain(r *vipkvpb.RetainRequest) error {
	if err := ValidKeep(r.KeepMs); err != nil {
		return err
	}
	if err := validStream(r.Stream); err != nil {
		return err
	}
	return validRequestID(r.RequestId)
}

func validReplace(r *vipkvpb.ReplaceRequest) error {
	if err := validRecord(r.Stream, r.Seq); err != nil {
		return err
	}
	if r.IfVersion == 0 {
		return rpcerr.Invalid("if_version", "must be the version of the record that was read")
	}
	if err := validValue(r.Body); err != nil {
		return err
	}
	return validRequestID(r.RequestId)
}

func validBatchHead(r *vipkvpb.BatchHeadRequest) error {
	if len(r.Streams) > maxListItems {
		return rpcerr.TooLarge("streams", len(r.Streams), maxListItems)
	}
	for _, name := range r.Streams {
		if err := validStream(name); err != nil {
			return err
		}
	}
	return nil
}

func validList(r *vipkvpb.ListRequest) error {
	if n := max(len(r.Prefix), len(r.After)); n > maxStreamNameBytes {
		return rpcerr.TooLarge("stream", n, maxStreamNameBytes)
	}
	if r.Limit > maxListItems {
		return rpcerr.TooLarge("limit", int(r.Limit), maxListItems)
	}
	return nil
}

func validRead(r *vipkvpb.ReadRequest) error {
	if err := validStream(r.Stream); err != nil {
		return err
	}
	return validPage(r)
}

func validTruncate(r *vipkvpb.TruncateRequest) error {
	if r.BeforeSeq == 0 {
		return rpcerr.Invalid("before_seq", "must be at least 1")
	}
	return validStream(r.Stream)
}
