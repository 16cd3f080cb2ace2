package client

import (
	"context"
	"time"

	"google.golang.org/grpc"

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
