package client

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc"
	gproto "google.golang.org/protobuf/proto"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// callRestore is callAdmin for the service Restore. All its methods can be repeated.
func callRestore[Request, Answer any](
	ctx context.Context, a *Admin,
	method func(vipkvpb.RestoreClient, context.Context, Request, ...grpc.CallOption) (Answer, error),
	req Request, op call,
) (res Answer, err error) {
	op.writes = true
	op.invoke = func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
		res, err = method(vipkvpb.NewRestoreClient(conn), ctx, req, opts...)
		return err
	}
	err = a.c.do(ctx, op)
	return res, err
}

// BeginRestore makes a tenant that takes rows from Load, and serves nobody until FinishRestore. If the name belongs to
// a tenant with the same origin, it returns that tenant.
func (a *Admin) BeginRestore(ctx context.Context, req *vipkvpb.BeginRestoreRequest) (*vipkvpb.Tenant, error) {
	return callRestore(ctx, a, vipkvpb.RestoreClient.BeginRestore, req, call{name: "begin a restore"})
}

// Load writes rows into a tenant from BeginRestore, and returns how many of them were new.
func (a *Admin) Load(ctx context.Context, req *vipkvpb.LoadRequest) (written int, err error) {
	res, err := callRestore(ctx, a, vipkvpb.RestoreClient.Load, req, call{name: "load rows", extraTime: 20 * time.Second})
	return int(res.GetWritten()), err
}

// PrepareLoad gives the rows of some calls of Load a range of their own, unless MarkLoaded has recorded them.
func (a *Admin) PrepareLoad(ctx context.Context, req *vipkvpb.PrepareLoadRequest) (*vipkvpb.PrepareLoadResponse, error) {
	return callRestore(ctx, a, vipkvpb.RestoreClient.PrepareLoad, req, call{name: "prepare a range", extraTime: 20 * time.Second})
}

// MarkLoaded records that some rows are stored, until FinishRestore.
func (a *Admin) MarkLoaded(ctx context.Context, req *vipkvpb.MarkLoadedRequest) error {
	_, err := callRestore(ctx, a, vipkvpb.RestoreClient.MarkLoaded, req, call{name: "mark rows as loaded", extraTime: 20 * time.Second})
	return err
}

// FinishRestore makes a tenant from BeginRestore active. It has no credential until CreateCredential makes one.
func (a *Admin) FinishRestore(ctx context.Context, t *vipkvpb.Tenant) (*vipkvpb.Tenant, error) {
	return a.FinishRestoreWith(ctx, &vipkvpb.FinishRestoreRequest{Name: t.GetName(), Id: t.GetId()})
}

// FinishRestoreWith is FinishRestore for a request, which may give the tenant the credentials of its backup.
func (a *Admin) FinishRestoreWith(ctx context.Context, req *vipkvpb.FinishRestoreRequest) (*vipkvpb.Tenant, error) {
	return callRestore(ctx, a, vipkvpb.RestoreClient.FinishRestore, req, call{name: "finish a restore", extraTime: 20 * time.Second})
}

// LoadClusterRecords takes a result of ReadClusterRecords from a cluster with the same keyfile.
func (a *Admin) LoadClusterRecords(ctx context.Context, req *vipkvpb.LoadClusterRecordsRequest) (*vipkvpb.LoadClusterRecordsResponse, error) {
	return callRestore(ctx, a, vipkvpb.RestoreClient.LoadClusterRecords, req, call{name: "load the cluster's records", extraTime: 20 * time.Second})
}

// ReplaceTenant gives the name, credentials, token keys, roles and quota of a tenant to the tenant by, and the reverse.
// The replaced tenant stays suspended. Its calls are refused for 5 seconds before the swap, or for 30 if a node is
// silent. If the tenant was suspended, so is its successor. The call fails if their default retentions differ.
//
// Records that are redacted in the tenant are first redacted in by. For a large tenant, that takes several calls, which
// only ctx bounds.
func (a *Admin) ReplaceTenant(ctx context.Context, name, by string) (*vipkvpb.ReplaceTenantResponse, error) {
	old, err := a.GetTenant(ctx, name)
	if err != nil {
		return nil, err
	}
	successor, err := a.GetTenant(ctx, by)
	if err != nil {
		return nil, err
	}
	return a.ReplaceTenantWith(ctx, &vipkvpb.ReplaceTenantRequest{Name: name, Id: old.Id, By: by, ById: successor.Id})
}

// ReplaceTenantWith is ReplaceTenant for a request, which also names the tenants' ids and may choose a retention.
func (a *Admin) ReplaceTenantWith(ctx context.Context, req *vipkvpb.ReplaceTenantRequest) (*vipkvpb.ReplaceTenantResponse, error) {
	for search := cmp.Or(req.GetSearch(), new(vipkvpb.RedactionSearch)); ; {
		next := gproto.CloneOf(req)
		next.Search = search
		resp, err := callRestore(ctx, a, vipkvpb.RestoreClient.ReplaceTenant, next, call{name: "replace a tenant", extraTime: time.Minute})
		if search = resp.GetSearch(); err != nil || resp.Current != nil {
			return resp, err
		}
	}
}

// OpenFrame has the cluster decrypt a frame of a backup.
func (a *Admin) OpenFrame(ctx context.Context, req *vipkvpb.OpenFrameRequest) (*vipkvpb.OpenFrameResponse, error) {
	return callRestore(ctx, a, vipkvpb.RestoreClient.OpenFrame, req, call{name: "open a frame", extraTime: 20 * time.Second})
}
