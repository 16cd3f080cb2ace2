package compat_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/version"
)

// TestWriteUserFiles is the second program behind make sample. The writer's own commands make the backups, the export
// and the cursor, and compute the digests that the restores must have.
func TestWriteUserFiles(t *testing.T) {
	if *writer == "" {
		t.Skip("needs -writer: make sample runs it")
	}
	ctx, dir := t.Context(), t.TempDir()
	c := proctest.NewCluster(t, proc.Options{Binary: *writer, Dir: dir, Nodes: 1})
	sample := contents{Format: formatOf(t, c.DataDir(1)), Files: &userFiles{},
		Nodes: []sampleNode{{Dir: filepath.Base(c.DataDir(1)), Client: c.Endpoint(1), Peer: c.Peer(1), HTTP: c.HTTP(1)}}}
	archive := fmt.Sprintf("testdata/files-%d.tar.gz", sample.Format)
	if _, err := os.Stat(archive); err == nil {
		t.Fatalf("%s exists; remove it first, but only if its format was never released", archive)
	}
	var err error
	sample.Admin, err = c.AdminCredential()
	must(t, err)
	sample.Files.Credential, err = c.NewTenant(ctx, filesTenant)
	must(t, err)
	for range 3 { // so many starts that a backup omits them
		must(t, c.Stop(1))
		must(t, c.Start(1))
		must(t, c.WaitHealthy(ctx, 1))
	}
	admin := proctest.CLI{T: t, Binary: *writer, Endpoints: c.Endpoints(), Credential: sample.Admin, Dir: dir}
	user := admin
	user.Credential = sample.Files.Credential
	run := func(as proctest.CLI, lines ...string) (last string) {
		for _, line := range lines {
			last = as.Expect(0, "", strings.Fields(line)...)
		}
		return last
	}
	mark := func(lines ...string) {
		var written struct{ Version uint64 }
		var digest struct{ Digest string }
		run(user, lines...)
		must(t, json.Unmarshal([]byte(run(user, "kv add marks 1 --json")), &written))
		at := strconv.FormatUint(written.Version, 10)
		must(t, json.Unmarshal([]byte(run(admin, "tenant digest "+filesTenant+" --json --at "+at)), &digest))
		sample.Files.Moments = append(sample.Files.Moments, moment{written.Version, digest.Digest})
	}
	backUp := func() { run(admin, "backup run --to dir:"+backupsDir) }

	run(user, "kv put colour blue", "kv put doomed x", "stream append chat one two three four", "stream append gone a b",
		"stream redact chat 2")
	if sample.Format >= version.Members {
		members, err := c.Open(user.Credential)
		must(t, err)
		fillRooms(t, members)
		if sample.Format >= version.Push {
			addImported(t, members)
			sample.Files.Devices = addDevices(t, members, c.Endpoint(1), user.Credential)
		}
		if sample.Format >= version.Annotations {
			addAnnotations(t, members)
		}
		if sample.Format >= version.Threads {
			addThreads(t, members)
		}
	}
	backUp()
	mark("kv put colour green", "kv del doomed", "stream replace chat 3 drei")
	mark("stream truncate chat --before 2", "stream delete gone")
	backUp()
	mark("kv put colour red")
	backUp() // without records
	run(admin, "tenant key rotate "+filesTenant)
	mark("stream append chat five")
	// This ends the first chain, and begins the second. At this rate, its full part is detached.
	run(admin, "backup run --rate 256 --to dir:"+backupsDir)

	consumeOnce(t, c, user)
	mark("stream append chat " + afterCursor)
	run(user, "export --file "+exportFile)
	backUp()
	if sample.Format >= version.Succession {
		sample.Files.Adopted = addAdopted(t, c, admin)
	}

	must(t, c.Stop(1))
	must(t, c.Start(1)) // a restart writes a table
	must(t, c.WaitHealthy(ctx, 1))
	must(t, c.Stop(1))
	sample.Stopped = time.Now().UTC()
	pack(t, c, dir, sample, archive)
}

// consumeOnce runs the writer's consumer until it has saved its cursor.
func consumeOnce(t *testing.T, c *proc.Cluster, user proctest.CLI) {
	reader, err := c.Open(user.Credential)
	must(t, err)
	consumer := user.Command("watch", "--streams", "chat", "--cursor", cursorKey, "--exec", "cat")
	must(t, consumer.Start())
	if !observe.Poll(t.Context(), patience, func() bool {
		_, err = reader.Get(t.Context(), []byte(cursorKey))
		return err == nil
	}) {
		t.Fatalf("the consumer has saved no cursor: %v", err)
	}
	must(t, consumer.Process.Signal(os.Interrupt))
	must(t, consumer.Wait())

	// ConsumeRecords has no command. Its cursor is the number of a record and the stream's epoch.
	head, err := reader.Head(t.Context(), "chat")
	must(t, err)
	_, err = reader.Put(t.Context(), []byte(recordCursorKey), fmt.Appendf(nil, "%d/%x", head.LastSeq, head.Epoch), client.PutOptions{})
	must(t, err)
}
