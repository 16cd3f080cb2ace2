package compat_test

import (
	"errors"
	"fmt"
	"os"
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
	"github.com/vipkv/vipkv/proto/version"
)

// The backups of each release go on in place: a run continues their chain, and prune and forget delete them.
func TestSampleBackupsContinuePruneAndForget(t *testing.T) {
	eachUserFiles(t, func(t *testing.T, c *cluster, admin *client.Admin) {
		ctx, dir := t.Context(), filepath.Join(c.dir, backupsDir)
		objects, err := store.Open(ctx, "dir:"+dir, store.Options{})
		must(t, err)
		keyfile, err := encryption.LoadKeyfile(filepath.Join(c.dir, "keyfile"))
		must(t, err)
		a := archive.New(objects)
		if marks, err := filepath.Glob(filepath.Join(dir, "fulls", "*.done")); c.Format >= version.Resumption && len(marks) != 1 {
			t.Errorf("the sample has the detached full backups %v: %v", marks, err)
		}
		// check verifies the archive, and returns why a moment cannot be restored.
		check := func(m moment) error {
			catalog, err := a.Catalog(ctx)
			must(t, err)
			problems, err := restore.NewVerifier(a, keyfile).Tenants(ctx, catalog, catalog.Tenants)
			must(t, errors.Join(append(problems, err)...))
			found, chain, err := catalog.Find(ctx, filesTenant, proto.Timestamp(m.At))
			if err != nil {
				return err
			}
			source, err := restore.FromBackup(ctx, restore.Backup{Archive: a, Admin: admin}, found, chain, proto.Timestamp(m.At))
			must(t, err)
			defer source.Close()
			digest := restore.NewDigest()
			if must(t, source.Copy(ctx, digest)); digest.Sum() != m.Digest {
				return fmt.Errorf("the digest at %d is %s, and was %s", m.At, digest.Sum(), m.Digest)
			}
			return nil
		}

		if c.Files.Adopted != "" { // it came after the last backup
			_, err := admin.DeleteTenant(ctx, "adopted")
			must(t, err)
		}
		result, err := backup.NewJob(backup.Config{Admin: admin, Archive: a, FullAfter: 100, Hold: time.Hour}).Run(ctx, false)
		must(t, err)
		part := result.Manifest.Parts[0]
		if len(result.Manifest.Parts) != 1 || part.From == 0 || len(result.Gaps) > 0 {
			t.Fatalf("the run has not continued the chain: %+v", result)
		}
		oldest, last := c.Files.Moments[0], c.Files.Moments[len(c.Files.Moments)-1]
		continued := moment{At: uint64(result.To), Digest: last.Digest}
		must(t, errors.Join(check(oldest), check(continued)))

		pruned, err := a.Prune(ctx, archive.PruneOptions{Now: time.Now().Add(time.Minute)})
		must(t, errors.Join(err, check(last), check(continued)))
		if len(pruned.Runs) == 0 || check(oldest) == nil {
			t.Errorf("the chain from before the rotation is left: %+v", pruned)
		}

		must(t, a.Forget(ctx, part.Domain))
		if left, err := os.ReadDir(filepath.Join(dir, "keys")); err != nil || len(left) > 0 || check(last) == nil {
			t.Errorf("the forgotten tenant has the keys %v: %v", left, err)
		}
	})
}
