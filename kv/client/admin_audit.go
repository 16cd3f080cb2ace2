package client

import (
	"context"

	"google.golang.org/grpc"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// callAudit sends req to a method of the service Audit.
func callAudit[Request, Answer any](
	ctx context.Context, a *Admin,
	method func(vipkvpb.AuditClient, context.Context, Request, ...grpc.CallOption) (Answer, error), req Request,
) (res Answer, err error) {
	err = a.c.do(ctx, call{name: "read the audit record",
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = method(vipkvpb.NewAuditClient(conn), ctx, req, opts...)
			return err
		}})
	return res, err
}

// GetAuditManifest says which audit records the cluster has.
func (a *Admin) GetAuditManifest(ctx context.Context, req *vipkvpb.GetAuditManifestRequest) (*vipkvpb.AuditManifest, error) {
	return callAudit(ctx, a, vipkvpb.AuditClient.GetAuditManifest, req)
}

// ReadAudit returns one page of the cluster's copy of a node's audit records.
func (a *Admin) ReadAudit(ctx context.Context, req *vipkvpb.ReadAuditRequest) (*vipkvpb.AuditPage, error) {
	return callAudit(ctx, a, vipkvpb.AuditClient.ReadAudit, req)
}

// ReadAuditFile returns one audit file of a node. That node must be the client's only endpoint.
func (a *Admin) ReadAuditFile(ctx context.Context, req *vipkvpb.ReadAuditFileRequest) (*vipkvpb.AuditPage, error) {
	return callAudit(ctx, a, vipkvpb.AuditClient.ReadAuditFile, req)
}

// CheckAudit says which of up to 1,000 lines are authentic audit records.
func (a *Admin) CheckAudit(ctx context.Context, lines [][]byte) (*vipkvpb.AuditPage, error) {
	return callAudit(ctx, a, vipkvpb.AuditClient.CheckAudit, &vipkvpb.CheckAuditRequest{Lines: lines})
}
