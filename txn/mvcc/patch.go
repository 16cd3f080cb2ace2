package mvcc

import (
	"bytes"
	"errors"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file reads and writes the stored rows of a paired tenant. It knows no kind of row, and opens no envelope.

// storedPageBytes is the size at which a page of stored rows ends.
const storedPageBytes = 1 << 20

// ownKey returns the replicated key in an engine key, which must belong to the command's tenant.
func (c *Command) ownKey(field string, k []byte) ([]byte, error) {
	key, _, err := keys.ParseData(k)
	if err != nil || len(key) < keys.TenantLength || keys.TenantOf(key) != c.Tenant {
		return nil, rpcerr.Invalid(field, "has a key that is not the tenant's")
	}
	return key, nil
}

func (c *Command) storedRows(r *internalpb.JournalRowsRequest) error {
	// A write may change rows outside its latches, so the command waits for all writes of the tenant.
	whole := Span{Start: keys.TenantPrefix(c.Tenant), End: tenantLimit(c.Tenant)}
	lower, upper := keys.DataSpan(whole.Start, whole.End)
	if len(r.From) > 0 {
		lower = r.From
	}
	if len(r.Until) > 0 {
		upper = r.Until
	}
	first, err := c.ownKey("from", lower)
	if err == nil {
		_, err = c.ownKey("until", upper)
	}
	c.Kind, c.Spans, c.Route.Key = KindLatest, []Span{whole}, first
	c.run = func(e *eval) (gproto.Message, error) { return e.storedRows(first, lower, upper) }
	return err
}

// storedRows returns the first page of the engine keys in [lower, upper). first is the replicated key in lower.
func (e *eval) storedRows(first, lower, upper []byte) (*internalpb.JournalRowsResponse, error) {
	it, err := e.iter()
	if err := errors.Join(err, e.checkInRange(first)); err != nil {
		return nil, err
	}
	var rows storage.Batch
	_, next := keys.DataSpan(e.Start, e.End)
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		k, v := it.Item()
		if keys.Compare(k, upper) >= 0 || rows.SizeBytes() >= storedPageBytes {
			next = bytes.Clone(k)
			break
		}
		rows.Set(k, v)
	}
	if keys.Compare(next, upper) >= 0 {
		next = nil
	}
	return &internalpb.JournalRowsResponse{Rows: rows.Bytes(), Next: next}, nil
}

// patch parses a patch. Nothing else writes a standby, so its patches in a range latch one key, and small ones can share log
// entries with those of other tenants.
func (c *Command) patch(r *internalpb.PatchRequest) error {
	b, err := storage.Decode(r.Batch)
	if err != nil || b.SizeBytes() == 0 {
		return rpcerr.Invalid("patch", "is empty or malformed")
	}
	var last storage.Op
	for op := range b.Ops {
		key, err := c.ownKey("patch", op.Key)
		span := op.Kind == storage.OpDeleteRange
		if err == nil && span {
			_, err = c.ownKey("patch", op.Value)
		}
		switch {
		case err != nil:
			return err
		case keys.Compare(op.Key, last.Key) <= 0, span && keys.Compare(op.Value, op.Key) <= 0,
			last.Kind == storage.OpDeleteRange && keys.Compare(op.Key, last.Value) < 0:
			return rpcerr.Invalid("patch", "has writes that overlap, or are not in order")
		case last.Key == nil:
			c.Route.Key = key
		}
		last, c.OwnEntry, c.AddsData = op, c.OwnEntry || span, c.AddsData || op.Kind == storage.OpSet
	}
	c.initWrite(nil, nil, keys.TenantPrefix(c.Tenant))
	c.Price = len(r.Batch)
	first := c.Route.Key
	c.run = func(e *eval) (gproto.Message, error) { return &internalpb.PatchResponse{}, e.patch(first, &b) }
	return nil
}

// patch makes the writes of b, which begin at the replicated key first. If it stops at the end of the range or at a limit,
// e.resume is the engine key from which on they remain to be made.
func (e *eval) patch(first []byte, b *storage.Batch) error {
	it, err := e.iter()
	if err := errors.Join(err, e.checkInRange(first)); err != nil {
		return err
	}
	_, end := keys.DataSpan(e.Start, e.End)
	var erased uint64
	for op := range b.Ops {
		if keys.Compare(op.Key, end) >= 0 || erased >= eraseBytesMax {
			e.resume = op.Key
			return nil
		}
		if op.Kind != storage.OpDeleteRange {
			e.patchRow(it, op)
			continue
		}
		if keys.Compare(end, op.Value) < 0 {
			op.Value, e.resume = end, end
		}
		stopped, size, err := e.eraseSpan(op.Key, op.Value, 0)
		if erased += size; stopped != nil {
			e.resume = stopped
		}
		if err != nil || e.resume != nil {
			return err
		}
	}
	return nil
}

// patchRow sets or deletes an engine key, which may or may not exist.
func (e *eval) patchRow(it storage.Iter, op storage.Op) {
	found := it.SeekPrefixGE(op.Key)
	if found {
		k, v := it.Item()
		if found = bytes.Equal(k, op.Key); found {
			e.delta -= int64(len(k) + len(v))
		}
	}
	if op.Kind == storage.OpSet {
		e.set(op.Key, op.Value)
	} else if found {
		e.batch.Delete(op.Key)
	}
}

// openRecordsMax bounds a stream's open records, each of which takes over 32 bytes with its key. idBlockRecords does not,
// because it counts only unexpired ids.
const openRecordsMax = idBlockBytes / 32

// precedesOpenRecords reports whether so many records follow the record seq that it cannot be an open one, whatever the
// stream's head says. A standby may get a stream's records before its head.
func (e *eval) precedesOpenRecords(s streamKeys, seq uint64) (bool, error) {
	it, err := e.iter()
	if err != nil {
		return false, err
	}
	size, far, end := 0, keys.Data(s.record(seq+openRecordsMax)), keys.Data(s.row(0))
	for ok := it.SeekGE(keys.Data(s.record(seq))); ok; ok = it.Next() {
		k, v := it.Item()
		if keys.Compare(k, end) >= 0 {
			break
		}
		if isPlainRecord(v) {
			size += len(v)
		}
		if keys.Compare(k, far) >= 0 || size >= 2*idBlockBytes { // a rotation may have made the records longer
			return true, nil
		}
	}
	return false, nil
}
