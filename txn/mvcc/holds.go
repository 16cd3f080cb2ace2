package mvcc

import (
	"bytes"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file has the holds in a tenant's BarriersRecord (gate version.Lifecycle).

const (
	maxConsumers         = 256 // holds of one tenant
	maxConsumerNameBytes = 1024
	maxConsumerInfoBytes = 512
	// endedHoldMillis is how long a record remembers a hold that has ended or yielded.
	endedHoldMillis = maxBarrierMillis
)

func holdEndMillis(h *internalpb.ConsumerHold) int64 {
	return proto.Timestamp(h.At).Physical() + h.KeepMs
}

// Holding reports whether a consumer's hold is in force at a time, in milliseconds since 1970.
func Holding(h *internalpb.ConsumerHold, nowMillis int64) bool {
	return !h.Yielded && nowMillis < holdEndMillis(h)
}

func validHold(h *internalpb.ConsumerHold) error {
	switch {
	case len(h.GetName()) == 0 || len(h.Name) > maxConsumerNameBytes:
		return rpcerr.Invalid("cursor", "must have 1 to 1,024 bytes")
	case len(h.Info) > maxConsumerInfoBytes:
		return rpcerr.TooLarge("description of a consumer", len(h.Info), maxConsumerInfoBytes)
	case h.At == 0:
		return rpcerr.Invalid("at", "is required")
	case h.KeepMs <= 0 || h.KeepMs > maxBarrierMillis:
		return rpcerr.Invalid("hold", "must be positive, and at most 7 days")
	}
	return nil
}

func (c *Command) holds(r *internalpb.TenantHoldsRequest) error {
	if c.Tenant != proto.SystemTenant {
		return rpcerr.Invalid("holds", "can be accessed only as the system tenant")
	}
	for _, h := range r.Set {
		if err := validHold(h); err != nil {
			return err
		}
	}
	key := c.initBarriersWrite(r.Tenant)
	c.run = func(e *eval) (gproto.Message, error) { return e.holds(key, r) }
	return nil
}

// holds makes the requested changes in the record at key, and returns the tenant's holds after them.
func (e *eval) holds(key []byte, r *internalpb.TenantHoldsRequest) (*internalpb.TenantHoldsResponse, error) {
	before, last, err := e.readBarriers(key, r.Tenant)
	if err != nil {
		return nil, err
	}
	history, err := e.keptHistory()
	if err != nil {
		return nil, err
	}
	record := gproto.CloneOf(before)
	safe := TenantSafePoint(e.Now, history, before)
	record.Consumers = slices.DeleteFunc(record.Consumers, func(h *internalpb.ConsumerHold) bool {
		return slices.ContainsFunc(r.Release, func(name []byte) bool { return bytes.Equal(name, h.Name) }) &&
			!changedSince(r.Seen, before.Consumers, h.Name)
	})
	for _, h := range r.Set {
		if changedSince(r.Seen, before.Consumers, h.Name) {
			continue
		}
		if err := e.setHold(record, h, safe); err != nil {
			return nil, err
		}
	}
	if !gproto.Equal(record, before) { // a yield is never throttled, or a tenant could keep it away
		if err := e.throttleBarriers(&last); err != nil {
			return nil, err
		}
	}
	e.yield(record, r, PlainSafePoint(e.Now, history, record))
	if !gproto.Equal(record, before) {
		err = e.writeBarriers(key, &last, record)
	}
	return &internalpb.TenantHoldsResponse{Consumers: record.Consumers, NowMs: e.Now.Physical(),
		SafePoint: uint64(TenantSafePoint(e.Now, history, record))}, err
}

// changedSince reports whether seen has a hold of that name which is not among the stored ones.
func changedSince(seen, stored []*internalpb.ConsumerHold, name []byte) bool {
	named := func(h *internalpb.ConsumerHold) bool { return bytes.Equal(h.GetName(), name) }
	i, j := slices.IndexFunc(seen, named), slices.IndexFunc(stored, named)
	return i >= 0 && (j < 0 || !gproto.Equal(seen[i], stored[j]))
}

// setHold adds a consumer's hold to the record, or replaces it. The hold begins no earlier than safe (I10).
func (e *eval) setHold(record *internalpb.BarriersRecord, h *internalpb.ConsumerHold, safe proto.Timestamp) error {
	now := e.Now.Physical()
	if h.At > uint64(e.Now) {
		return rpcerr.Invalid("at", "lies in the future")
	}
	set := &internalpb.ConsumerHold{Name: h.Name, At: h.At, KeepMs: h.KeepMs, Info: h.Info,
		HeldFrom: max(h.At, uint64(safe)), SetMs: now}
	i, found := slices.BinarySearchFunc(record.Consumers, h.Name,
		func(h *internalpb.ConsumerHold, name []byte) int { return bytes.Compare(h.Name, name) })
	if found {
		if old := record.Consumers[i]; old.At != h.At || old.KeepMs != h.KeepMs || !bytes.Equal(old.Info, h.Info) {
			set.Yielded = old.Yielded && h.At <= old.At
			record.Consumers[i] = set
		}
		return nil
	}
	ended := slices.IndexFunc(record.Consumers, func(h *internalpb.ConsumerHold) bool { return !Holding(h, now) })
	if len(record.Consumers) >= maxConsumers {
		if ended < 0 {
			return rpcerr.TooLarge("list of consumers", len(record.Consumers)+1, maxConsumers)
		}
		if record.Consumers = slices.Delete(record.Consumers, ended, ended+1); ended < i {
			i--
		}
	}
	record.Consumers = slices.Insert(record.Consumers, i, set)
	return nil
}

// yield ends the holds that the request names. It spares the consumers that are within the tenant's history, which begins
// at plain, because their holds keep nothing.
func (e *eval) yield(record *internalpb.BarriersRecord, r *internalpb.TenantHoldsRequest, plain proto.Timestamp) {
	for _, h := range record.Consumers {
		if Holding(h, e.Now.Physical()) && h.HeldFrom <= r.YieldConsumers && h.HeldFrom < uint64(plain) {
			h.Yielded = true
		}
	}
	if until := min(r.YieldBackups, uint64(e.Now)); until > record.BackupsYielded {
		record.BackupsYielded, record.BackupsYieldedMs = until, e.Now.Physical()
	}
}
