package compat_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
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
// tables; the second round stays in the write-ahead log of at least node 3, which is killed. Node 3 lacks the
// last entries, so the build that opens the sample has to apply them from the logs of the others.
func TestWriteSample(t *testing.T) {
	if *writer == "" {
		t.Skip("needs -writer: make sample runs it")
	}
	ctx, dir := t.Context(), t.TempDir()
	c, err := proc.New(ctx, proc.Options{Binary: *writer, Dir: dir,
		Args: func(int) []string { return []string{"--locality", "pool=" + samplePool} }})
	must(t, err)
	defer c.Close()
	format := formatOf(t, c.DataDir(1))
	archive := fmt.Sprintf("testdata/format-%d.tar.gz", format)
	if _, err := os.Stat(archive); err == nil {
		t.Fatalf("%s exists; remove it first, but only if its format was never released", archive)
	}
	admin, err := c.Admin(ctx)
	must(t, err)
	sample := contents{Format: format}
	sample.Admin, err = c.AdminCredential()
	must(t, err)

	if format >= version.Settings {
		list, err := admin.ChangeSettings(ctx, sampleSettings(format))
		must(t, err)
		sample.Settings = changedSettings(list)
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
		fillers[1].fillConversations(admin)
	}
	if format >= version.Merges {
		sample.Absorbed = splitAndMerge(t, c, admin, "chat")
	}
	if fillers[2].Placed = format >= version.Placement; fillers[2].Placed {
		place(t, admin, fillers[2].Name)
	}
	if format >= version.Watches {
		fillers[2].fillPast(admin)
		sample.Watched = fillers[0].addPast()
	}
	if format >= version.Lifecycle {
		sample.Retried = fillers[0].addRetried()
	}
	if format >= version.Custody {
		rotateKeys(t, admin)
	}
	if format >= version.Restores {
		addLoaded(t, admin)
	}
	if format >= version.Lifecycle {
		sample.Consumers = addConsumers(t, admin, fillers[0].c)
	}
	if format >= version.Lifecycle {
		addLineage(t, admin)
	}
	if format >= version.Members {
		sample.Rooms = addMembers(t, admin, fillers[0].c)
	}
	if format >= version.Users {
		addTickets(t, fillers[0].c.WithCredential(sample.Rooms.Credential))
	}
	if format >= version.Annotations {
		addAnnotations(t, fillers[0].c.WithCredential(sample.Rooms.Credential))
	}
	if format >= version.Threads {
		addThreads(t, fillers[0].c.WithCredential(sample.Rooms.Credential))
	}
	if format >= version.Push {
		addImported(t, fillers[0].c.WithCredential(sample.Rooms.Credential))
		placeSystemRange(t, admin)
	}
	if format >= version.Corrections {
		addReplayed(t, fillers[0].c.WithCredential(sample.Rooms.Credential))
	}
	if format >= version.Succession {
		addAncestor(t, admin)
	}
	if format >= version.Users {
		addCatalogue(t, fillers[0].c.WithCredential(sample.Admin), sample.Rooms.Credential)
	}
	if format >= version.Backups {
		addBackupJob(t, admin)
	}
	if format >= version.Lifecycle {
		addFailedBackup(t, admin, sample.Tenants[0].Name)
	}
	if sample.Metered = format >= version.Quotas; sample.Metered {
		addQuotas(t, admin)
	}
	if format >= version.Placement {
		sample.DeadNode = addDeadNode(t, c, admin)
	}
	if format >= version.Guarantees {
		addGuarantees(t, admin)
		sample.Guaranteed = true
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
		sample.Nodes = append(sample.Nodes, sampleNode{filepath.Base(c.DataDir(n)), c.Endpoint(n), c.Peer(n), c.HTTP(n),
			map[string]string{"pool": samplePool}})
	}
	if format >= version.Corrections {
		addLead(t, admin)
	}
	sample.Metrics = scrape(t, &http.Transport{}, sample.Nodes)
	must(t, c.Kill(3))
	if format >= version.SharedEntries {
		shareEntries(t, admin, fillers[0], fillers[1], format >= version.Checks)
	}
	if format >= version.Checks {
		sample.Events = listEvents(t, admin)
	}
	must(t, c.Stop(1, 2))
	sample.Stopped = time.Now().UTC()
	sample.checkRecords(t, dir)
	pack(t, c, dir, sample, archive)
}

// sampleSettings returns a setting of each gate that a format has.
func sampleSettings(format version.Version) map[string]string {
	all := map[string]string{}
	for gate, values := range map[version.Version]map[string]string{
		version.Settings:  {"lost-after": "7m", "requests-max": "2000"},
		version.Checks:    {"events-keep": "48h", "verify-interval": "72h"},
		version.Placement: {"snapshot-rate": "32MiB"},
		version.Merges:    {"merge": "on"},
		version.Audit:     {"audit-keep": "90d"},
		version.Push:      {"admission-control": "on"},
	} {
		if format >= gate {
			maps.Copy(all, values)
		}
	}
	return all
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
	for n := 1; n <= len(sample.Nodes); n++ {
		must(t, os.Remove(c.Log(n)))
		must(t, os.RemoveAll(filepath.Join(c.DataDir(n), engine.Ballast)))
		if tables, _ := filepath.Glob(filepath.Join(c.DataDir(n), "*.sst")); len(tables) == 0 {
			t.Fatalf("node %d has no table", n)
		}
	}
	text, err := json.MarshalIndent(sample, "", " ")
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, contentsFile), text, 0o600))
	packDir(t, dir, archive)
}

func packDir(t *testing.T, dir, archive string) {
	var packed bytes.Buffer
	compressor := gzip.NewWriter(&packed)
	files := tar.NewWriter(compressor)
	must(t, files.AddFS(os.DirFS(dir)))
	must(t, files.Close())
	must(t, compressor.Close())
	must(t, os.WriteFile(archive, packed.Bytes(), 0o644))
	t.Logf("wrote %s, %d KiB", archive, packed.Len()>>10)
}
