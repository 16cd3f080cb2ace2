package mvcc

import (
	"encoding/binary"
	"fmt"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// BarriersPrefix is the prefix of the system tenant's keys that hold an internalpb.BarriersRecord.
const BarriersPrefix = "barriers/"

const (
	maxBarriers       = 16 // of one tenant
	maxOwnerBytes     = 64
	maxBarrierMillis  = 7 * 24 * 3600 * 1000 // limit from a barrier's timestamp to its expiry
	barrierGapMillis  = 250                  // minimum time between changes to a tenant's barriers
	barrierRetryNanos = barrierGapMillis * 1e6
	// barrierGapBytes is the size of a record for which barrierGapMillis must pass. Only holds make it larger.
	barrierGapBytes = 8 << 10
	// A BarriersRecord remembers released barriers, so that a delayed SetBarrier cannot restore them. maxReleased
	// limits their number. With at most one release per barrierGapMillis, each is remembered for over a minute. That is
	// longer than a delayed SetBarrier call can stay in flight.
	maxReleased = 256
)

// SafePoint returns the safe point of a tenant at the timestamp now. The barriers must have been read at now or later.
func SafePoint(
	now proto.Timestamp, historyMillis int64, barriers []*vipkvpb.Barrier,
) proto.Timestamp {
	safe := proto.MakeTimestamp(now.Physical()-historyMillis, 0)
	for _, b := range barriers {
		if b.ExpiresMs > now.Physical() {
			safe = min(safe, proto.Timestamp(b.At))
		}
	}
	return safe
}

// TenantSafePoint is PlainSafePoint, lowered by the holds of the tenant's consumers.
func TenantSafePoint(now proto.Timestamp, historyMillis int64, r *internalpb.BarriersRecord) proto.Timestamp {
	safe := PlainSafePoint(now, historyMillis, r)
	for _, h := range r.Consumers {
		if Holding(h, now.Physical()) {
			safe = min(safe, proto.Timestamp(h.HeldFrom))
		}
	}
	return safe
}

// PlainSafePoint is SafePoint for a tenant's record, whose history acts as a moving barrier.
func PlainSafePoint(now proto.Timestamp, historyMillis int64, r *internalpb.BarriersRecord) proto.Timestamp {
	safe := SafePoint(now, historyMillis, r.Barriers)
	if r.HistoryMs == 0 {
		return safe
	}
	return min(safe, max(SafePoint(now, min(r.HistoryMs, now.Physical()), nil), proto.Timestamp(r.HistoryFrom)))
}

// RecordedHistory returns how long the cluster has kept all versions at the timestamp now, in milliseconds. r is the system
// tenant's record, whose history is the cluster's setting. After that was raised, the result grows only as time passes.
func RecordedHistory(now proto.Timestamp, r *internalpb.BarriersRecord) int64 {
	return min(r.HistoryMs, now.Physical()-proto.Timestamp(r.HistoryFrom).Physical())
}

// keptHistory returns Env.HistoryMillis, or less if that was raised and older versions may be gone (I10).
func (e *eval) keptHistory() (int64, error) {
	record, _, err := e.readBarriers(barriersKey(uint32(proto.SystemTenant)), uint32(proto.SystemTenant))
	if err != nil || record.HistoryMs == 0 {
		return e.HistoryMillis, err
	}
	return min(e.HistoryMillis, RecordedHistory(e.Now, record)), nil
}

// initBarriersWrite makes c a write of a tenant's record that may call keptHistory, and returns the record's key.
func (c *Command) initBarriersWrite(tenant uint32) []byte {
	key := barriersKey(tenant)
	if c.initWrite(nil, nil, key); tenant != uint32(proto.SystemTenant) {
		c.Spans = append(c.Spans, pointSpan(barriersKey(uint32(proto.SystemTenant)), false))
	}
	return key
}

func (c *Command) barriers(r *internalpb.TenantBarriersRequest) error {
	switch s := r.Set; {
	case c.Tenant != proto.SystemTenant:
		return rpcerr.Invalid("barriers", "can be accessed only as the system tenant")
	case r.GetHistoryMs() < 0 || r.GetHistoryMs() > maxBarrierMillis && r.Tenant != uint32(proto.SystemTenant):
		return rpcerr.Invalid("history_ms", "must be between 0 and 7 days")
	case s == nil:
	case s.Owner == "" || len(s.Owner) > maxOwnerBytes:
		return rpcerr.Invalid("owner", "must have 1 to 64 bytes")
	case s.At == 0:
		return rpcerr.Invalid("at", "is required")
	case s.TtlMs <= 0:
		return rpcerr.Invalid("ttl_ms", "must be positive")
	}
	key := c.initBarriersWrite(r.Tenant)
	if r.Set != nil {
		c.Written = r.Set
	} else if r.Release != nil {
		c.Written = r.Release
	}
	c.run = func(e *eval) (gproto.Message, error) { return e.barriers(key, r) }
	return nil
}

// barriers makes the requested change in the record at key, and returns the tenant's barriers and safe point after the
// change.
func (e *eval) barriers(
	key []byte, r *internalpb.TenantBarriersRequest,
) (*vipkvpb.BarriersResponse, error) {
	before, last, err := e.readBarriers(key, r.Tenant)
	if err != nil {
		return nil, err
	}
	history, err := e.keptHistory()
	if err != nil {
		return nil, err
	}
	record := gproto.CloneOf(before)
	if r.Set != nil {
		err = e.setBarrier(record, r.Set, TenantSafePoint(e.Now, history, record))
	} else if r.Release != nil {
		releaseBarrier(record, r.Release)
	} else if r.HistoryMs != nil && *r.HistoryMs != record.HistoryMs {
		record.HistoryMs, record.HistoryFrom = *r.HistoryMs, uint64(TenantSafePoint(e.Now, history, record))
	}
	if err == nil && !gproto.Equal(record, before) {
		if err = e.throttleBarriers(&last); err == nil {
			err = e.writeBarriers(key, &last, record)
		}
	}
	return &vipkvpb.BarriersResponse{Barriers: record.Barriers, HistoryMs: record.HistoryMs,
		SafePoint: uint64(TenantSafePoint(e.Now, history, record))}, err
}

func barriersKey(tenant uint32) []byte {
	return keys.Plain(proto.SystemTenant, fmt.Appendf(nil, "%s%010d", BarriersPrefix, tenant))
}

// readBarriers returns a tenant's record without what has expired, and the current version of its key.
func (e *eval) readBarriers(key []byte, tenant uint32) (record *internalpb.BarriersRecord, last foundVersion, err error) {
	if last, err = e.lookup(key, 0); err != nil {
		return nil, last, err
	}
	now, record := e.Now.Physical(), &internalpb.BarriersRecord{Tenant: tenant}
	if last.exists(now) {
		_, value, err := e.open(&last.header, key, last.rest)
		if err != nil {
			return nil, last, err
		}
		if err := gproto.Unmarshal(value, record); err != nil {
			return nil, last, rpcerr.Integrity("a record of barriers is malformed")
		}
	}
	record.Barriers = slices.DeleteFunc(record.Barriers, func(b *vipkvpb.Barrier) bool { return b.ExpiresMs <= now })
	record.Consumers = slices.DeleteFunc(record.Consumers,
		func(h *internalpb.ConsumerHold) bool { return holdEndMillis(h)+endedHoldMillis <= now })
	return record, last, nil
}

// isBarrier returns a predicate that matches the barrier with the given owner and timestamp.
func isBarrier(owner string, at uint64) func(*vipkvpb.Barrier) bool {
	return func(b *vipkvpb.Barrier) bool { return b.Owner == owner && b.At == at }
}

func barrierHash(owner string, at uint64) uint64 {
	d := newDigester('b')
	d.bytes([]byte(owner))
	d.number(at)
	return binary.BigEndian.Uint64(d.sum())
}

// releaseBarrier removes a barrier from the record and remembers the release. It also remembers the release of a
// barrier that does not exist, because the SetBarrier that creates it may still be in flight.
func releaseBarrier(record *internalpb.BarriersRecord, r *vipkvpb.ReleaseBarrierRequest) {
	record.Barriers = slices.DeleteFunc(record.Barriers, isBarrier(r.Owner, r.At))
	if hash := barrierHash(r.Owner, r.At); !slices.Contains(record.Released, hash) {
		record.Released = append(record.Released, hash)
		record.Released = record.Released[max(0, len(record.Released)-maxReleased):]
	}
}

// setBarrier adds a barrier to the record, or renews it. It refuses a barrier below safe, the tenant's safe point (I10).
func (e *eval) setBarrier(record *internalpb.BarriersRecord, r *vipkvpb.SetBarrierRequest, safe proto.Timestamp) error {
	at, now := proto.Timestamp(r.At), e.Now.Physical()
	switch i := slices.IndexFunc(record.Barriers, isBarrier(r.Owner, r.At)); {
	case at < safe:
		return belowSafePoint(at, safe)
	case at > e.Now:
		return rpcerr.Invalid("at", "lies in the future")
	case r.TtlMs > at.Physical()+maxBarrierMillis-now:
		return rpcerr.Invalid("ttl_ms", "must end within 7 days after the barrier's timestamp")
	case i >= 0:
		record.Barriers[i].ExpiresMs = max(record.Barriers[i].ExpiresMs, now+r.TtlMs)
	case slices.Contains(record.Released, barrierHash(r.Owner, r.At)):
		return rpcerr.Invalid("owner", "already released a barrier at this timestamp; use another owner")
	case len(record.Barriers) >= maxBarriers:
		return rpcerr.TooLarge("list of barriers", len(record.Barriers)+1, maxBarriers)
	default:
		record.Barriers = append(record.Barriers,
			&vipkvpb.Barrier{Owner: r.Owner, At: r.At, ExpiresMs: now + r.TtlMs})
	}
	return nil
}

// throttleBarriers refuses a change of a record whose current version is too recent. Each change stores the whole record
// again in the system range, which cannot split. So a large record must wait longer.
func (e *eval) throttleBarriers(last *foundVersion) error {
	if e.Now.Physical() < last.ts.Physical()+barrierGapMillis*int64(1+last.size/barrierGapBytes) {
		return rpcerr.Throttled("the tenant's barriers have just been changed", barrierRetryNanos)
	}
	return nil
}

// writeBarriers stores record as the new version of key; last is the current version. The record has an expiry, so a
// deleted tenant leaves nothing behind.
func (e *eval) writeBarriers(
	key []byte, last *foundVersion, record *internalpb.BarriersRecord,
) error {
	// Keep the record until all its barriers have expired, and at least for HistoryMillis. By then the released
	// barriers are below the safe point, so they cannot be set again and need not be remembered.
	h := header{kind: kindPut, start: e.Now, expiry: e.Now.Physical() + e.HistoryMillis + 1}
	for _, b := range record.Barriers {
		h.expiry = max(h.expiry, b.ExpiresMs)
	}
	for _, c := range record.Consumers {
		h.expiry = max(h.expiry, holdEndMillis(c)+endedHoldMillis)
	}
	h.expiry = max(h.expiry, record.BackupsYieldedMs+endedHoldMillis)
	if record.HistoryMs != 0 {
		h.expiry = 0 // the deletion of the tenant resets its history
	}
	value, err := gproto.MarshalOptions{Deterministic: true}.Marshal(record)
	if err != nil {
		return fmt.Errorf("encode barriers: %w", err)
	}
	return e.write(key, last, &h, nil, value)
}
