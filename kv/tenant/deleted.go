package tenant

import (
	"context"
	"fmt"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Deletions knows which tenants are deleted. It is for one goroutine, and its zero value is ready to use.
type Deletions struct {
	revision uint64 // the version of revisionKey before the tenants were listed
	deleted  func(proto.TenantID) bool
}

// Read returns a function that reports whether a tenant has existed, and its deletion had begun before the call. Ids
// are never reused, and a deletion cannot be undone, so true stays valid. Each deletion writes revisionKey, so Read
// lists the tenants only if that key has changed.
func (d *Deletions) Read(ctx context.Context, kv SystemKV) (func(proto.TenantID) bool, error) {
	_, revision, _, err := kv.Get(ctx, revisionKey)
	if err != nil {
		return nil, fmt.Errorf("list the deleted tenants: %w", err)
	}
	if d.deleted == nil || revision != d.revision {
		d.revision = revision
		d.deleted, err = listDeleted(ctx, kv)
	}
	return d.deleted, err
}

func listDeleted(ctx context.Context, kv SystemKV) (func(proto.TenantID) bool, error) {
	alloc := &internalpb.AllocatorRecord{}
	if _, err := getRecord(ctx, kv, allocKey, alloc); err != nil { // first, so that the list has each earlier id
		return nil, fmt.Errorf("list the deleted tenants: %w", err)
	}
	items, err := kv.Scan(ctx, idPrefix)
	if err != nil {
		return nil, fmt.Errorf("list the deleted tenants: %w", err)
	}
	exists := make(map[string]bool, len(items))
	for _, item := range items {
		record := &internalpb.TenantRecord{}
		if err := unmarshal(item, record); err != nil {
			return nil, fmt.Errorf("list the deleted tenants: %w", err)
		}
		exists[item.Key] = record.Phase != deleting
	}
	return func(t proto.TenantID) bool {
		return t != proto.SystemTenant && uint64(t) < alloc.Next && !exists[idKey(t)]
	}, nil
}
