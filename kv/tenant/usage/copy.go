package usage

import (
	"bytes"
	"context"
	"fmt"
	"hash/fnv"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	dayHours = 24
	// A page of ReadDay ends after copyItemsMax records, which are less than 1 MiB, or after copyScansMax scans.
	copyItemsMax = 3000
	copyScansMax = 64
	// A page with copyItemsMin records ends with its hour, so that the usage of later hours does not change it.
	copyItemsMin = 100
	// A scan asks for scanItems records, or for seekItems if it looks for some tenants only.
	scanItems = 1000
	seekItems = 64
)

// DayPage is a part of one day's stored records.
type DayPage struct {
	Items   []*vipkvpb.Item
	Cursor  []byte // empty: this is the day's last page
	NextDay uint32 // in the last page: the next day with usage of any tenant; 0: none
	// Version changes when one of the records is written. It depends on the times of the writes, and not on their content.
	Version uint64
}

// ReadDay returns the records of a day since 1970, for Merge in another cluster. names selects tenants; empty: all.
func ReadDay(ctx context.Context, store Store, day uint32, names []string, cursor []byte) (p DayPage, err error) {
	if day >= hourMax/dayHours {
		return p, rpcerr.Invalid("usage_day", "is too late")
	}
	start, end := hourPrefix(int64(day)*dayHours), hourPrefix(int64(day+1)*dayHours)
	if len(cursor) > 0 {
		if bytes.Compare(cursor, start) < 0 || bytes.Compare(cursor, end) >= 0 {
			return p, rpcerr.Invalid("cursor", "does not belong to this day")
		}
		start = cursor
	}
	wanted, limit := selectionOf(names), uint32(scanItems)
	if len(wanted) > 0 {
		limit = seekItems
	}
	versions, hour := fnv.New64a(), int64(0)
	for scans := 0; bytes.Compare(start, end) < 0; scans++ {
		if len(p.Items) >= copyItemsMax || scans == copyScansMax {
			p.Cursor = start
			return p, nil
		}
		items, err := firstItems(ctx, store, &vipkvpb.ScanRequest{Start: start, End: end, Limit: limit})
		if err != nil {
			return p, err
		}
		start = end
		for _, item := range items {
			id, err := parseKey(item.Key)
			if err != nil {
				return p, err
			}
			if start = wanted.skip(id); start != nil {
				continue
			}
			if len(p.Items) >= copyItemsMin && id.hour != hour {
				p.Cursor = hourPrefix(id.hour)
				return p, nil
			}
			_, _ = fmt.Fprintln(versions, item.Version) // a hash does not fail
			hour, p.Version = id.hour, versions.Sum64()
			item.Version, start, p.Items = 0, keyAfter(item.Key), append(p.Items, item)
		}
	}
	later, err := firstItems(ctx, store, &vipkvpb.ScanRequest{Start: end, End: hourPrefix(hourMax), Limit: 1, KeysOnly: true})
	if len(later) == 0 {
		return p, err
	}
	id, err := parseKey(later[0].Key)
	p.NextDay = uint32(id.hour / dayHours)
	return p, err
}

func keyAfter(key []byte) []byte { return append(slices.Clip(key), 0) }

// selection has tenants' names, each with a slash, in the order of their keys. If empty, it selects all tenants.
type selection []string

func selectionOf(names []string) (s selection) {
	for _, name := range names {
		s = append(s, name+"/")
	}
	slices.Sort(s)
	return s
}

// skip returns nil if a row is selected, and otherwise the next key that may be.
func (s selection) skip(id rowID) []byte {
	switch i, found := slices.BinarySearch(s, id.name+"/"); {
	case found || len(s) == 0:
		return nil
	case i < len(s):
		return append(hourPrefix(id.hour), s[i]...)
	}
	return append(hourPrefix(id.hour+1), s[0]...)
}

// Merge stores the items of a DayPage. Their keys name the process that counted them, and its totals only grow, so
// Merge keeps the larger of two records. Pages can therefore be merged in any order, and nothing is counted twice.
func Merge(ctx context.Context, store Store, items []*vipkvpb.Item, nowMs int64) error {
	var puts []*vipkvpb.Mutation
	var stored []*vipkvpb.Item // the next records from the current item on
	for more, rest := true, items; len(rest) > 0; rest = rest[1:] {
		item := rest[0]
		for len(stored) > 0 && bytes.Compare(stored[0].Key, item.Key) < 0 {
			stored = stored[1:]
		}
		_, err := parseKey(item.Key)
		if err == nil && len(stored) == 0 && more {
			stored, err = firstItems(ctx, store, &vipkvpb.ScanRequest{Start: item.Key, End: keyAfter(items[len(items)-1].Key), Limit: seekItems})
			more = len(stored) > 0
		}
		wanted := item.ExpiresMs > nowMs
		if err == nil && wanted && len(stored) > 0 && bytes.Equal(stored[0].Key, item.Key) {
			wanted, err = supersedes(item, stored[0])
		}
		if err != nil {
			return err
		}
		if wanted {
			puts = append(puts, &vipkvpb.Mutation{Key: item.Key, Value: item.Value, TtlMs: item.ExpiresMs - nowMs})
		}
	}
	return store.Write(ctx, puts...)
}

// supersedes reports whether a process has written one total after another.
func supersedes(item, other *vipkvpb.Item) (bool, error) {
	var progress [2][]uint64
	for i, it := range []*vipkvpb.Item{item, other} {
		var r internalpb.UsageRecord
		if err := gproto.Unmarshal(it.Value, &r); err != nil {
			return false, fmt.Errorf("read %s: %w", it.Key, err)
		}
		progress[i] = []uint64{r.Units, r.Requests, r.Refusals, r.ReceivedBytes, r.SentBytes, uint64(r.StoredAtMs)}
	}
	return slices.Compare(progress[0], progress[1]) > 0, nil
}
