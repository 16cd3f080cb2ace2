package admin

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// leaderWaitMax is how long PrepareLoad waits for a new range to report its leader.
const leaderWaitMax = 2 * time.Second

// PrepareLoad implements vipkvpb.RestoreServer.
func (r *Restores) PrepareLoad(ctx context.Context, req *vipkvpb.PrepareLoadRequest) (*vipkvpb.PrepareLoadResponse, error) {
	t := proto.TenantID(req.TenantId)
	if len(req.Key) == 0 {
		return nil, rpcerr.Invalid("key", "is empty")
	}
	if err := cmp.Or(checkKeyOf(t, "key", req.Key), checkKeyOf(t, "start", req.Start), checkKeyOf(t, "end", req.End)); err != nil {
		return nil, err
	}
	if err := r.Admin.Registry.CheckRestoring(ctx, t); err != nil {
		return nil, err
	}
	if len(req.Digest) > 0 {
		mark, err := r.loadMark(t, req.Digest)
		if err != nil {
			return nil, err
		}
		if loaded, err := r.Admin.Registry.HasLoadMark(ctx, mark); err != nil {
			return nil, err
		} else if loaded {
			return &vipkvpb.PrepareLoadResponse{Loaded: true}, nil
		}
	}
	end := req.End
	if len(end) == 0 && len(req.Start) > 0 { // a range takes tables only if it holds no other tenant
		_, end = keys.TenantSpan(t)
	}
	for _, border := range [][]byte{end, req.Start} { // the call for the previous rows splits at the start meanwhile
		if len(border) == 0 {
			continue
		}
		if _, err := r.Admin.split(ctx, border, internalpb.Border_BORDER_AUTOMATIC); err != nil {
			return nil, err
		}
	}
	return r.placeOfLoad(ctx, req)
}

// checkKeyOf accepts a replicated key of the tenant, or none.
func checkKeyOf(t proto.TenantID, field string, key []byte) error {
	if len(key) > splitKeyBytesMax {
		return rpcerr.TooLarge(field, len(key), splitKeyBytesMax)
	}
	if len(key) > 0 && !bytes.HasPrefix(key, keys.TenantPrefix(t)) {
		return rpcerr.Invalid(field, "must begin with the tenant's id")
	}
	return nil
}

// placeOfLoad finds the leader of the request's range, and scatters the range if the request says so.
func (r *Restores) placeOfLoad(ctx context.Context, req *vipkvpb.PrepareLoadRequest) (*vipkvpb.PrepareLoadResponse, error) {
	resp := &vipkvpb.PrepareLoadResponse{Scattering: req.Scatter, TakesTables: r.Admin.ClusterVersion.Open(version.Guarantees)}
	for range leaderWaitMax / stepRetryPause {
		ranges, err := r.Admin.Steps.Lookup(ctx, req.Key, 1)
		if err != nil {
			return nil, fmt.Errorf("find the range of a load: %w", err)
		}
		for _, found := range ranges {
			d := found.Desc
			if crosses(d, req.Start) || crosses(d, req.End) || found.LeaderStore == 0 || !keys.Within(req.Key, d.GetStart(), d.GetEnd()) {
				continue
			}
			resp.LeaderStore = found.LeaderStore
			if req.Scatter { // best effort: a driver of 0.6.0 cannot, and balancing moves the range later in any case
				moved, _ := r.Admin.Planner.ScatterRange(ctx, &internalpb.ScatterRangeRequest{RangeId: d.GetRangeId()})
				resp.Scattering = moved.GetUnfinished()
			}
			return resp, nil
		}
		if err := (wait.Real{}).Sleep(ctx, stepRetryPause); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

// crosses reports whether a descriptor is from before the split at a border, which may be empty. Rows may come in any order, so
// a load's borders may lie on either side of its key.
func crosses(d *internalpb.Descriptor, border []byte) bool {
	return bytes.Compare(d.GetStart(), border) < 0 && keys.Within(border, d.GetStart(), d.GetEnd())
}

// MarkLoaded implements vipkvpb.RestoreServer.
func (r *Restores) MarkLoaded(ctx context.Context, req *vipkvpb.MarkLoadedRequest) (*vipkvpb.MarkLoadedResponse, error) {
	mark, err := r.loadMark(proto.TenantID(req.TenantId), req.Digest)
	if err != nil {
		return nil, err
	}
	return &vipkvpb.MarkLoadedResponse{}, r.Admin.Registry.SetLoadMark(ctx, mark)
}

func (r *Restores) loadMark(t proto.TenantID, digest []byte) (tenant.LoadMark, error) {
	if len(digest) != sha256.Size {
		return tenant.LoadMark{}, rpcerr.Invalid("digest", fmt.Sprintf("must have %d bytes", sha256.Size))
	}
	return tenant.LoadMark{Tenant: t, Digest: digest, Cluster: r.ClusterID}, nil
}
