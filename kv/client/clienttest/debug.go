package clienttest

import (
	"bytes"
	"context"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ShowLocks sets the locks that the debugging RPCs Versions and Locks report to a tenant. These locks are only
// reported, and do not block any call.
func (c *Cluster) ShowLocks(tenant string, locks ...*vipkvpb.Lock) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.store.tenants[tenant].locks = locks
}

// Versions returns at most one version: this cluster keeps no old ones.
func (n *kvServer) Versions(ctx context.Context, r *vipkvpb.VersionsRequest) (*vipkvpb.VersionsResponse, error) {
	res := &vipkvpb.VersionsResponse{}
	return res, n.asTenant(ctx, func(_ *store, t *tenant) error {
		v := &vipkvpb.StoredVersion{Version: t.deleted[string(r.Key)], Deleted: true}
		if item := t.keys[string(r.Key)]; item != nil {
			v = &vipkvpb.StoredVersion{Version: item.Version, Bytes: uint32(len(item.Value))}
		}
		if v.Version != 0 && (r.Before == 0 || v.Version < r.Before) {
			res.Versions = append(res.Versions, v)
		}
		for _, lock := range t.locks {
			if !lock.On.Stream && bytes.Equal(lock.On.Name, r.Key) {
				res.Lock = lock
			}
		}
		return nil
	})
}

// Locks returns one lock on each page. The length of the resume token is the number of locks returned so far.
func (n *kvServer) Locks(ctx context.Context, r *vipkvpb.LocksRequest) (*vipkvpb.LocksResponse, error) {
	res := &vipkvpb.LocksResponse{}
	return res, n.asTenant(ctx, func(_ *store, t *tenant) error {
		if i := len(r.ResumeToken); i < len(t.locks) {
			res.Locks, res.ResumeToken = t.locks[i:i+1], make([]byte, i+1)
		}
		return nil
	})
}
