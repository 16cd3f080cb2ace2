package clienttest

import (
	"bytes"
	"context"

	"google.golang.org/protobuf/proto"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ShowLocks sets the locks that the debugging RPCs Versions and Locks report to a tenant. These locks are only
// reported, and do not block any call.
func (c *Cluster) ShowLocks(tenant string, locks ...*vipkvpb.Lock) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.locks[tenant] = locks
}

// shownLocks returns what ShowLocks has set for the caller's tenant.
func (c *Cluster) shownLocks(ctx context.Context) []*vipkvpb.Lock {
	access, err := c.services.Call(ctx, vipkvpb.Account_GetOwnAccess_FullMethodName, &vipkvpb.GetOwnAccessRequest{})
	if err != nil {
		return nil // the caller is no tenant, so its own call is refused too
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.locks[access.(*vipkvpb.Access).Tenant]
}

// versions adds the key's shown lock to the answer of Versions.
func (c *Cluster) versions(ctx context.Context, r *vipkvpb.VersionsRequest) (proto.Message, error) {
	res, err := c.services.Call(ctx, vipkvpb.KV_Versions_FullMethodName, r)
	if err != nil {
		return nil, err
	}
	for _, lock := range c.shownLocks(ctx) {
		if !lock.On.Stream && bytes.Equal(lock.On.Name, r.Key) {
			res.(*vipkvpb.VersionsResponse).Lock = lock
		}
	}
	return res, nil
}

// locks answers Locks. Shown locks replace the real ones, one on each page. The length of the resume token is then the
// number of locks returned so far.
func (c *Cluster) locks(ctx context.Context, r *vipkvpb.LocksRequest) (proto.Message, error) {
	shown := c.shownLocks(ctx)
	if len(shown) == 0 {
		return c.services.Call(ctx, vipkvpb.KV_Locks_FullMethodName, r)
	}
	first := proto.CloneOf(r)
	first.ResumeToken = nil
	if _, err := c.services.Call(ctx, vipkvpb.KV_Locks_FullMethodName, first); err != nil { // checks the caller's role
		return nil, err
	}
	res := &vipkvpb.LocksResponse{}
	if i := len(r.ResumeToken); i < len(shown) {
		res.Locks, res.ResumeToken = shown[i:i+1], make([]byte, i+1)
	}
	return res, nil
}
