package compat_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/version"
)

// addAdopted restores another cluster with its credentials, and returns that of its tenant.
func addAdopted(t *testing.T, c *proc.Cluster, admin proctest.CLI) string {
	other, dest := proctest.NewCluster(t, proc.Options{Binary: admin.Binary, Nodes: 1, Keyfile: c.Keyfile()}), "dir:"+filepath.Join(admin.Dir, movedDir)
	credential, err := other.NewTenant(t.Context(), "adopted")
	must(t, err)
	proctest.CLI{T: t, Binary: admin.Binary, Endpoints: other.Endpoints(), Credential: "@" + other.AdminFile}.Expect(0, "", "backup", "run", "--to", dest)
	admin.Expect(0, "", "restore", "--from", dest, "--all", "--keep-credentials")
	admin.Expect(0, "", "cluster", "recover", "confirm")
	addManifests(t, other, admin)
	return credential
}

// A sample's cluster serves the credential that it has adopted, and its backups bring its own into a new cluster.
func TestSampleCredentialsAreKept(t *testing.T) {
	eachUserFiles(t, func(t *testing.T, c *cluster, admin *client.Admin) {
		ctx := t.Context()
		objects, err := store.Open(ctx, "dir:"+filepath.Join(c.dir, backupsDir), store.Options{})
		must(t, err)
		b := restore.Backup{Archive: archive.New(objects), Admin: admin}
		catalog, err := b.Archive.Catalog(ctx)
		must(t, err)
		if c.Format < version.Succession {
			if _, err := restore.KeepCredentials(ctx, b, catalog); !errors.Is(err, restore.ErrNoCredentials) {
				t.Errorf("a backup without credentials: %v", err)
			}
			return
		}
		adopted, err := client.Open(ctx, client.Options{Endpoints: []string{c.Nodes[0].Client}, Dial: c.host.Dial, Credential: c.Files.Adopted})
		must(t, err)
		defer adopted.Close()
		_, err = adopted.Put(ctx, []byte("k"), nil, client.PutOptions{})
		must(t, err)

		heir, err := bubble.NewEmpty(bubble.Options{Dir: t.TempDir()})
		must(t, err)
		defer func() { must(t, heir.Close()) }()
		must(t, os.Rename(filepath.Join(c.dir, "keyfile"), heir.Keyfile()))
		_, err = heir.Add()
		must(t, errors.Join(err, heir.WaitHealthy(ctx, 1)))
		b.Admin, err = heir.Admin(ctx)
		must(t, err)
		plan, err := restore.PlanAll(ctx, b, restore.AllOptions{})
		must(t, err)
		plan.Target.Keep, err = restore.KeepCredentials(ctx, b, plan.Catalog)
		must(t, err)
		outcomes, err := plan.Run(ctx, nil)
		must(t, err)
		_, finishErr := plan.Target.Keep.Finish(ctx)
		_, err = b.Admin.ConfirmRecovery(ctx)
		must(t, errors.Join(outcomes[0].Err, finishErr, err))
		user, err := heir.Open(c.Files.Credential)
		must(t, err)
		_, err = user.Get(ctx, []byte("colour"))
		must(t, err)
	})
}
