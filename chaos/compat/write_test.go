package compat_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/version"
	"github.com/vipkv/vipkv/raftstore/engine"
)

var writer = flag.String("writer", "", "the vipkv binary with which TestWriteSample writes a sample")

// TestWriteSample is the program behind make sample. It writes two rounds of data. A restart moves the first round into
// tables; the second round stays in the write-ahead log of at least node 3, which is killed.
func TestWriteSample(t *testing.T) {
	if *writer == "" {
		t.Skip("needs -writer: make sample runs it")
	}
	ctx, dir := t.Context(), t.TempDir()
	c, err := proc.New(ctx, proc.Options{Binary: *writer, Dir: dir})
	must(t, err)
	defer c.Close()
	format := formatOf(t, c.DataDir(1))
	archive := fmt.Sprintf("testdata/format-%d.tar.gz", format)
	if _, err := os.Stat(archive); err == nil {
		t.Fatalf("%s exists; remove it first, but only if its format was never released", archive)
	}
	admin, err := c.Admin(ctx)
	must(t, err)
	var sample contents
	sample.Admin, err = c.AdminCredential()
	must(t, err)

	if format >= version.Settings {
		sample.Settings = map[string]string{"lost-after": "7m", "requests-max": "2000"}
		_, err := admin.ChangeSettings(ctx, sample.Settings)
		must(t, err)
	}

	var fillers []filler
	for _, name := range []string{"shop", "chat", "suspended"} {
		f := newFiller(t, c, name)
		if format >= version.Permissions {
			f.addReader(admin)
		}
		f.fill("tables")
		fillers, sample.Tenants = append(fillers, f), append(sample.Tenants, f.tenant)
	}
	fillers[0].append("long", "tables", 300) // has blocks of ids
	if format >= version.Conversations {
		records := []client.Record{{ClientID: "offline", Body: []byte("sent from a train")}}
		done, err := fillers[1].c.Append(ctx, "remembered", records, client.AppendOptions{Remember: 7 * 24 * time.Hour})
		must(t, err)
		fillers[1].appended("remembered", records, done)
		must(t, admin.SetTenantRetention(ctx, "chat", 20*year))
	}
	if format >= version.Watches {
		sample.Watched = fillers[0].addPast()
	}
	if sample.Metered = format >= version.Quotas; sample.Metered {
		addQuotas(t, admin)
	}
	must(t, c.WaitCaughtUp(ctx))
	must(t, c.Stop(1, 2, 3))
	for n := 1; n <= 3; n++ {
		must(t, c.Start(n))
	}
	must(t, c.WaitHealthy(ctx, 3))
	for _, f := range fillers {
		f.Barrier = f.Writes[len(f.Writes)-1].Version
		must(t, f.c.SetBarrier(ctx, "sample", f.Barrier, time.Hour))
		f.fill("log")
	}
	_, err = admin.SuspendTenant(ctx, "suspended")
	must(t, err)
	fillers[2].Suspended = true
	must(t, c.WaitCaughtUp(ctx))

	ranges, err := c.Ranges(ctx)
	must(t, err)
	for _, r := range ranges {
		sample.Ranges = append(sample.Ranges, r.Start)
	}
	for n := 1; n <= 3; n++ {
		sample.Nodes = append(sample.Nodes, sampleNode{filepath.Base(c.DataDir(n)), c.Endpoint(n), c.Peer(n), c.HTTP(n)})
	}
	sample.Metrics = scrape(t, &http.Transport{}, sample.Nodes)
	must(t, c.Kill(3))
	must(t, c.Stop(1, 2))
	sample.Stopped = time.Now().UTC()
	pack(t, c, dir, sample, archive)
}

// newFiller creates a tenant with a range of its own, and a revoked credential.
func newFiller(t *testing.T, c *proc.Cluster, name string) filler {
	ctx := t.Context()
	admin, err := c.Admin(ctx)
	must(t, err)
	f := filler{tenant: &tenant{Name: name}, t: t}
	f.Credential, err = c.NewTenant(ctx, name)
	must(t, err)
	f.c, err = c.Open(f.Credential)
	must(t, err)
	_, err = c.SplitAndWait(ctx, name, []byte("m"))
	must(t, err)
	second, err := admin.CreateCredential(ctx, client.Owner{Tenant: name}, "revoked")
	must(t, err)
	must(t, admin.RevokeCredential(ctx, client.Owner{Tenant: name}, second.Info.Id))
	f.Revoked = second.Credential
	return f
}

// formatOf returns the format that a store's marker names.
func formatOf(t *testing.T, dataDir string) (format version.Version) {
	marker, err := os.ReadFile(filepath.Join(dataDir, engine.Marker))
	must(t, err)
	_, rest, _ := strings.Cut(string(marker), "\nformat ")
	_, err = fmt.Sscan(rest, &format)
	must(t, err)
	return format
}

// pack writes the directory of a stopped cluster to an archive, without the nodes' output and ballast.
func pack(t *testing.T, c *proc.Cluster, dir string, sample contents, archive string) {
	for n := 1; n <= c.Len(); n++ {
		must(t, os.Remove(c.Log(n)))
		must(t, os.RemoveAll(filepath.Join(c.DataDir(n), engine.Ballast)))
		if tables, _ := filepath.Glob(filepath.Join(c.DataDir(n), "*.sst")); len(tables) == 0 {
			t.Fatalf("node %d has no table", n)
		}
	}
	text, err := json.MarshalIndent(sample, "", " ")
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, contentsFile), text, 0o600))
	var packed bytes.Buffer
	compressor := gzip.NewWriter(&packed)
	files := tar.NewWriter(compressor)
	must(t, files.AddFS(os.DirFS(dir)))
	must(t, files.Close())
	must(t, compressor.Close())
	must(t, os.WriteFile(archive, packed.Bytes(), 0o644))
	t.Logf("wrote %s, %d KiB", archive, packed.Len()>>10)
}
