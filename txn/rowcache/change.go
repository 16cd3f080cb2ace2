package rowcache

import (
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// narrowOpsMax is the number of writes above which a batch marks its wide stripe. It would otherwise mark most stripes,
// and so take the cache away from all tenants.
const narrowOpsMax = 2048

// Change is a batch whose proposal is in flight.
type Change struct {
	cache *Cache
	stamp Stamp
	batch storage.Batch
	wide  bool
}

// Begin announces an encoded batch before it is proposed under a stamp. The caller must call End on the result, and must
// not modify the batch until then.
func (c *Cache) Begin(stamp Stamp, batch []byte) Change {
	ch, ops := Change{cache: c, stamp: stamp}, 0
	ch.batch, _ = storage.Decode(batch) // replication refuses a malformed batch
	for range ch.batch.Ops {
		if ops++; ops > narrowOpsMax {
			ch.wide = true
			break
		}
	}
	for op := range ch.batch.Ops {
		ch.stripeOf(op).changing.Add(1)
	}
	return ch
}

// stripeOf returns a stripe that covers all keys of a write.
func (ch *Change) stripeOf(op storage.Op) *stripe {
	key, _, _ := keys.ParseData(op.Key)
	if ch.wide || op.Kind == storage.OpDeleteRange && !mvcc.InOneFamily(op.Key, op.Value) {
		return ch.cache.wideStripeOf(ch.stamp.Range, keys.TenantOf(key))
	}
	return ch.cache.stripeOf(key)
}

// End brings the cache up to date when the proposal has ended. applied is true if this store has applied the batch. If
// the outcome is unknown, the store must not pass for the range's leader until it is decided (see Options.Since).
func (ch *Change) End(applied bool) {
	c := ch.cache
	buffer := c.buffers.Get().(*[]byte)
	defer c.buffers.Put(buffer)
	// The deletions of versions come last. A head is replaced by deleting its version and writing a newer one, and its cell should
	// survive that in either order.
	for _, last := range [...]bool{false, true} {
		for op := range ch.batch.Ops {
			dropsVersion := op.Kind == storage.OpDelete && keys.Split(op.Key) < len(op.Key)
			if op.Kind != storage.OpDeleteRange && dropsVersion == last {
				ch.update(op, applied, buffer)
			}
		}
	}
	now := Tick(c.clock.Add(1))
	for op := range ch.batch.Ops {
		s := ch.stripeOf(op)
		if op.Kind == storage.OpDeleteRange {
			raise(&s.cleared, now)
		}
		raise(&s.changed, now)
		s.changing.Add(-1)
	}
}

// update applies a write of one engine key to its cell, if that is cached (I2).
func (ch *Change) update(op storage.Op, applied bool, buffer *[]byte) {
	key, ts, _ := keys.ParseData(op.Key)
	if ts > keys.NewestVersion { // the cache has no marks
		return
	}
	ch.updateConversation(key, ts, op, applied, buffer)
	ch.updatePage(key, ts, op, applied, buffer)
	of := mvcc.CellOf(key)
	if of.Class == mvcc.NoCache {
		return
	}
	ch.cache.classes[of.Class].cells.Update(key[:of.Length], func(old []byte) []byte {
		if applied && of.Sparse {
			return ch.updatedSparse(old, of, key, ts, op, buffer)
		}
		if old == nil || !applied || ts == 0 { // 0: an intent
			return nil
		}
		return ch.updated(old, of, key, ts, op, buffer)
	})
}

// updated returns the value of a cell after a write of a version, or nil if that is unknown.
func (ch *Change) updated(old []byte, of mvcc.Cell, key []byte, ts proto.Timestamp, op storage.Op, buffer *[]byte) []byte {
	var room [stampBytesMax]byte
	cached, ok := parseCell(old, ch.stamp.append(room[:0]))
	before, newest, after := cached.rows.find(key[of.Length:])
	switch {
	case !ok:
		return nil
	case cached.state == cellTooLarge && op.Kind == storage.OpSet, ts < newest.ts:
		return old
	case op.Kind == storage.OpDelete: // an older version may now be the newest, or the cell may have become small
		return nil
	}
	header := old[:len(old)-len(cached.rows)]
	if len(before)+len(after)+len(op.Value) > ch.cache.rowsBytesMax(of) {
		return nil
	}
	value := newRow(of, key, ts, op.Value).append(append(append((*buffer)[:0], header...), before...))
	*buffer = append(value, after...)
	return *buffer
}
