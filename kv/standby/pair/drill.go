package pair

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// This file lets the clone of a standby take longer than the history. Only the primary collects garbage, so it needs the hold.

const (
	// peerHold names the hold for the peer's clones. No backup job can have that name.
	peerHold     = "+peer"
	peerHoldTime = 2 * time.Minute
	holdPause    = 5 * time.Second
	taskHold     = "keep old versions for clones"
)

// forwardHolds gives the peer the temporary holds of this cluster's standbys.
func (r *runner) forwardHolds(ctx context.Context) error {
	if !r.cfg.ClusterVersion.Open(version.Readiness) || !r.seen.Load().connected() {
		return nil
	}
	items, err := r.cfg.KV.Scan(ctx, mvcc.HoldsPrefix)
	req := new(internalpb.PeerHold)
	for _, item := range items {
		h := new(internalpb.HoldRecord)
		if err := gproto.Unmarshal(item.Value, h); err != nil {
			return fmt.Errorf("decode %s: %w", item.Key, err)
		}
		if !h.Temporary || h.Job == peerHold || h.ExpiresMs <= r.cfg.NowMs() {
			continue
		}
		for _, t := range h.Tenants {
			if p := r.cfg.Fences.Pair(proto.TenantID(t)); follows(p) {
				req.Domains, req.At = append(req.Domains, p.Domain), min(cmp.Or(req.At, h.At), h.At)
			}
		}
	}
	if len(req.Domains) > 0 {
		_, err = r.peer.Hold(ctx, req)
	}
	return err
}

func (l linkServer) Hold(ctx context.Context, req *internalpb.PeerHold) (*internalpb.Empty, error) {
	pairs, err := l.s.pairs(ctx, func(p *record) bool { return journals(p) && slices.Contains(req.Domains, p.Domain) })
	if err != nil || len(pairs) == 0 {
		return &internalpb.Empty{}, err
	}
	h := &internalpb.HoldRecord{Job: peerHold, Temporary: true, At: req.At, ExpiresMs: l.s.cfg.NowMs() + peerHoldTime.Milliseconds()}
	for _, p := range pairs {
		h.Tenants = append(h.Tenants, p.Tenant)
	}
	return &internalpb.Empty{}, l.s.putRecord(ctx, mvcc.HoldsPrefix+peerHold, h)
}

func (s *Service) putRecord(ctx context.Context, key string, m gproto.Message) error {
	value, err := gproto.Marshal(m)
	if err != nil {
		return err
	}
	return s.cfg.KV.Commit(ctx, nil, []tenant.Mutation{{Key: key, Value: value}})
}
