package coordinator

import (
	"hash/crc32"
	"sync/atomic"

	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/keys"
)

const (
	// lockedReadsMax is the greatest number of conditions that a transaction protects by lock-only intents.
	lockedReadsMax = 16
	// A key counts as hot for hotMillis after a transaction has read it, because the key may still have that
	// transaction's lock-only intent. Most transactions are settled within this time.
	hotMillis = 100
)

// recentReads remembers when this coordinator's transactions last read a key without writing it. It is a hash table.
// Each slot has the key's hash in its upper 32 bits, and the time in milliseconds in its lower 32 bits. Keys that share
// a slot evict each other. This is only a hint: a transaction is safe with and without lock-only intents.
type recentReads [4096]atomic.Uint64

// note records a read of a replicated key, and reports whether the key was hot.
func (r *recentReads) note(key []byte, millis int64) (hot bool) {
	hash := crc32.ChecksumIEEE(key)
	last := r[hash%uint32(len(r))].Swap(uint64(hash)<<32 | uint64(uint32(millis)))
	age := int32(uint32(millis) - uint32(last)) // negative if a newer transaction came first
	return uint32(last>>32) == hash && -hotMillis < age && age < hotMillis
}

// lockReads gives lock-only intents to the keys that the transaction has only read, by adding them to t.locks. It does
// so only if the transaction can then commit in one round (C6). It does nothing if one of these keys is hot or
// contended. Such a key probably has another transaction's intent, which would abort the attempt. lockReads must only
// be called for a first, parallel attempt.
func (t *transaction) lockReads() {
	if n := len(t.deferred); n == 0 || n > lockedReadsMax || len(t.locks) == 0 {
		return
	}
	var readKeys [][]byte
	conditions, size, hot := map[string][]int{}, 0, false
	for _, i := range t.deferred {
		name := t.req.Conditions[i].Key
		key := keys.Plain(t.tenant, name)
		if conditions[string(key)] == nil {
			readKeys, size = append(readKeys, key), size+len(name)
			hot = t.c.recentReads.note(key, t.beganMs) || hot
		}
		conditions[string(key)] = append(conditions[string(key)], i)
	}
	if !t.fitsOneRound(len(readKeys), size) ||
		(hot || t.c.contended.Any(readKeys)) && !fault.Buggify("lock-hot-reads") {
		return
	}
	for _, key := range readKeys {
		t.batches[0] = append(t.batches[0], len(t.locks))
		t.addLock(key)
		t.lockOnlyConditions = append(t.lockOnlyConditions, conditions[string(key)])
	}
	t.deferred, t.oneRound, t.bytes = nil, true, t.bytes+size
}
