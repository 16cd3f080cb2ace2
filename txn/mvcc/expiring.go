package mvcc

import (
	"math/bits"
	"slices"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// expiring is a histogram of the bytes of values by their expiry time, sorted by time. It is stored in the range's
// state, as Past.expiring. A Walk normally visits only recently written keys, so it would miss values that have expired
// since. It uses the histogram to decide when to scan the whole range instead. The counts are estimates: a value may be
// replaced or deleted before it expires, and both sides of a split keep the whole histogram.
type expiring []*internalpb.Expiring

const (
	expiringMax = 16 // maximum number of entries
	// A walk scans the whole range when 1/expiredDivisor of the range's bytes have expired, or when any value has been
	// expired for expiredWaitMillis.
	expiredDivisor    = 8
	expiredWaitMillis = 24 * 3600 * 1000
)

// needsFullScan reports whether enough has expired by now (Unix milliseconds) to justify a scan of the whole range.
// size is the range's size in bytes.
func (x expiring) needsFullScan(now int64, size uint64) bool {
	expired := uint64(0)
	for _, e := range x {
		if int64(e.UntilMs) <= now {
			expired += e.Bytes
		}
	}
	return expired > 0 &&
		(expired >= size/expiredDivisor || now-int64(x[0].UntilMs) >= expiredWaitMillis)
}

// add records a value of the given size in bytes. expiry must be after now; both are in Unix milliseconds. So that
// values can share entries, add rounds the expiry up by at most an eighth of the time left. If there are more than
// expiringMax entries, it merges the two neighbours with the fewest bytes.
func (x expiring) add(expiry, now int64, size uint64) expiring {
	step := int64(1) << max(0, bits.Len64(uint64(expiry-now))-4)
	until := uint64((expiry + step - 1) / step * step)
	i, found := slices.BinarySearchFunc(x, until, func(e *internalpb.Expiring, t uint64) int {
		return int(int64(e.UntilMs) - int64(t))
	})
	if found {
		x[i].Bytes += size
		return x
	}
	x = slices.Insert(x, i, &internalpb.Expiring{UntilMs: until, Bytes: size})
	if len(x) <= expiringMax {
		return x
	}
	least := 0
	for i := range len(x) - 1 {
		if x[i].Bytes+x[i+1].Bytes < x[least].Bytes+x[least+1].Bytes {
			least = i
		}
	}
	x[least+1].Bytes += x[least].Bytes
	return slices.Delete(x, least, least+1)
}
