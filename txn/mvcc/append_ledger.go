package mvcc

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A tail block cannot be split, so a row called the ledger bounds the size of a stream's remembered ids.
//
// One member of a conversation may take all of RememberedBytesMax, and remembered ids cannot be given up. So a conversation
// has a reserve for the senders who have taken little. To tell them apart, each sender gets a ledger too, but only while the
// stream's ledger is above sharesFromBytes. Appends without a sender count as one sender.

const (
	// rowLedger has the bytes of the rows of rowRemembered, by the time at which they expire. In the key of a sender's
	// ledger, a hash of the user follows (gate version.Users).
	rowLedger = 'b'

	// RememberedBytesMax limits the unexpired rows of one stream's remembered ids, counting engine keys and values.
	RememberedBytesMax = 16 << 20
	reserveBytes       = RememberedBytesMax
	sharesFromBytes    = RememberedBytesMax / 2
	// A sender may use the reserve while its ledger has at most one of reserveShares parts of what is left.
	reserveShares = 16

	// ledgerStepMillis is the unit to which a ledger rounds expiry times up. So it has at most 15 entries.
	ledgerStepMillis = 12 * 3600 * 1000
	// An entry has an expiry (8 bytes), and the size of the rows that have expired by then (8 bytes).
	ledgerEntryBytes = 16
)

// ledger is the next version of a ledger's row.
type ledger struct {
	key, value []byte // key is an engine key
	used       int64  // bytes of the unexpired ids, without the new ones
	waitMillis int64  // until the first of them expire
}

// ledgerWith reads the ledger at a key, and adds rows that expire at the given time. It writes nothing.
func (a *appender) ledgerWith(key []byte, size, expiry int64) (ledger, error) {
	stored, ts, _, err := a.row(key)
	switch {
	case err != nil:
		return ledger{}, err
	case ts >= a.Now:
		return ledger{}, errTimestampOrder(a.Now, ts)
	case len(stored)%ledgerEntryBytes != 0:
		return ledger{}, errMalformed("ledger of remembered ids", stored)
	}
	be, now := binary.BigEndian, a.Now.Physical()
	expiry += ledgerStepMillis - expiry%ledgerStepMillis
	h := header{kind: kindRow, start: a.Now, expiry: expiry}
	var entries []byte
	used, atExpiry, soonest := int64(0), size, expiry
	for entry := range slices.Chunk(stored, ledgerEntryBytes) {
		until, bytes := int64(be.Uint64(entry)), int64(be.Uint64(entry[8:]))
		if until <= now {
			continue
		}
		used, soonest, h.expiry = used+bytes, min(soonest, until), max(h.expiry, until)
		if until == expiry {
			atExpiry += bytes
		} else {
			entries = append(entries, entry...)
		}
	}
	entries = be.AppendUint64(be.AppendUint64(entries, uint64(expiry)), uint64(atExpiry))
	return ledger{keys.Version(key, a.Now), append(h.append(nil), entries...), used, soonest - now}, nil
}

// charge adds rows that expire at the given time to the ledgers. If they do not fit, it fails with Throttled for a member,
// and otherwise with TailFull.
func (a *appender) charge(size, expiry int64) error {
	if size > RememberedBytesMax {
		return rpcerr.TooLarge("stored size of the client ids", int(size), RememberedBytesMax)
	}
	all, err := a.ledgerWith(a.keys.row(rowLedger), size, expiry)
	if err != nil {
		return err
	}
	fits := all.used+size <= RememberedBytesMax
	if a.Users && a.h.members > 0 && all.used+size > sharesFromBytes {
		own, err := a.ledgerWith(a.hashedRow(rowLedger, []byte(a.sender)), size, expiry)
		if err != nil {
			return err
		}
		fits = fits || own.used+size <= (RememberedBytesMax+reserveBytes-all.used)/reserveShares
		if !fits && a.sender != "" {
			return &rpcerr.ThrottledError{Throttled: &vipkvpb.Throttled{RetryAfterMs: all.waitMillis,
				Reason: fmt.Sprintf("the conversation remembers %d bytes of client ids, and this user's share is used up; "+
					"send without remember_ms, and give each retry the client id of the first attempt", all.used)}}
		}
		a.set(own.key, own.value) // an error below discards it
	}
	if !fits {
		return &rpcerr.TailFullError{TailFull: &vipkvpb.TailFull{
			Bytes: uint64(all.used), Limit: RememberedBytesMax, RetryAfterMs: all.waitMillis}}
	}
	a.set(all.key, all.value)
	return nil
}
