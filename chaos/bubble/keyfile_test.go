package bubble_test

import (
	"path/filepath"
	"testing"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
)

// A restore with an old keyfile also reads tenants that are newer than that file, such as the successor of the restored
// one. The cluster opens their frames.
func TestRestoreLeavesNewerTenantsToTheCluster(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		c, err := bubble.New(ctx, 1, options(t))
		must(t, err)
		defer func() { must(t, c.Close()) }()
		admin, err := c.Admin(ctx)
		must(t, err)
		acme, err := c.Tenant(ctx, "acme")
		must(t, err)
		_, err = acme.Put(ctx, []byte("k"), []byte("v"), client.PutOptions{})
		must(t, err)
		dir, err := store.Open(ctx, "dir:"+t.TempDir(), store.Options{})
		must(t, err)
		b := restore.Backup{Archive: archive.New(dir), Admin: admin}
		_, err = backup.NewJob(backup.Config{Admin: admin, Archive: b.Archive, Parallel: 1}).Run(ctx, false)
		must(t, err)

		old := filepath.Join(t.TempDir(), "old-keyfile")
		must(t, encryption.CreateKeyfile(old))
		b.Keys, err = encryption.LoadKeyfile(old)
		must(t, err)
		catalog, err := b.Archive.Catalog(ctx)
		must(t, err)
		stored, chain, err := catalog.Find(ctx, "acme", 0)
		must(t, err)
		source, err := restore.FromBackup(ctx, b, stored, chain, 0)
		must(t, err)
		defer source.Close()
		digest := restore.NewDigest()
		if must(t, source.Copy(ctx, digest)); digest.Keys != 1 {
			t.Errorf("the backup has %d keys, want 1", digest.Keys)
		}
	})
}
