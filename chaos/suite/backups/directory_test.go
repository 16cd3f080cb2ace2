package backups_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func describe(rows []*vipkvpb.Change) (texts []string) {
	for _, c := range rows {
		texts = append(texts, fmt.Sprintf("%s %s %s%s %d", strings.TrimPrefix(c.Kind.String(), "CHANGE_KIND_"), c.Key,
			c.Value, c.Record.GetBody(), c.Record.GetSeq()+c.FloorSeq+uint64(c.KeepMs)))
	}
	return texts
}

// openRows opens frames with the cluster's keyfile.
func (c *cluster) openRows(d *encryption.Domain, at frame.Position, sealed []byte) []string {
	rows, err := frame.OpenRows(d, at, sealed)
	must(c.t, err)
	return describe(rows)
}

// newestRows returns acme's keys, and the rows of its newest part.
func (c *cluster) newestRows(destination string) (d *encryption.Domain, part *archive.Part, texts []string) {
	ctx, t := c.t.Context(), c.t
	s, err := store.Open(ctx, destination, store.Options{})
	must(t, err)
	a := archive.New(s)
	catalog, err := a.Catalog(ctx)
	must(t, err)
	tenant, chain, err := catalog.Find(ctx, "acme", 0)
	must(t, err)
	keys, err := a.Keys(ctx, tenant.Summary)
	must(t, err)
	keyfile, err := encryption.LoadKeyfile(c.Keyfile())
	must(t, err)
	part = chain[len(chain)-1]
	description, err := a.Frame(ctx, part, part.Section(frame.Description)[0])
	must(t, err)
	wrappings, err := keys.For(description)
	must(t, err)
	d, err = encryption.Unlock(ctx, keyfile, wrappings[0], encryption.Options{})
	must(t, err)
	for section := frame.Keys; section <= frame.Records; section++ {
		for i, ref := range part.Section(section) {
			sealed, err := a.Frame(ctx, part, ref)
			must(t, err)
			texts = append(texts, c.openRows(d, frame.Position{From: part.From, To: part.To, Section: section, Index: uint32(i)}, sealed)...)
		}
	}
	return d, part, texts
}

func (c *cluster) expectRows(got []string, want ...string) {
	c.t.Helper()
	if !slices.Equal(got, want) {
		c.t.Fatalf("got the rows\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func (c *cluster) appendTo(stream string, bodies ...string) {
	for _, body := range bodies {
		must(c.t, second(c.acme.Append(c.t.Context(), stream, []client.Record{{Body: []byte(body)}}, client.AppendOptions{})))
	}
}

func TestBackupsToADirectory(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a build of vipkv and half a minute")
	}
	c, ctx, dir := newCluster(t, 3, "history=2s"), t.Context(), t.TempDir()
	to := "dir:" + dir
	put := func(value string) { must(t, second(c.acme.Put(ctx, []byte("k"), []byte(value), client.PutOptions{}))) }
	put("1")
	c.appendTo("cut", "a", "b", "c")
	c.appendTo("gone", "x")
	c.appendTo("was", "old")
	must(t, second(c.acme.Truncate(ctx, "cut", 2)))
	must(t, c.acme.Retain(ctx, "cut", 0))
	first := c.backUp(to)
	d, full, rows := c.newestRows(to)
	state := []string{"PUT k 1 0", "TRUNCATE cut  2", "RETAIN cut  0", "APPEND cut b 2", "APPEND cut c 3", "APPEND gone x 1", "APPEND was old 1"}
	c.expectRows(rows, state...)

	put("2")
	put("3")
	c.appendTo("cut", "d")
	must(t, c.acme.Retain(ctx, "cut", time.Hour))
	must(t, second(c.acme.Truncate(ctx, "cut", 5)))
	c.appendTo("gone", "y")
	must(t, second(c.acme.DeleteStream(ctx, "gone", nil)))
	time.Sleep(4 * time.Second) // without the hold, garbage collection would now have removed the old versions

	// The state at the first run is still the same, despite the later truncation and deletion.
	read, err := c.admin.ReadBackup(ctx, &vipkvpb.ReadBackupRequest{Tenant: full.ID, To: uint64(full.To)})
	must(t, err)
	rows = nil
	for _, f := range read.Frames[:len(read.Frames)-1] {
		rows = append(rows, c.openRows(d, frame.Position{To: full.To, Section: f.Section, Index: f.Index}, f.Sealed)...)
	}
	c.expectRows(rows, state...)

	must(t, second(c.admin.SuspendTenant(ctx, "acme")))
	c.backUp(to)
	_, _, rows = c.newestRows(to)
	c.expectRows(rows, "PUT k 2 0", "PUT k 3 0", "RETAIN cut  3600000", "TRUNCATE cut  5", "DELETE_STREAM gone  3",
		"APPEND cut d 4", "APPEND gone y 2")

	c.expect(0, "newest restorable moment", "status")
	c.expect(5, "role backup", "backup", "run", "--to", to, "--credential", c.operator("viewer"))
	c.expect(3, "nobody", "backup", "run", "--to", to, "--tenant", "nobody")
	metrics := ""
	for n := 1; n <= 3; n++ {
		page, err := proc.Get(ctx, http.DefaultTransport, c.HTTP(n), "/metrics")
		must(t, err)
		metrics += string(page)
	}
	if !strings.Contains(metrics, `vipkv_backup_age_seconds{job_name="`+first.Job+`"}`) {
		t.Error("no node has the metric of the job")
	}

	// A scheduled full run leaves no gap. Without a hold, the next run is a full one.
	c.backUp(to, "--full-after", "1")
	_, second, _ := c.newestRows(to)
	c.expect(0, archive.Clock(full.To)+" to "+archive.Clock(second.To)+"\n", "backup", "list", "--from", to)
	c.expect(0, "released", "backup", "release", first.Job)
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(200 * time.Millisecond) {
		_, err := c.admin.ReadBackup(ctx, &vipkvpb.ReadBackupRequest{Tenant: full.ID, To: uint64(second.To)})
		if err != nil {
			break
		} else if time.Now().After(deadline) {
			t.Fatal("the released hold still keeps old versions")
		}
	}
	last := c.backUp(to)
	if _, part, _ := c.newestRows(to); last.Full != 1 || part.From != proto.Timestamp(0) {
		t.Fatalf("the run after a lost history is %+v", last)
	}

	other := filepath.Join(t.TempDir(), "keyfile")
	must(t, encryption.CreateKeyfile(other))
	c.expect(0, "ok", "backup", "verify", "--from", to, "--keyfile", c.Keyfile())
	c.expect(9, "does not open its keys", "backup", "verify", "--from", to, "--keyfile", other)
	c.expect(0, "deleted 3 runs", "backup", "prune", "--from", to, "--keep", "0")
	c.expect(0, "not checked: whether the backups can be decrypted", "backup", "verify", "--from", to)
	must(t, os.Remove(filepath.Join(dir, "runs", last.Run, "000000.frames")))
	c.expect(9, last.Run+"/000000.frames: the object is missing", "backup", "verify", "--from", to)
	if s := c.backUp(to); s.Full != 1 {
		t.Errorf("a run has continued a broken chain: %+v", s)
	}
	domain := archive.DomainText(full.Domain)
	c.expect(2, domain, "backup", "forget", "acme", "--from", to, "--yes")
	c.expect(2, "--yes", "backup", "forget", domain, "--from", to)
	c.expect(0, "are deleted", "backup", "forget", domain, "--from", to, "--yes")
	c.expect(1, "forgotten", "backup", "run", "--to", to)
	c.expect(0, "failed", "status")
}
