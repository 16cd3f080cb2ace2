package judge

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/kv/client"
)

// Each read is tried up to dumpAttempts times, with a pause between.
const (
	dumpAttempts = 20
	dumpPause    = 100 * time.Millisecond
)

// again retries a read until it succeeds, up to dumpAttempts times.
func again[T any](ctx context.Context, read func() (T, error)) (result T, err error) {
	for range dumpAttempts {
		if result, err = read(); err == nil || ctx.Err() != nil {
			return result, err
		}
		time.Sleep(dumpPause)
	}
	return result, err
}

// recordsPage is the number of records read by one call.
const recordsPage = 1000

// ReadDump reads the final state of all tenants in a history, for check.Audit. stores has a store for each tenant.
// All clients must have stopped, and no operation may be in progress. It reads all versions of the keys with the
// prefix, so only the history's workloads may have written such keys, and no version may have been collected.
func ReadDump(
	ctx context.Context, stores map[string]workload.Store, ops []history.Op, prefix string,
) (*check.Dump, error) {
	d := &check.Dump{}
	streams := map[string]map[string]bool{}
	for i := range ops {
		tenant := ops[i].Tenant
		if streams[tenant] == nil {
			streams[tenant] = map[string]bool{}
		}
		if ops[i].Kind == history.Append {
			streams[tenant][ops[i].Key] = true
		}
	}
	for _, tenant := range slices.Sorted(maps.Keys(streams)) {
		s := stores[tenant]
		if s == nil {
			return nil, fmt.Errorf("read the final state: there is no store for tenant %q", tenant)
		}
		if err := dumpKeys(ctx, s, tenant, prefix, d); err != nil {
			return nil, fmt.Errorf("read the final state of tenant %q: %w", tenant, err)
		}
		for _, name := range slices.Sorted(maps.Keys(streams[tenant])) {
			k, err := dumpStream(ctx, s, name)
			if err != nil {
				return nil, fmt.Errorf("read stream %s of tenant %q: %w", name, tenant, err)
			}
			k.Tenant = tenant
			d.Streams = append(d.Streams, k)
		}
	}
	return d, nil
}

func dumpKeys(
	ctx context.Context, s workload.Store, tenant, prefix string, d *check.Dump,
) error {
	scan := client.ScanOptions{}
	if prefix != "" {
		scan.Start, scan.End = []byte(prefix), client.PrefixEnd([]byte(prefix))
	}
	for {
		page, err := again(ctx, func() (client.ScanPage, error) {
			return s.ScanPage(ctx, scan)
		})
		if err != nil {
			return err
		}
		for i := range page.Items {
			item := &page.Items[i]
			k := check.DumpKey{Tenant: tenant, Key: string(item.Key)}
			k.Versions = append(k.Versions, versionOf(item))
			if err := olderVersions(ctx, s, &k); err != nil {
				return err
			}
			d.Keys = append(d.Keys, k)
		}
		if scan.ResumeToken = page.ResumeToken; len(page.ResumeToken) == 0 {
			return nil
		}
	}
}

func versionOf(i *client.Item) check.DumpVersion {
	return check.DumpVersion{Version: i.Version, Value: string(i.Value)}
}

// olderVersions adds all versions before the oldest that k has.
func olderVersions(ctx context.Context, s workload.Store, k *check.DumpKey) error {
	for {
		oldest := k.Versions[len(k.Versions)-1].Version
		if oldest <= 1 {
			return nil
		}
		items, err := again(ctx, func() ([]client.Item, error) {
			found, _, err := s.BatchGet(ctx, [][]byte{[]byte(k.Key)}, oldest-1)
			return found, err
		})
		if err != nil {
			return err
		}
		if len(items) == 0 {
			return nil
		}
		if items[0].Version >= oldest {
			return fmt.Errorf("%s: a read at %d saw version %d", k.Key, oldest-1, items[0].Version)
		}
		k.Versions = append(k.Versions, versionOf(&items[0]))
	}
}

func dumpStream(ctx context.Context, s workload.Store, name string) (check.DumpKey, error) {
	k := check.DumpKey{Key: name}
	o := client.ReadOptions{Limit: recordsPage}
	for {
		page, err := again(ctx, func() (client.ReadPage, error) {
			return s.Read(ctx, name, o)
		})
		if err != nil {
			return k, err
		}
		for i := range page.Records {
			r := &page.Records[i]
			if o.After++; r.Seq != o.After {
				return k, fmt.Errorf("record %d follows record %d", r.Seq, o.After-1)
			}
			k.Versions = append(k.Versions, check.DumpVersion{Version: r.Version, Value: r.ClientID})
		}
		if !page.More || len(page.Records) == 0 {
			return k, nil
		}
	}
}
