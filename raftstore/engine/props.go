package engine

import (
	"encoding/binary"
	"math"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
)

// timeProperty is the name of the block property that records the smallest and largest timestamp in a block. Tables
// store this name, so the name must change if the property's meaning does.
const timeProperty = "vipkv.ts.1"

// newTimeCollector returns the collector that computes timeProperty.
func newTimeCollector() pebble.BlockPropertyCollector {
	return sstable.NewBlockIntervalCollector(timeProperty, timeMapper{}, nil)
}

// timeMapper gives each key its interval for timeProperty. A key with a suffix gets the interval that holds only its
// timestamp. A key without a suffix gets the interval of all timestamps, so that its block is never skipped. Tombstones
// are treated like other entries, because a tombstone must be skipped if and only if the version that it hides is
// skipped (I6).
type timeMapper struct{}

func (timeMapper) MapPointKey(key pebble.InternalKey, _ []byte) (sstable.BlockInterval, error) {
	n := keys.Split(key.UserKey)
	if n == len(key.UserKey) {
		return sstable.BlockInterval{Lower: 0, Upper: math.MaxUint64}, nil
	}
	ts := clampTime(uint64(keys.TimeOf(proto.Timestamp(^binary.BigEndian.Uint64(key.UserKey[n:])))))
	return sstable.BlockInterval{Lower: ts, Upper: ts + 1}, nil
}

func (timeMapper) MapRangeKeys(sstable.Span) (sstable.BlockInterval, error) {
	return sstable.BlockInterval{Lower: 0, Upper: math.MaxUint64}, nil // only for the deletion in rewrite
}

// clampTime limits ts, so that ts+1, the exclusive upper bound of an interval, does not overflow.
func clampTime(ts uint64) uint64 { return min(ts, math.MaxUint64-1) }

// iterOptions translates the options for Pebble. The timestamps become a filter on timeProperty.
func (e *pebbleEngine) iterOptions(o storage.IterOptions) *pebble.IterOptions {
	p := &pebble.IterOptions{LowerBound: o.Lower, UpperBound: o.Upper, UseL6Filters: e.filtersFit.Load()}
	if o.MaxTS != 0 {
		f := sstable.NewBlockIntervalFilter(timeProperty, clampTime(o.MinTS), clampTime(o.MaxTS)+1, nil)
		p.PointKeyFilters = []pebble.BlockPropertyFilter{f}
	}
	return p
}
