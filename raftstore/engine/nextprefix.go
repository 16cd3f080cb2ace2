package engine

import "github.com/vipkv/vipkv/proto/keys"

// NextPrefix implements storage.Iter.
//
// In Pebble 2.1.7, a NextPrefix that cannot read a block inside a range deletion reports no error, and skips the table's
// keys up to the deletion's end (https://github.com/cockroachdb/pebble/pull/5035). So the move fails if any read of a
// table has failed meanwhile. The check can go once Pebble has that fix.
func (i *pebbleIter) NextPrefix() bool {
	if !i.valid {
		return false
	}
	// Seek instead in a read-only store, which does not record failed reads; in builds whose assertions would panic on
	// the hidden error; and under a bound with a suffix, which Pebble's NextPrefix refuses.
	if i.e == nil || pebbleAsserts || keys.Split(i.upper) != len(i.upper) {
		k := i.it.Key()
		i.seekBuf = immediateSuccessor(i.seekBuf[:0], k[:keys.Split(k)])
		return i.SeekGE(i.seekBuf)
	}
	before := i.e.failedRead.Load()
	ok := i.it.NextPrefix()
	if failed := i.e.failedRead.Load(); failed != before {
		i.err = *failed
	}
	return i.finishMove(ok)
}
