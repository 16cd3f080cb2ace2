package keys

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/vipkv/vipkv/proto"
)

// journalByte begins the engine keys of the journal, which has the write batches of paired tenants. The rest of such a key
// is a replicated key, the anchor, with a timestamp. An entry belongs to the range that holds its anchor, so a split or a
// merge moves none.
const journalByte = dataByte + 1

// Staged is set in the timestamps of the entries that a standby has received from its primary.
const Staged proto.Timestamp = markBit

// Anchor returns the anchor of the entries that a range adds for a tenant: the tenant's first key in the range.
func Anchor(t proto.TenantID, rangeStart []byte) []byte {
	if prefix := TenantPrefix(t); bytes.Compare(rangeStart, prefix) < 0 {
		return prefix
	}
	return rangeStart
}

// Journal returns the engine key of an entry of the journal.
func Journal(anchor []byte, ts proto.Timestamp) []byte {
	k := Version(anchor, ts)
	k[0] = journalByte
	return k
}

// ParseJournal is ParseData for a result of Journal or JournalSpan.
func ParseJournal(k []byte) (anchor []byte, ts proto.Timestamp, err error) {
	n := Split(k)
	if n < 2 || k[0] != journalByte || k[n-1] != Sentinel {
		return nil, 0, fmt.Errorf("not a key of the journal: %x", k)
	}
	if n < len(k) {
		ts = proto.Timestamp(^binary.BigEndian.Uint64(k[n:]))
	}
	return k[1 : n-1], ts, nil
}

// JournalSpan is DataSpan for the entries of the journal whose anchors lie in a span.
func JournalSpan(start, end []byte) (lower, upper []byte) {
	lower, upper = DataSpan(start, end)
	lower[0]++
	upper[0]++
	return lower, upper
}

// EngineSpans yields the bounds of all that is stored for a span of replicated keys: its data, and then its journal.
func EngineSpans(start, end []byte) func(yield func(lower, upper []byte) bool) {
	return func(yield func(lower, upper []byte) bool) {
		_ = yield(DataSpan(start, end)) && yield(JournalSpan(start, end))
	}
}
