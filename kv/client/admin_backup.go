package client

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc"
	gproto "google.golang.org/protobuf/proto"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// callBackup is callAdmin for the service Backup. All its methods can be repeated.
func callBackup[Request, Answer any](
	ctx context.Context, a *Admin,
	method func(vipkvpb.BackupClient, context.Context, Request, ...grpc.CallOption) (Answer, error),
	req Request, op call,
) (res Answer, err error) {
	op.invoke = func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
		res, err = method(vipkvpb.NewBackupClient(conn), ctx, req, opts...)
		return err
	}
	err = a.c.do(ctx, op)
	return res, err
}

// BeginBackup sets a job's hold, and returns the timestamp of a new run. While another process runs the job, it fails
// with the status code AlreadyExists.
func (a *Admin) BeginBackup(ctx context.Context, req *vipkvpb.BeginBackupRequest) (*vipkvpb.BeginBackupResponse, error) {
	op := call{name: "begin a backup", writes: true}
	if req.GetTemporary() {
		op.extraTime = 10 * time.Second // a standby may wait for its primary's time
	}
	return callBackup(ctx, a, vipkvpb.BackupClient.BeginBackup, req, op)
}

// RenewBackup keeps a job with its process for another 15 seconds. It fails with the status code FailedPrecondition if
// the job was released or taken over.
func (a *Admin) RenewBackup(ctx context.Context, req *vipkvpb.RenewBackupRequest) error {
	_, err := callBackup(ctx, a, vipkvpb.BackupClient.RenewBackup, req, call{name: "renew a backup's hold", writes: true})
	return err
}

// FinishBackup reports the outcome of a run, and moves the job's hold.
func (a *Admin) FinishBackup(ctx context.Context, req *vipkvpb.FinishBackupRequest) error {
	_, err := callBackup(ctx, a, vipkvpb.BackupClient.FinishBackup, req, call{name: "finish a backup", writes: true})
	return err
}

// ReleaseBackup ends a job's hold, and removes the job from the list. Calling it again is harmless.
func (a *Admin) ReleaseBackup(ctx context.Context, req *vipkvpb.ReleaseBackupRequest) error {
	_, err := callBackup(ctx, a, vipkvpb.BackupClient.ReleaseBackup, req, call{name: "release a backup's hold", writes: true})
	return err
}

// ListBackups returns the backup jobs, each with the newest moment that can be restored.
func (a *Admin) ListBackups(ctx context.Context) (*vipkvpb.ListBackupsResponse, error) {
	return callBackup(ctx, a, vipkvpb.BackupClient.ListBackups, &vipkvpb.ListBackupsRequest{}, call{name: "list backups"})
}

// ListBackupTenants returns the named tenants, or one page of all that can be backed up.
func (a *Admin) ListBackupTenants(
	ctx context.Context, req *vipkvpb.ListBackupTenantsRequest,
) (*vipkvpb.ListBackupTenantsResponse, error) {
	return callBackup(ctx, a, vipkvpb.BackupClient.ListBackupTenants, req, call{name: "list tenants to back up"})
}

// ReadBackup returns the next frames of a tenant. It fails with *rpcerr.BelowSafePointError if the versions are gone.
func (a *Admin) ReadBackup(ctx context.Context, req *vipkvpb.ReadBackupRequest) (*vipkvpb.ReadBackupResponse, error) {
	// A run must not wait for one tenant's key service, because it stores no tenant until it has tried all.
	op := call{name: "read a backup", extraTime: 20 * time.Second, impatient: true}
	return callBackup(ctx, a, vipkvpb.BackupClient.ReadBackup, req, op)
}

// ReadClusterRecords returns the clients' certificate authority and the operators' credentials, or a page of usage,
// encrypted for LoadClusterRecords.
func (a *Admin) ReadClusterRecords(ctx context.Context, req *vipkvpb.ReadClusterRecordsRequest) (*vipkvpb.ReadClusterRecordsResponse, error) {
	return callBackup(ctx, a, vipkvpb.BackupClient.ReadClusterRecords, req, call{name: "read the cluster's records", extraTime: 20 * time.Second})
}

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
	op := call{name: "begin a restore"}
	if req.GetOrigin().GetAt() != 0 {
		op.extraTime = 10 * time.Second // the node may wait for that moment
	}
	return callRestore(ctx, a, vipkvpb.RestoreClient.BeginRestore, req, op)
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
