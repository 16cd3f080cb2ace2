package keymap

import (
	"bytes"
	"context"
	"fmt"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// tenantsKeepMs is how long the set of tenants is reused, because listing thousands of them is costly.
const tenantsKeepMs = 10_000

// tenants returns the tenants that are not deleted. The result is shared, and must not be changed.
func (r *Recorder) tenants(ctx context.Context, nowMs int64) (map[proto.TenantID]bool, error) {
	r.mu.Lock()
	tenants, ageMs := r.mu.tenants, nowMs-r.mu.tenantsMs
	r.mu.Unlock()
	if tenants != nil && 0 <= ageMs && ageMs < tenantsKeepMs {
		return tenants, nil
	}
	tenants, err := r.cfg.Tenants(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the key map: %w", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.tenants, r.mu.tenantsMs = tenants, nowMs
	return tenants, nil
}

// HideDeleted returns a copy of a column in which a tenant that does not exist has its load, but none of its keys. The
// users in the index of inboxes are hidden too, because they may have been erased.
func HideDeleted(c *vipkvpb.KeyMapColumn, exists func(proto.TenantID) bool) *vipkvpb.KeyMapColumn {
	entries := make([]*vipkvpb.KeyLoad, len(c.Keys))
	for i, k := range c.Keys {
		e := clone(k)
		hideUsers(e)
		if t := keys.TenantOf(e.First); !exists(t) {
			e.First, e.PrefixLength = keys.TenantPrefix(t), keys.TenantLength
		}
		if t := keys.TenantOf(e.Last); e.Last != nil && !exists(t) {
			if e.Last = keys.TenantPrefix(t); bytes.Equal(e.Last, e.First) {
				e.Last = nil
			}
		}
		entries[i] = e
	}
	return &vipkvpb.KeyMapColumn{StartMs: c.StartMs, Keys: Fold(entries, entriesMax)}
}

// hideUsers cuts the keys of an entry that lie in the index of inboxes down to the prefix of that index.
func hideUsers(e *vipkvpb.KeyLoad) {
	if index := keys.Index(keys.TenantOf(e.First), nil); bytes.HasPrefix(e.First, index) {
		e.First, e.PrefixLength = index, min(e.PrefixLength, uint32(len(index)))
	}
	if index := keys.Index(keys.TenantOf(e.Last), nil); bytes.HasPrefix(e.Last, index) {
		if e.Last = index; bytes.Equal(e.Last, e.First) {
			e.Last = nil
		}
	}
}
