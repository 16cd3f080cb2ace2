package tenant

import (
	"context"
	"fmt"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// List returns all tenants, ordered by id.
func (r *Registry) List(ctx context.Context) ([]*internalpb.TenantRecord, error) {
	return r.ListAfter(ctx, 0, 0)
}

// ListAfter returns up to limit tenants whose ids are above after, ordered by id. A limit of 0 means all.
func (r *Registry) ListAfter(ctx context.Context, after proto.TenantID, limit int) ([]*internalpb.TenantRecord, error) {
	span := PrefixSpan(idPrefix)
	span.Start, span.Limit = idKey(after)+"\x00", limit
	items, err := r.cfg.KV.ScanSpan(ctx, span)
	if err != nil {
		return nil, fmt.Errorf("list tenants: %w", err)
	}
	records := make([]*internalpb.TenantRecord, len(items))
	for i, item := range items {
		records[i] = new(internalpb.TenantRecord)
		if err := unmarshal(item, records[i]); err != nil {
			return nil, fmt.Errorf("list tenants: %w", err)
		}
	}
	return records, nil
}

// CredentialsAfter returns up to limit credentials of an owner whose key ids sort after the given one, ordered by key
// id. A limit of 0 means all.
func (r *Registry) CredentialsAfter(
	ctx context.Context, owner proto.TenantID, afterKeyID string, limit int,
) (list []CredentialInfo, err error) {
	span := PrefixSpan(credentialPrefixOf(owner))
	span.Start, span.Limit = credentialKey(owner, afterKeyID)+"\x00", limit
	items, err := r.cfg.KV.ScanSpan(ctx, span)
	if err == nil {
		list, err = credentialsIn(items)
	}
	if err != nil {
		return nil, fmt.Errorf("list credentials of tenant %d: %w", owner, err)
	}
	return list, nil
}

// CredentialCounts returns how many credentials each tenant has, from the id first up to and including the id last.
func (r *Registry) CredentialCounts(ctx context.Context, first, last proto.TenantID) (map[proto.TenantID]int, error) {
	items, err := r.cfg.KV.ScanSpan(ctx,
		Span{Start: credentialPrefixOf(first), End: PrefixSpan(credentialPrefixOf(last)).End, KeysOnly: true})
	if err != nil {
		return nil, fmt.Errorf("count credentials: %w", err)
	}
	counts := make(map[proto.TenantID]int)
	for _, item := range items {
		id, _, err := parseCredentialKey(item.Key)
		if err != nil {
			return nil, fmt.Errorf("count credentials: %w", err)
		}
		counts[id]++
	}
	return counts, nil
}
