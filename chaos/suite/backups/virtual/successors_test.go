package virtual_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
)

// backUp makes one run of a job for all tenants, and returns its timestamp.
func (c *consumers) backUp(to *archive.Archive) proto.Timestamp {
	c.t.Helper()
	result, err := backup.NewJob(backup.Config{Admin: c.admin, Archive: to, FullAfter: 100, Hold: time.Hour, Parallel: 1}).
		Run(c.t.Context(), false)
	must(c.t, err)
	return result.To
}

// digestOfBackup reads acme at a moment of a backup.
func (c *consumers) digestOfBackup(b restore.Backup, at proto.Timestamp) *restore.Digest {
	c.t.Helper()
	ctx := c.t.Context()
	catalog, err := b.Archive.Catalog(ctx)
	must(c.t, err)
	stored, chain, err := catalog.Find(ctx, "acme", at)
	must(c.t, err)
	source, err := restore.FromBackup(ctx, b, stored, chain, at)
	must(c.t, err)
	defer source.Close()
	digest := restore.NewDigest()
	must(c.t, source.Copy(ctx, digest))
	return digest
}

func emptyArchive(t *testing.T) *archive.Archive {
	dir, err := store.Open(t.Context(), "dir:"+t.TempDir(), store.Options{})
	must(t, err)
	return archive.New(dir)
}

// A restore with an old keyfile also reads tenants that are newer than that file, such as the successor of the restored
// one. The cluster opens their frames.
func TestRestoreLeavesNewerTenantsToTheCluster(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		b, old := restore.Backup{Archive: emptyArchive(t), Admin: c.admin}, filepath.Join(t.TempDir(), "old-keyfile")
		must(t, encryption.CreateKeyfile(old))
		var err error
		b.Keys, err = encryption.LoadKeyfile(old)
		must(t, err)
		c.put("k")
		if got := c.digestOfBackup(b, c.backUp(b.Archive)); got.Keys != 1 {
			t.Errorf("the backup has %d keys, want 1", got.Keys)
		}
	})
}

// A record is redacted in a copy, which replaces the tenant only after the next backup. The body must not come back.
func TestRestoreHasARedactionFromBeforeTheReplacement(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		b := restore.Backup{Archive: emptyArchive(t), Admin: c.admin}
		c.append("room", "secret")
		c.clone("copy")
		made, err := c.admin.CreateCredential(t.Context(), client.Owner{Tenant: "copy"}, "")
		must(t, err)
		_, err = c.acme.WithCredential(made.Credential).Redact(t.Context(), "room", 1)
		must(t, err)
		at := c.backUp(b.Archive)
		c.replace("copy")
		c.backUp(b.Archive)
		if got := c.digestOfBackup(b, at); got.Records != 1 || got.Bytes != 0 {
			t.Errorf("the restore has %d records with %d bytes, want one without a body", got.Records, got.Bytes)
		}
	})
}
