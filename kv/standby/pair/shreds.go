package pair

import (
	"context"
	"errors"
	"fmt"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file repeats the shred of a clone until it is complete. The clone itself is gone after the first attempt.

const (
	// shredPrefix begins the keys of the unfinished vipkvpb.ShredTenantRequests.
	shredPrefix = "standby/shreds/"
	// shredPause is the time between two attempts at one shred. Each is audited.
	shredPause = time.Minute
)

// failedShred is the last attempt at a shred.
type failedShred struct {
	at  time.Time
	err error
}

func (r *runner) orderShred(ctx context.Context, req *vipkvpb.ShredTenantRequest) error {
	return r.putRecord(ctx, fmt.Sprintf("%s%010d", shredPrefix, req.TenantId), req)
}

// finishShreds attempts the shreds that are due, one at a time. It fails while any is unfinished.
func (r *runner) finishShreds(ctx context.Context) error {
	items, err := r.cfg.KV.Scan(ctx, shredPrefix)
	failed := map[string]failedShred{}
	for _, item := range items {
		last := r.shreds[item.Key]
		if time.Since(last.at) >= shredPause && ctx.Err() == nil {
			last.err = r.shred(ctx, item)
			last.at = time.Now()
		}
		if last.err != nil {
			failed[item.Key], err = last, last.err
		}
	}
	r.shreds = failed
	return err
}

func (r *runner) shred(ctx context.Context, order tenant.Item) error {
	req := new(vipkvpb.ShredTenantRequest)
	if err := gproto.Unmarshal(order.Value, req); err != nil {
		return err
	}
	err := r.cfg.Shred(ctx, req)
	if _, renamed := errors.AsType[*tenant.NotFoundError](err); err != nil && !renamed { // it has replaced a tenant
		return fmt.Errorf("shred the clone %s: %w", req.Tenant, err)
	}
	return r.cfg.KV.Commit(ctx, nil, []tenant.Mutation{{Key: order.Key, Delete: true}})
}
