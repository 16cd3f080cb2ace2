package observe

import (
	"context"
	"fmt"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// Split splits a tenant's ranges at the given keys. It returns these keys with the tenant's prefix, which are the start
// keys of the new ranges.
func (v *View) Split(ctx context.Context, tenant string, at ...[]byte) ([][]byte, error) {
	a, err := v.Admin(ctx)
	if err != nil {
		return nil, err
	}
	var starts [][]byte
	for _, k := range at {
		start, err := v.fullKey(ctx, tenant, k)
		if err == nil {
			_, err = a.SplitRange(ctx, start)
		}
		if err != nil {
			return nil, fmt.Errorf("split at key %q: %w", k, err)
		}
		starts = append(starts, start)
	}
	return starts, nil
}

// SplitAndWait is like Split, and also waits until the cluster reports the new ranges.
func (v *View) SplitAndWait(ctx context.Context, tenant string, at ...[]byte) ([][]byte, error) {
	starts, err := v.Split(ctx, tenant, at...)
	if err != nil {
		return nil, err
	}
	return starts, v.WaitRanges(ctx, v.timeout, "wait for the new ranges", func(ranges Ranges) string {
		if have := len(ranges.StartingAt(starts)); have < len(starts) {
			return fmt.Sprintf("%d of %d exist", have, len(starts))
		}
		return ""
	})
}

// fullKey prepends the tenant's prefix to key. The bounds of ranges are keys of this form.
func (v *View) fullKey(ctx context.Context, tenant string, key []byte) ([]byte, error) {
	a, err := v.Admin(ctx)
	if err != nil {
		return nil, err
	}
	t, err := a.GetTenant(ctx, tenant)
	if err != nil {
		return nil, err
	}
	return keys.Plain(proto.TenantID(t.Id), key), nil
}

// LeaderOf returns the node that leads the range of a tenant's key. It waits until there is a leader.
func (v *View) LeaderOf(ctx context.Context, tenant string, key []byte) (node int, err error) {
	full, err := v.fullKey(ctx, tenant, key)
	if err != nil {
		return 0, err
	}
	label := fmt.Sprintf("wait for a leader of the range of key %q", key)
	err = v.WaitRanges(ctx, v.timeout, label, func(ranges Ranges) string {
		for _, r := range ranges {
			if keys.Within(full, r.Start, r.End) && r.LeaderStore != 0 {
				node = int(r.LeaderStore)
				return ""
			}
		}
		return fmt.Sprintf("no leader yet; %d ranges are reported", len(ranges))
	})
	return node, err
}
