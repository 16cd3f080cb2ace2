package size_test

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/chaos/workload/corpus"
	"github.com/vipkv/vipkv/kv/client"
)

var (
	binary     = flag.String("vipkv", "", "the absolute path of the binary; empty: skip the tests")
	textsFile  = flag.String("messages", "", `a file with a JSON object on each line, whose "text" is a message; empty: generated texts`)
	keep       = flag.String("keep", "", "a directory that keeps the loaded data for later runs")
	reportFile = flag.String("report", "", "the file for the report")
	window     = flag.Duration("window", 10*time.Second, "how long a rate or a latency is measured")
	burst      = flag.Int("burst", 1000, "the most messages that a conversation gets at a time while loading, up to 1,000")
)

// patience bounds each wait for background work.
const patience = 2 * time.Hour

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func sure[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		must(t, err)
		return v
	}
}

func failure[T any](_ T, err error) error { return err }

// begin checks the common flags, and returns the texts.
func begin(t *testing.T) [][]byte {
	if *binary == "" {
		t.Skip("needs -vipkv: make bench runs it")
	} else if *window < time.Second || *burst < 1 || *burst > 1000 {
		t.Fatal("-window must be at least 1s, and -burst from 1 to 1000")
	}
	return sure(corpus.Load(*textsFile))(t)
}

// unchanged reports whether the named flags have their defaults.
func unchanged(names ...string) bool {
	for _, name := range append(names, "window", "burst") {
		if f := flag.Lookup(name); f.Value.String() != f.DefValue {
			return false
		}
	}
	return true
}

func textsNote() string {
	if *textsFile == "" {
		return "The texts are generated.\n"
	}
	return "The texts are from `MESSAGES=FILE`.\n"
}

// dataDir returns the directory for loaded data. Other texts or another shape get another one.
func dataDir(t *testing.T, name string, texts [][]byte, shape ...int) string {
	if *keep == "" {
		return t.TempDir()
	}
	sum := crc32.ChecksumIEEE(fmt.Append(nil, shape, *burst))
	for _, text := range texts {
		sum = crc32.Update(sum, crc32.IEEETable, text)
	}
	dir := filepath.Join(*keep, fmt.Sprintf("%s-%08x", name, sum))
	must(t, os.MkdirAll(dir, 0o700))
	return dir
}

// once runs a stage of loading, unless an earlier run has finished it. It returns the time at which the stage ended.
func once(t *testing.T, dir, stage string, run func()) time.Time {
	mark := filepath.Join(dir, stage+".done")
	if _, err := os.Stat(mark); errors.Is(err, fs.ErrNotExist) {
		began := time.Now()
		run()
		must(t, os.WriteFile(mark, nil, 0o600))
		t.Logf("%s: %v", stage, time.Since(began).Round(time.Second))
	}
	return sure(os.Stat(mark))(t).ModTime()
}

// eachFile visits the files below dir.
func eachFile(t *testing.T, dir string, visit func(path string, bytes int64)) {
	must(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			visit(path, info.Size())
		}
		return err
	}))
}

// tenantClient returns a client on the connections of root. It creates the tenant if that is missing.
func tenantClient(t *testing.T, root *client.Client, name string) *client.Client {
	_, err := root.Admin().GetTenant(t.Context(), name)
	if status.Code(err) == codes.NotFound {
		_, _, err = root.Admin().CreateTenant(t.Context(), name)
	}
	must(t, err)
	return root.WithCredential(sure(root.Admin().CreateCredential(t.Context(), client.Owner{Tenant: name}, ""))(t).Credential)
}

// backupRun is what `vipkv backup run --json` prints.
type backupRun struct {
	Job    string
	To     uint64
	Full   int
	Bytes  int64
	TookMs int64 `json:"took_ms"`
}

func backupArgs(tenant, dir string, flags ...string) []string {
	return append([]string{"backup", "run", "--json", "--tenant", tenant, "--to", "dir:" + dir}, flags...)
}

func backUp(t *testing.T, cli proctest.CLI, tenant, dir string, flags ...string) (r backupRun) {
	must(t, json.Unmarshal([]byte(cli.Expect(0, "", backupArgs(tenant, dir, flags...)...)), &r))
	return r
}
