package member

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/gateway"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/placement"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// merge merges a range that this store leads with its right-hand neighbour, and returns the merged descriptor. The
// merged range has one safe point, so it must not cross the border of a tenant whose barrier holds the safe point back.
func (s *rangesServer) merge(
	ctx context.Context, id proto.RangeID, epoch *internalpb.Epoch, right *internalpb.Descriptor,
) (*internalpb.Descriptor, error) {
	if err := s.version.Require(version.Merges, "a merge of ranges"); err != nil {
		return nil, err
	}
	led, err := s.store.Begin(id)
	if err != nil {
		return nil, err
	}
	if epoch.GetVersion() != led.Descriptor.Epoch.Version || epoch.GetConf() != led.Descriptor.Epoch.Conf {
		return nil, &rpcerr.StaleEpochError{StaleEpoch: &vipkvpb.StaleEpoch{}}
	}
	if why := replica.WhyNotMergeable(led.Descriptor, right); why != "" {
		return nil, status.Error(codes.FailedPrecondition, why)
	}
	points, err := s.safePoints(ctx)
	if err != nil {
		return nil, fmt.Errorf("merge range %d: %w", id, err)
	}
	safe, border := points.forRange(&internalpb.Descriptor{Start: led.Descriptor.Start, End: right.End})
	if border != nil {
		return nil, status.Error(codes.FailedPrecondition, "a tenant in the ranges has a barrier")
	}
	return s.store.Merge(ctx, id, replica.Merge{Epoch: epoch, Right: right, SafePointMax: safe})
}

// safePointsTimeout bounds currentSafePoints.
const safePointsTimeout = 5 * time.Second

// currentSafePoints returns the safe points at a fresh timestamp.
func (m *Member) currentSafePoints(ctx context.Context) (safePoints, error) {
	ctx, cancel := m.cfg.Wait.WithTimeout(ctx, safePointsTimeout)
	defer cancel()
	now, err := m.stamps.Timestamps(ctx, 1)
	if err != nil {
		return safePoints{}, err
	}
	return m.garbage.safePoints(ctx, now)
}

// tenantsForMerges implements placement.Config.Tenants.
func (m *Member) tenantsForMerges(ctx context.Context, deletions *tenant.Deletions) (*placement.Tenants, error) {
	points, err := m.currentSafePoints(ctx)
	if err != nil {
		return nil, err
	}
	t := &placement.Tenants{}
	for _, held := range points.held {
		t.Held = append(t.Held, held.id)
	}
	t.Deleted, err = deletions.Read(ctx, m.SystemKV())
	return t, err
}

// Merges returns the client through which gateway.Admin merges ranges.
func (m *Member) Merges() gateway.Merges { return m.client }

// MergeRange implements gateway.Merges.
func (c *placementClient) MergeRange(
	ctx context.Context, req *vipkvpb.MergeRangeRequest,
) (*vipkvpb.MergeRangeResponse, error) {
	return ask(ctx, c, internalpb.PlacementClient.MergeRange, internalpb.PlacementServer.MergeRange, req)
}

// MergeRange implements internalpb.PlacementServer.
func (s *placementServer) MergeRange(
	_ context.Context, req *vipkvpb.MergeRangeRequest,
) (*vipkvpb.MergeRangeResponse, error) {
	resp, err := s.driver.MergeRange(req)
	if err != nil {
		return nil, s.encodeError(err)
	}
	return resp, nil
}
