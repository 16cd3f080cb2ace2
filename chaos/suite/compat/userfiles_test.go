package compat_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/export"
	"github.com/vipkv/vipkv/proto"
)

// The names in each sample testdata/files-N.tar.gz.
const (
	filesTenant     = "acme"
	backupsDir      = "backups"
	exportFile      = "acme.ndjson"
	cursorKey       = "cursors/watch"
	recordCursorKey = "cursors/records"
	afterCursor     = "six" // the only record of the stream chat that both consumers have not seen
)

// userFiles describes what a release has written for its users to keep: backups with a rotation of the tenant's keys,
// an export, and the cursors of consumers.
type userFiles struct {
	Credential string
	Moments    []moment          // all are in the backups; the export has the last one
	Devices    map[string]device `json:",omitempty"` // by SDK
	Adopted    string            `json:",omitempty"` // the credential from addAdopted
}

type moment struct {
	At     uint64
	Digest string
}

// eachUserFiles runs check on the cluster of each sample, a minute after it was stopped.
func eachUserFiles(t *testing.T, check func(*testing.T, *cluster, *client.Admin)) {
	samples, err := filepath.Glob("testdata/files-*.tar.gz")
	must(t, err)
	if !slices.Contains(samples, "testdata/files-16.tar.gz") {
		t.Fatalf("the sample of 0.3.0 is not among %v", samples)
	}
	for _, sample := range samples {
		t.Run(filepath.Base(sample), func(t *testing.T) {
			runtime.GC() // twice, as in TestSamplesOpenWhole
			runtime.GC()
			synctest.Test(t, func(t *testing.T) {
				c := unpack(t, sample)
				time.Sleep(time.Until(c.Stopped.Add(time.Minute)))
				c.run(t, func(admin *client.Admin) { check(t, c, admin) })
			})
		})
	}
}

func TestSampleBackupsRestore(t *testing.T) {
	eachUserFiles(t, func(t *testing.T, c *cluster, admin *client.Admin) {
		objects, err := store.Open(t.Context(), "dir:"+filepath.Join(c.dir, backupsDir), store.Options{})
		must(t, err)
		b := restore.Backup{Archive: archive.New(objects), Admin: admin}
		catalog, err := b.Archive.Catalog(t.Context())
		must(t, err)
		for i, m := range c.Files.Moments {
			found, chain, err := catalog.Find(t.Context(), filesTenant, proto.Timestamp(m.At))
			must(t, err)
			source, err := restore.FromBackup(t.Context(), b, found, chain, proto.Timestamp(m.At))
			must(t, err)
			name := fmt.Sprint("restored-", i)
			_, err = source.Into(t.Context(), admin, restore.Target{Name: name})
			source.Close()
			must(t, err)
			checkDigest(t, admin, name, m)
			checkCopiedAnnotations(t, c, admin, name)
			checkCopiedThreads(t, c, admin, name)
		}
	})
}

func TestSampleExportsImport(t *testing.T) {
	eachUserFiles(t, func(t *testing.T, c *cluster, admin *client.Admin) {
		f, err := os.Open(filepath.Join(c.dir, exportFile))
		must(t, err)
		defer f.Close()
		r, err := export.NewReader(f)
		must(t, err)
		_, _, err = r.Import(t.Context(), admin, "imported", "")
		must(t, err)
		checkDigest(t, admin, "imported", c.Files.Moments[len(c.Files.Moments)-1])
		checkCopiedAnnotations(t, c, admin, "imported")
		checkCopiedThreads(t, c, admin, "imported")
	})
}

func checkDigest(t *testing.T, admin *client.Admin, tenant string, want moment) {
	t.Helper()
	source, err := restore.FromCluster(t.Context(), admin, tenant, 0)
	must(t, err)
	defer source.Close()
	digest := restore.NewDigest()
	must(t, source.Copy(t.Context(), digest))
	if digest.Sum() != want.Digest {
		t.Errorf("tenant %s has the digest %s; at %d, its source had %s", tenant, digest.Sum(), want.At, want.Digest)
	}
}

// Devices and both kinds of consumers continue where they were, before the upgrade is finished and after it.
func TestSampleCursorsContinue(t *testing.T) {
	eachUserFiles(t, func(t *testing.T, c *cluster, admin *client.Admin) {
		user := c.client.WithCredential(c.Files.Credential)
		checkConsumersGet(t, user, afterCursor)
		checkDevices(t, user, c.Files.Devices)
		finishUpgrade(t, admin)
		checkDevices(t, user, c.Files.Devices)
		_, err := user.Append(t.Context(), "chat", []client.Record{{Body: []byte("seven")}}, client.AppendOptions{})
		must(t, err)
		checkConsumersGet(t, user, "seven")
	})
}

// checkConsumersGet runs each consumer for a few seconds, in which it must get one record.
func checkConsumersGet(t *testing.T, user *client.Client, body string) {
	var got []string
	for name, consume := range map[string]func(context.Context) error{
		"Consume": func(ctx context.Context) error {
			return user.Consume(ctx, client.StreamPrefix("chat"), client.ConsumeOptions{Cursor: []byte(cursorKey)},
				func(_ *client.Tx, changes []client.Change) error {
					for _, change := range changes {
						got = append(got, string(change.Record.Body))
					}
					return nil
				})
		},
		"ConsumeRecords": func(ctx context.Context) error {
			return user.ConsumeRecords(ctx, "chat", client.ConsumeOptions{Cursor: []byte(recordCursorKey)},
				func(_ *client.Tx, records []client.Record) error {
					for _, record := range records {
						got = append(got, string(record.Body))
					}
					return nil
				})
		},
	} {
		got = nil
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		err := consume(ctx)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || !slices.Equal(got, []string{body}) {
			t.Errorf("%s got %q, want %q: %v", name, got, body, err)
		}
	}
}
