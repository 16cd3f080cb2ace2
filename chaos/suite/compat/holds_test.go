package compat_test

import (
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// addFailedBackup gives the job of addBackupJob a run that has left out one tenant, which keeps its own hold. If the cluster
// can, it also holds an unfinished full backup of that tenant.
func addFailedBackup(t *testing.T, admin *client.Admin, name string) {
	tenant, err := admin.GetTenant(t.Context(), name)
	must(t, err)
	begun, err := admin.BeginBackup(t.Context(), &vipkvpb.BeginBackupRequest{Job: "nightly", Owner: "sample",
		Destination: "dir:/backups", HoldMs: 3600_000})
	must(t, err)
	var unfinished []*vipkvpb.UnfinishedBackup
	if begun.Resumption {
		unfinished = append(unfinished, &vipkvpb.UnfinishedBackup{Id: tenant.Id, Name: name, At: begun.LastRun, ReadBytes: 7})
	}
	must(t, admin.FinishBackup(t.Context(), &vipkvpb.FinishBackupRequest{Job: "nightly", Owner: "sample", Error: "one has failed",
		Stored: begun.To, HoldAt: begun.LastRun, Unfinished: unfinished,
		Failed: []*vipkvpb.BackupFailure{{Id: tenant.Id, Name: name, Error: "no key", HoldAt: begun.LastRun}}}))
}

func checkUnfinishedBackup(t *testing.T, admin *client.Admin, name string) {
	list, err := admin.ListBackups(t.Context())
	must(t, err)
	job := list.Jobs[0]
	if u := job.Unfinished; len(u) != 1 || u[0].Name != name || u[0].ReadBytes != 7 || proto.Timestamp(u[0].At).Physical() != job.RestorableMs {
		t.Errorf("the backup job is %v", job)
	}
}

func checkFailedBackup(t *testing.T, admin *client.Admin, name string) {
	list, err := admin.ListBackups(t.Context())
	must(t, err)
	job := list.Jobs[0]
	if f := job.Failed; len(f) != 1 || f[0].Name != name || f[0].Error != "no key" ||
		proto.Timestamp(f[0].HoldAt).Physical() != job.RestorableMs || job.LastRunMs < job.RestorableMs {
		t.Errorf("the backup job is %v", job)
	}
}
