package compat_test

import (
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func addBackupJob(t *testing.T, admin *client.Admin) {
	begun, err := admin.BeginBackup(t.Context(), &vipkvpb.BeginBackupRequest{Job: "nightly", Owner: "sample", Destination: "dir:/backups"})
	must(t, err)
	must(t, admin.FinishBackup(t.Context(), &vipkvpb.FinishBackupRequest{Job: "nightly", Owner: "sample", Restorable: begun.To, Stored: begun.To}))
}

func checkBackupJob(t *testing.T, admin *client.Admin) {
	list, err := admin.ListBackups(t.Context())
	must(t, err)
	if j := list.Jobs; len(j) != 1 || j[0].Name != "nightly" || j[0].Destination != "dir:/backups" || j[0].RestorableMs == 0 {
		t.Errorf("the backup jobs are %v", j)
	}
}
