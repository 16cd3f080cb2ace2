package client

import (
	"context"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// PlaceTenant replaces a tenant's placement policy, or removes it if policy is nil. It returns once the policy is
// saved, and the ranges move afterwards. A policy that the cluster cannot meet is kept, and the result says what is
// missing. Calling it again is harmless.
func (a *Admin) PlaceTenant(ctx context.Context, tenant string, policy *vipkvpb.PlacementPolicy) (*vipkvpb.TenantPlacement, error) {
	req := &vipkvpb.PlaceTenantRequest{Tenant: tenant, Policy: policy}
	return callAdmin(ctx, a, vipkvpb.AdminClient.PlaceTenant, req, call{name: "place tenant", writes: true})
}

// TenantPlacement returns a tenant's policy, and how many of its ranges follow it.
func (a *Admin) TenantPlacement(ctx context.Context, tenant string) (*vipkvpb.TenantPlacement, error) {
	req := &vipkvpb.TenantPlacementRequest{Tenant: tenant}
	return callAdmin(ctx, a, vipkvpb.AdminClient.GetTenantPlacement, req, call{name: "get a tenant's placement"})
}

// ConfirmTenantPlacement is like TenantPlacement. When all ranges are placed, it also makes the nodes that the policy
// excludes compact their deleted copies. Call it repeatedly until the result is Confirmed.
func (a *Admin) ConfirmTenantPlacement(ctx context.Context, tenant string) (*vipkvpb.TenantPlacement, error) {
	req := &vipkvpb.TenantPlacementRequest{Tenant: tenant}
	return callAdmin(ctx, a, vipkvpb.AdminClient.ConfirmTenantPlacement, req, call{name: "confirm a tenant's placement"})
}

// PlaceSystemRange is PlaceTenant for the system range, whose leader hands out the timestamps of all writes.
func (a *Admin) PlaceSystemRange(ctx context.Context, policy *vipkvpb.PlacementPolicy) (*vipkvpb.TenantPlacement, error) {
	req := &vipkvpb.PlaceSystemRangeRequest{Policy: policy}
	return callAdmin(ctx, a, vipkvpb.AdminClient.PlaceSystemRange, req, call{name: "place the system range", writes: true})
}

// SystemRangePlacement returns the system range's policy, and whether the range follows it.
func (a *Admin) SystemRangePlacement(ctx context.Context) (*vipkvpb.TenantPlacement, error) {
	req := &vipkvpb.GetSystemRangePlacementRequest{}
	return callAdmin(ctx, a, vipkvpb.AdminClient.GetSystemRangePlacement, req, call{name: "get the system range's placement"})
}

// DecommissionNode begins to move all replicas off a node, which then stays empty. Decommission shows the progress. The
// call fails with the status code FailedPrecondition if the replicas have no other place.
func (a *Admin) DecommissionNode(ctx context.Context, node uint64) (*vipkvpb.Decommission, error) {
	req := &vipkvpb.DecommissionNodeRequest{NodeId: node}
	return callAdmin(ctx, a, vipkvpb.AdminClient.DecommissionNode, req, call{name: "decommission node", writes: true})
}

// CancelDecommission reverses DecommissionNode. Replicas and leaders return to the node gradually.
func (a *Admin) CancelDecommission(ctx context.Context, node uint64) error {
	req := &vipkvpb.DecommissionNodeRequest{NodeId: node, Cancel: true}
	_, err := callAdmin(ctx, a, vipkvpb.AdminClient.DecommissionNode, req, call{name: "cancel a decommission", writes: true})
	return err
}

// Decommission returns what a node still holds, and whether it is being emptied.
func (a *Admin) Decommission(ctx context.Context, node uint64) (*vipkvpb.Decommission, error) {
	req := &vipkvpb.GetDecommissionRequest{NodeId: node}
	return callAdmin(ctx, a, vipkvpb.AdminClient.GetDecommission, req, call{name: "get a decommission"})
}

// MarkNodeDead makes the cluster replace a silent node's replicas now, and not only after the setting lost-after. It
// fails with the status code FailedPrecondition while the node is live. A node that returns is live again.
func (a *Admin) MarkNodeDead(ctx context.Context, node uint64) error {
	req := &vipkvpb.MarkNodeDeadRequest{NodeId: node}
	_, err := callAdmin(ctx, a, vipkvpb.AdminClient.MarkNodeDead, req, call{name: "mark a node as dead", writes: true})
	return err
}

// GetRange returns one range, or fails with the status code NotFound.
func (a *Admin) GetRange(ctx context.Context, id uint64) (*vipkvpb.RangeInfo, error) {
	return callAdmin(ctx, a, vipkvpb.AdminClient.GetRange, &vipkvpb.GetRangeRequest{RangeId: id}, call{name: "get range"})
}

// MoveReplica begins to move a range's voter from one store to another. ListOperators shows the progress. The call
// fails with the status code FailedPrecondition if the target cannot take the replica, or the range is busy.
func (a *Admin) MoveReplica(ctx context.Context, id, fromStore, toStore uint64) error {
	req := &vipkvpb.MoveReplicaRequest{RangeId: id, FromStore: fromStore, ToStore: toStore}
	_, err := callAdmin(ctx, a, vipkvpb.AdminClient.MoveReplica, req, call{name: "move a replica", writes: true})
	return err
}

// ListOperators returns the change that the placement driver is making to a range or, if id is 0, to all ranges.
func (a *Admin) ListOperators(ctx context.Context, id uint64) ([]*vipkvpb.Operator, error) {
	req := &vipkvpb.ListOperatorsRequest{RangeId: id}
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.ListOperators, req, call{name: "list operators"})
	return res.GetOperators(), err
}

// CancelOperator ends the operator of a range and returns it, or fails with the status code NotFound. A repair begins
// again after a few seconds.
func (a *Admin) CancelOperator(ctx context.Context, id uint64) (*vipkvpb.Operator, error) {
	req := &vipkvpb.CancelOperatorRequest{RangeId: id}
	return callAdmin(ctx, a, vipkvpb.AdminClient.CancelOperator, req, call{name: "cancel an operator", writes: true, atMostOnce: true})
}

// TopRanges returns the busiest ranges, the busiest first, and the load of each live node. A limit of 0 means 20, and
// one above 1000 is refused. The figures are as old as the setting load-interval.
func (a *Admin) TopRanges(ctx context.Context, limit uint32) (*vipkvpb.TopRangesResponse, error) {
	return callAdmin(ctx, a, vipkvpb.AdminClient.TopRanges, &vipkvpb.TopRangesRequest{Limit: limit}, call{name: "top ranges"})
}

// Capacity returns for each pool how many nodes it has, and how many its load and its data need.
func (a *Admin) Capacity(ctx context.Context) ([]*vipkvpb.PoolCapacity, error) {
	resp, err := callAdmin(ctx, a, vipkvpb.AdminClient.Capacity, &vipkvpb.CapacityRequest{}, call{name: "capacity"})
	return resp.GetPools(), err
}

// MergeRange asks for the merge of a range with its right-hand neighbour, and returns at once. In the first call, pass
// 0 as right. Then repeat the call with the RightRangeId of the response, until Merged is true. The cluster forgets the
// request ten seconds after the last call.
//
// The call fails with the status code NotFound if there is no such range, and with FailedPrecondition if the two ranges
// must stay apart.
func (a *Admin) MergeRange(ctx context.Context, id, right uint64) (*vipkvpb.MergeRangeResponse, error) {
	req := &vipkvpb.MergeRangeRequest{RangeId: id, RightRangeId: right}
	return callAdmin(ctx, a, vipkvpb.AdminClient.MergeRange, req, call{name: "merge ranges"})
}
