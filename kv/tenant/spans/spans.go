// Package spans divides a pass over a tenant's stored rows, so that several ranges can work on it at once.
//
// A pass keeps the spans of engine keys that it has yet to cover. Ranges only suggest where to cut them. So a list of ranges that
// is out of date can make a pass slower, but cannot make it miss a row.
package spans

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Range is a range as the placement driver has last heard of it.
type Range struct {
	Start  []byte // a replicated key
	Leader proto.StoreID
	Bytes  uint64 // with those of other tenants
}

// Ranges are those of one tenant, in the order of their keys. All but the first start at a key of the tenant.
type Ranges []Range

// Lister returns the ranges of a tenant.
type Lister func(context.Context, proto.TenantID) (Ranges, error)

// NewLister returns a Lister whose cost follows the tenant's ranges, and not the cluster's.
func NewLister(
	rangeOf func(ctx context.Context, key []byte) (*internalpb.Descriptor, error),
	view func(context.Context, *internalpb.ClusterViewRequest) (*internalpb.ClusterViewResponse, error),
) Lister {
	return func(ctx context.Context, t proto.TenantID) (Ranges, error) {
		start, end := keys.TenantPrefix(t), append(keys.TenantPrefix(t), 0xFF)
		first, err := rangeOf(ctx, start)
		for limit := 16; err == nil; limit *= 8 {
			var page *internalpb.ClusterViewResponse
			page, err = view(ctx, &internalpb.ClusterViewRequest{RangesFrom: first.Start, RangesLimit: uint32(limit)})
			if err == nil && (len(page.Ranges) < limit || bytes.Compare(page.Ranges[limit-1].Range.Desc.Start, end) >= 0) {
				return within(page.Ranges, start, end), nil
			}
		}
		return nil, fmt.Errorf("list the ranges: %w", err)
	}
}

func within(statuses []*internalpb.RangeStatus, start, end []byte) Ranges {
	all := Ranges{{Start: start}}
	for _, s := range statuses {
		d := s.Range.Desc
		if r := (Range{d.Start, proto.StoreID(s.LeaderStore), s.Range.Bytes}); keys.Within(start, d.Start, d.End) {
			all[0] = r
		} else if keys.Within(d.Start, start, end) {
			all = append(all, r)
		}
	}
	slices.SortFunc(all, func(a, b Range) int { return bytes.Compare(a.Start, b.Start) })
	return slices.CompactFunc(all, func(a, b Range) bool { return bytes.Equal(a.Start, b.Start) })
}

// Bytes returns the sum of the ranges' sizes.
func (all Ranges) Bytes() (sum uint64) {
	for _, r := range all {
		sum += r.Bytes
	}
	return sum
}

// Borders returns the replicated keys that divide the ranges into at most n parts of similar size.
func (all Ranges) Borders(n int) (borders [][]byte) {
	total, before, part := all.Bytes()+uint64(len(all)), uint64(0), uint64(0)
	for _, r := range all {
		if own := before * uint64(n) / total; own > part {
			borders, part = append(borders, r.Start), own
		}
		before += r.Bytes + 1
	}
	return borders
}

// Pending has the spans that a pass has yet to cover, sorted and disjoint. The spans are immutable.
type Pending []*internalpb.RowSpan

// Encode returns the fields of a record. All rows below next are covered, so a reader that knows only next misses nothing.
func (p Pending) Encode() (next []byte, spans []*internalpb.RowSpan) {
	switch {
	case len(p) == 0:
		return nil, nil
	case len(p) == 1 && len(p[0].Until) == 0:
		return p[0].From, nil
	}
	return p[0].From, p
}

// Decode is the inverse of Encode for a pass that has not ended.
func Decode(next []byte, spans []*internalpb.RowSpan) Pending {
	if len(spans) == 0 {
		return Pending{{From: next}}
	}
	return spans
}

// Rest returns what is left of a span from the engine key next on, or nil. An empty next stands for the tenant's end.
func Rest(s *internalpb.RowSpan, next []byte) *internalpb.RowSpan {
	if len(next) == 0 || len(s.Until) > 0 && keys.Compare(next, s.Until) >= 0 {
		return nil
	}
	return &internalpb.RowSpan{From: next, Until: s.Until}
}
