package client

import (
	"context"
	"time"

	"google.golang.org/grpc"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// callStandby is callAdmin for the service Standby, all of whose calls can be repeated.
func callStandby[Request, Answer any](
	ctx context.Context, a *Admin,
	method func(vipkvpb.StandbyClient, context.Context, Request, ...grpc.CallOption) (Answer, error),
	req Request, op call,
) (res Answer, err error) {
	op.invoke = func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
		res, err = method(vipkvpb.NewStandbyClient(conn), ctx, req, opts...)
		return err
	}
	err = a.c.do(ctx, op)
	return res, err
}

// Site returns what another cluster needs to pair with this one.
func (a *Admin) Site(ctx context.Context) (*vipkvpb.Site, error) {
	return callStandby(ctx, a, vipkvpb.StandbyClient.GetSite, &vipkvpb.GetSiteRequest{}, call{name: "get the site"})
}

// StandbyStatus describes the link and a paired tenant, or all of them if the name is empty.
func (a *Admin) StandbyStatus(ctx context.Context, tenant string) (*vipkvpb.StandbyStatus, error) {
	req := &vipkvpb.GetStandbyStatusRequest{Tenant: tenant}
	return callStandby(ctx, a, vipkvpb.StandbyClient.GetStandbyStatus, req, call{name: "get the standby's status"})
}

// CheckStandby is StandbyStatus after a fresh check of this cluster's disks, keys, tenants and backup jobs.
func (a *Admin) CheckStandby(ctx context.Context, tenant string) (*vipkvpb.StandbyStatus, error) {
	req := &vipkvpb.GetStandbyStatusRequest{Tenant: tenant, Check: true}
	return callStandby(ctx, a, vipkvpb.StandbyClient.GetStandbyStatus, req, call{name: "check the standby", extraTime: 20 * time.Second})
}

// Unpair makes this cluster forget its peer. It is refused while a tenant is paired.
func (a *Admin) Unpair(ctx context.Context) error {
	_, err := callStandby(ctx, a, vipkvpb.StandbyClient.Unpair, &vipkvpb.UnpairRequest{}, call{name: "unpair"})
	return err
}

// Pair makes another cluster this one's peer, or changes the peer's addresses.
func (a *Admin) Pair(ctx context.Context, req *vipkvpb.PairRequest) (*vipkvpb.StandbySummary, error) {
	return callStandby(ctx, a, vipkvpb.StandbyClient.Pair, req, call{name: "pair", extraTime: time.Minute})
}

// AddStandby begins to copy tenants of this cluster to the peer.
func (a *Admin) AddStandby(ctx context.Context, req *vipkvpb.AddStandbyRequest) (*vipkvpb.StandbyStatus, error) {
	return callStandby(ctx, a, vipkvpb.StandbyClient.AddStandby, req, call{name: "add a standby", extraTime: time.Minute})
}

// VerifyStandby compares a part of this cluster's copy of a tenant with the primary.
func (a *Admin) VerifyStandby(ctx context.Context, req *vipkvpb.VerifyStandbyRequest) (*vipkvpb.VerifyStandbyResponse, error) {
	return callStandby(ctx, a, vipkvpb.StandbyClient.VerifyStandby, req, call{name: "verify", extraTime: time.Minute})
}

// SwitchStandby makes this cluster the primary of tenants, and the peer their standby. No write is lost.
func (a *Admin) SwitchStandby(ctx context.Context, req *vipkvpb.SwitchStandbyRequest) (*vipkvpb.StandbyStatus, error) {
	return callStandby(ctx, a, vipkvpb.StandbyClient.SwitchStandby, req, call{name: "switch", extraTime: time.Minute})
}

// PromoteStandby makes this cluster the primary of tenants without the peer. The newest writes may be lost.
func (a *Admin) PromoteStandby(ctx context.Context, req *vipkvpb.PromoteStandbyRequest) (*vipkvpb.StandbyStatus, error) {
	return callStandby(ctx, a, vipkvpb.StandbyClient.PromoteStandby, req, call{name: "promote", extraTime: time.Minute})
}

// ResumeStandby lets primaries of this cluster serve without the peer. It lifts no suspension.
func (a *Admin) ResumeStandby(ctx context.Context, req *vipkvpb.ResumeStandbyRequest) (*vipkvpb.StandbyStatus, error) {
	return callStandby(ctx, a, vipkvpb.StandbyClient.ResumeStandby, req, call{name: "resume", extraTime: time.Minute})
}

// RejoinStandby replaces superseded or stale tenants in this cluster by new copies from the peer.
func (a *Admin) RejoinStandby(ctx context.Context, req *vipkvpb.RejoinStandbyRequest) (*vipkvpb.StandbyStatus, error) {
	return callStandby(ctx, a, vipkvpb.StandbyClient.RejoinStandby, req, call{name: "rejoin", extraTime: time.Minute})
}

// RemoveStandby deletes this cluster's copies of tenants. The primary serves on, unpaired.
func (a *Admin) RemoveStandby(ctx context.Context, req *vipkvpb.RemoveStandbyRequest) (*vipkvpb.StandbyStatus, error) {
	return callStandby(ctx, a, vipkvpb.StandbyClient.RemoveStandby, req, call{name: "remove a standby", extraTime: time.Minute})
}
