package judge

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/kv/client"
)

// Each read is tried up to dumpAttempts times, with a pause of dumpPause between attempts.
const (
	dumpAttempts = 20
	dumpPause    = 100 * time.Millisecond
)

// retry calls read until it succeeds, up to dumpAttempts times.
func retry[T any](ctx context.Context, read func() (T, error)) (result T, err error) {
	for range dumpAttempts {
		if result, err = read(); err == nil || ctx.Err() != nil {
			return result, err
		}
		time.Sleep(dumpPause)
	}
	return result, err
}

// ReadDump reads the final state of all tenants in a history, for check.Audit. stores maps each tenant to its store.
// The dump has the streams to which ops appended, and all versions of the existing keys that start with prefix. The
// caller must ensure three conditions. All clients have stopped, with no operation in flight. Only the history's
// workloads wrote keys with this prefix. No version has been garbage collected.
func ReadDump(
	ctx context.Context, stores map[string]workload.Store, ops []history.Op, prefix string,
) (*check.Dump, error) {
	d := &check.Dump{}
	for _, tenant := range slices.Sorted(maps.Keys(stores)) {
		r := dumper{d, stores[tenant], tenant}
		if err := errors.Join(r.addKeys(ctx, prefix), r.addStreams(ctx, ops)); err != nil {
			return nil, fmt.Errorf("read the final state of tenant %q: %w", tenant, err)
		}
	}
	return d, nil
}

// dumper adds the data of one tenant to a dump.
type dumper struct {
	*check.Dump
	store  workload.Store
	tenant string
}

// addKeys adds the keys that start with prefix. It lists the versions of each key newest first: a read just below one
// version finds the next older one.
func (d dumper) addKeys(ctx context.Context, prefix string) error {
	newest, err := retry(ctx, func() (client.ScanPage, error) {
		return workload.ScanPrefix(ctx, d.store, prefix)
	})
	for _, item := range newest.Items {
		k := check.DumpKey{Tenant: d.tenant, Key: string(item.Key)}
		for found := []client.Item{item}; len(found) > 0 && err == nil; {
			v := check.DumpVersion{Version: found[0].Version, Value: string(found[0].Value)}
			k.Versions = append(k.Versions, v)
			found, err = retry(ctx, func() ([]client.Item, error) {
				older, _, err := d.store.BatchGet(ctx, [][]byte{item.Key}, v.Version-1)
				return older, err
			})
			if len(found) > 0 && found[0].Version >= v.Version {
				return fmt.Errorf("%s: a read at timestamp %d saw the later version %d",
					k.Key, v.Version-1, found[0].Version)
			}
		}
		d.Keys = append(d.Keys, k)
	}
	return err
}

// addStreams adds the streams to which the operations have appended.
func (d dumper) addStreams(ctx context.Context, ops []history.Op) error {
	done := map[string]bool{}
	for _, op := range ops {
		if op.Kind != history.Append || op.Tenant != d.tenant || done[op.Key] {
			continue
		}
		done[op.Key] = true
		records, err := retry(ctx, func() ([]client.Record, error) {
			return workload.ReadStream(ctx, d.store, op.Key)
		})
		if err != nil {
			return fmt.Errorf("stream %s: %w", op.Key, err)
		}
		k := check.DumpKey{Tenant: d.tenant, Key: op.Key}
		for i, r := range records {
			if r.Seq != uint64(i+1) {
				return fmt.Errorf("stream %s: record %d follows record %d", op.Key, r.Seq, i)
			}
			k.Versions = append(k.Versions, check.DumpVersion{Version: r.Version, Value: r.ClientID})
		}
		d.Streams = append(d.Streams, k)
	}
	return nil
}
