package workloadtest

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/keys"
)

// read calls f under the lock with the tenant and the timestamp to read at: t and at, where 0 means now. The faults
// Foreign and Stale (only if at is 0) change these arguments, but not the timestamp that read returns for the client.
func (t *tenant) read(ctx context.Context, at uint64, f func(*tenant, uint64)) (uint64, error) {
	c, reported := t.c, at
	err := c.call(ctx, func() error {
		reported = cmp.Or(at, c.nextLocked())
		from, actual := t, reported
		if c.chanceLocked(c.faults.Stale) && at == 0 {
			actual = staleAt()
		}
		if c.chanceLocked(c.faults.Foreign) {
			from = c.order[(slices.Index(c.order, t)+1)%len(c.order)]
		}
		f(from, actual)
		return nil
	})
	return reported, err
}

// appendItemLocked appends the item of a key to items, if the key exists at readTS.
func (t *tenant) appendItemLocked(items []client.Item, key []byte, readTS uint64) []client.Item {
	if t.c.chanceLocked(t.c.faults.Torn) {
		readTS = min(readTS, staleAt())
	}
	if v := t.newestLocked(key, readTS); v.ts != 0 {
		return append(items, client.Item{Key: key, Value: t.c.garbledLocked(v.value), Version: v.ts})
	}
	return items
}

// garbledLocked returns a copy of a value, with one bit flipped if the fault Garbled occurs.
func (c *Cluster) garbledLocked(value []byte) []byte {
	value = bytes.Clone(value)
	if len(value) > 0 && c.chanceLocked(c.faults.Garbled) {
		value[len(value)-1] ^= 1
	}
	return value
}

// Get implements workload.Store.
func (t *tenant) Get(ctx context.Context, key []byte) (got client.Item, err error) {
	_, err = t.read(ctx, 0, func(from *tenant, readTS uint64) {
		v := from.newestLocked(key, readTS)
		got = client.Item{Key: key, Value: t.c.garbledLocked(v.value), Version: v.ts}
	})
	if err == nil && got.Version == 0 {
		err = client.ErrNotFound
	}
	return got, err
}

// BatchGet implements workload.Store.
func (t *tenant) BatchGet(
	ctx context.Context, keys [][]byte, at uint64,
) (got []client.Item, _ uint64, err error) {
	at, err = t.read(ctx, at, func(from *tenant, readTS uint64) {
		for _, k := range keys {
			got = from.appendItemLocked(got, k, readTS)
		}
	})
	return got, at, err
}

// ScanPage implements workload.Store. It returns all items in one page.
func (t *tenant) ScanPage(
	ctx context.Context, o client.ScanOptions,
) (page client.ScanPage, err error) {
	page.At, err = t.read(ctx, o.At, func(from *tenant, readTS uint64) {
		outside := func(k string) bool { return !keys.Within([]byte(k), o.Start, o.End) }
		span := slices.DeleteFunc(slices.Collect(maps.Keys(from.keys)), outside)
		slices.Sort(span)
		for _, k := range span {
			page.Items = from.appendItemLocked(page.Items, []byte(k), readTS)
		}
		page.Items = limited(page.Items, o.Limit, o.Reverse)
	})
	return page, err
}

// limited returns a copy of items, reversed if requested, and then cut to the limit (0: none).
func limited[T any](items []T, limit int, reverse bool) []T {
	if items = slices.Clone(items); reverse {
		slices.Reverse(items)
	}
	return items[:min(len(items), cmp.Or(limit, len(items)))]
}

// Read implements workload.Store.
func (t *tenant) Read(
	ctx context.Context, name string, o client.ReadOptions,
) (page client.ReadPage, err error) {
	_, err = t.read(ctx, 0, func(from *tenant, readTS uint64) {
		all := from.streams[name]
		last := uint64(len(all))
		for last > 0 && all[last-1].Version > readTS { // an edit raises the version of an earlier record
			last--
		}
		wanted := all[min(o.After, last):last]
		page.Records = limited(wanted, o.Limit, o.Reverse)
		page.Head.LastSeq, page.More = last, len(page.Records) < len(wanted)
		for i, r := range page.Records {
			page.Records[i].Body = t.c.garbledLocked(r.Body)
		}
	})
	return page, err
}
