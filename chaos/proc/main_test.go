package proc_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
)

// settings are the flags of this package's tests.
type settings struct {
	data   *string
	rounds *int
	trials *int
}

// binaries are the programs under test: the release, and the build with fault points, which is built on first use.
type binaries struct {
	dir     string
	release string
	chaos   func() (string, error)
}

// bin and set are written once, before the first test.
var (
	bin binaries
	set settings
)

func TestMain(m *testing.M) {
	if arguments := os.Getenv(botVariable); arguments != "" {
		fmt.Fprintln(os.Stderr, "bot:", runBot(strings.Fields(arguments)))
		os.Exit(1)
	}
	set = settings{
		data:   flag.String("data", "", "file of messages to import, as vipkv import wants it; empty: made up"),
		rounds: flag.Int("rounds", 3, "how often all nodes are killed at once"),
		trials: flag.Int("trials", 3, "how often the write gap is measured"),
	}
	flag.Parse()
	os.Exit(runTests(m))
}

func runTests(m *testing.M) int {
	dir, err := os.MkdirTemp("", "vipkv-proc-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	bin = binaries{dir: dir, release: filepath.Join(dir, "vipkv")}
	bin.chaos = sync.OnceValues(func() (string, error) {
		path := filepath.Join(dir, "vipkv-chaos")
		return path, proc.Build(path, "-tags", "chaos")
	})
	if err := proc.Build(bin.release); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

// newCluster starts a cluster that ends with the test. If the test fails, it prints the nodes' logs.
func newCluster(t *testing.T, o proc.Options) *proc.Cluster {
	t.Helper()
	if o.Binary == "" {
		o.Binary = bin.release
	}
	return proctest.NewCluster(t, o)
}

// must ends the test on an error.
func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func makeKeyfile(t *testing.T, path string) {
	t.Helper()
	if out, err := exec.Command(bin.release, "keyfile", "create", path).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// within returns a context with a timeout.
func within(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// vipkv runs a client command and returns its exit code and output.
func vipkv(t *testing.T, c *proc.Cluster, credential string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	return proctest.CLI{T: t, Binary: bin.release, Endpoints: c.Endpoints(), Credential: credential}.Run(args...)
}

// symbols lists the symbols of a binary.
func symbols(t *testing.T, path string) []byte {
	t.Helper()
	out, err := exec.Command("go", "tool", "nm", path).Output()
	must(t, err)
	return out
}
