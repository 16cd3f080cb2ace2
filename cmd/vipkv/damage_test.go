package main

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/proto/porttest"
)

// loneNode is a cluster of one node that runs in a child process.
type loneNode struct {
	t                       *testing.T
	dir, keyfile            string // dir holds the data and identity directories
	client, peer, tenantKey string

	cmd    *exec.Cmd
	output strings.Builder // valid once ended is closed
	ended  chan struct{}
}

func (n *loneNode) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// newLoneNode chooses the addresses and creates a keyfile.
func newLoneNode(t *testing.T) *loneNode {
	n := &loneNode{t: t, dir: t.TempDir(), keyfile: filepath.Join(t.TempDir(), "keyfile")}
	n.client, n.peer = porttest.Reserve(t), porttest.Reserve(t)
	if code, _, errs := vipkv(t, "", "keyfile", "create", n.keyfile); code != cli.ExitOK {
		t.Fatal(errs)
	}
	return n
}

// create starts a new cluster and creates a tenant.
func (n *loneNode) create() {
	admin := filepath.Join(n.t.TempDir(), "admin")
	n.start("--init", "--admin-credential-out", admin)
	n.await(func() bool { _, err := os.Stat(admin); return err == nil })
	code, out, errs := vipkv(n.t, "", "--endpoints", n.client, "--credential", "@"+admin, "--timeout", "1m",
		"tenant", "create", "app")
	if n.tenantKey = regexp.MustCompile(`vipkv1_\S+`).FindString(out); code != cli.ExitOK {
		n.t.Fatal(errs)
	}
}

func (n *loneNode) start(flags ...string) {
	ctx, cancel := context.WithTimeout(n.t.Context(), 5*time.Minute)
	cmd := exec.CommandContext(ctx, os.Args[0], append([]string{"start", "--data", filepath.Join(n.dir, "data"),
		"--keyfile", n.keyfile, "--listen", n.client, "--listen-peer", n.peer, "--listen-http", "127.0.0.1:0"},
		flags...)...)
	n.output.Reset()
	cmd.Env, cmd.Dir, cmd.Stderr = append(os.Environ(), beVipkv+"=1"), n.dir, &n.output
	ended := make(chan struct{})
	n.cmd, n.ended = cmd, ended
	n.must(cmd.Start())
	go func() {
		defer close(ended)
		defer cancel()
		_ = cmd.Wait() // the tests look at ProcessState
	}()
	n.t.Cleanup(func() { <-ended })
}

func (n *loneNode) signal(s syscall.Signal) {
	_ = n.cmd.Process.Signal(s) // it may have ended
	<-n.ended
}

// await returns true once done does, and false once the node has ended.
func (n *loneNode) await(done func() bool) bool {
	for !done() {
		select {
		case <-n.ended:
			return false
		case <-time.After(20 * time.Millisecond):
		}
	}
	return true
}

// kv repeats a command until the node answers it. ok is false if the node has ended.
func (n *loneNode) kv(stdin string, args ...string) (out string, ok bool) {
	ok = n.await(func() bool {
		var code int
		code, out, _ = vipkv(n.t, stdin, append([]string{"--endpoints", n.client, "--credential", n.tenantKey,
			"--timeout", "500ms", "kv"}, args...)...)
		return code == cli.ExitOK || code == cli.ExitNotFound
	})
	return out, ok
}

// files returns the content of the node's files by their paths, except for the ballast, which holds nothing.
func (n *loneNode) files() map[string][]byte {
	paths, err := filepath.Glob(filepath.Join(n.dir, "*", "*"))
	n.must(err)
	audit, err := filepath.Glob(filepath.Join(n.dir, "*", "audit", "*"))
	n.must(err)
	files := map[string][]byte{}
	for _, p := range append(paths, audit...) {
		if name := filepath.Base(p); name != "BALLAST" && name != "snapshots" && name != "audit" {
			files[p], err = os.ReadFile(p)
			n.must(err)
		}
	}
	return files
}

func (n *loneNode) setFiles(files map[string][]byte) {
	for p := range n.files() {
		n.must(os.Remove(p))
	}
	for p, data := range files {
		n.must(os.WriteFile(p, data, 0o600))
	}
}

// Whichever file of a stopped node is damaged, the node has all its data, or ends with code 9 and says what to do.
func TestDamagedNodeIsWholeOrEndsAsCorrupt(t *testing.T) {
	n := newLoneNode(t)
	n.create()
	r := rand.New(rand.NewPCG(1, 1))
	values := make([]string, 24)
	for i := range values {
		if i == len(values)/2 { // the first half moves to a table
			n.signal(syscall.SIGTERM)
			n.start()
		}
		var v strings.Builder
		for v.Len() < 64<<10 {
			fmt.Fprintf(&v, "%x", r.Uint64())
		}
		values[i] = v.String()
		if _, ok := n.kv(values[i], "put", fmt.Sprint("k", i), "-"); !ok {
			t.Fatal(n.output.String())
		}
	}
	n.signal(syscall.SIGTERM)
	whole := n.files()
	for _, path := range slices.Sorted(maps.Keys(whole)) {
		name, data := filepath.Base(path), whole[path]
		damages := map[string][]byte{"missing": nil}
		if len(data) > 0 {
			at := len(data) / 2
			if strings.HasPrefix(name, "MANIFEST") {
				at = len(data) - 5 // in the last record, where it looks like a torn write
			}
			flipped := slices.Clone(data)
			flipped[at] ^= 0x40
			damages["flipped"], damages["shortened"] = flipped, data[:len(data)/2]
		}
		if name == "member.pem" {
			delete(damages, "missing") // the node waits for its key
		}
		for how, damaged := range damages {
			if testing.Short() && (how != "flipped" || !regexp.MustCompile(`log$|^MANIFEST|pem$`).MatchString(name)) {
				continue
			}
			n.setFiles(whole)
			if damaged == nil {
				n.must(os.Remove(path))
			} else {
				n.must(os.WriteFile(path, damaged, 0o600))
			}
			n.start()
			served := true
			for i := 0; served && i < len(values); i++ {
				var got string
				if got, served = n.kv("", "get", fmt.Sprint("k", i)); served && strings.TrimSpace(got) != values[i] {
					t.Errorf("%s %s: the node serves without k%d", name, how, i)
				}
			}
			n.signal(syscall.SIGTERM)
			code := n.cmd.ProcessState.ExitCode()
			t.Logf("%s %s: exit code %d", name, how, code)
			if !served && (code != cli.ExitCorrupt || !strings.Contains(n.output.String(), "join again")) {
				t.Errorf("%s %s: exit code %d: %s", name, how, code, n.output.String())
			}
		}
	}
}

// A node that meets a changed table while it starts cannot tell the cluster, so only doctor can name the file.
func TestDoctorNamesAChangedTable(t *testing.T) {
	n := newLoneNode(t)
	n.create()
	n.signal(syscall.SIGTERM)
	n.start() // the log becomes a table
	if _, ok := n.kv("", "put", "k", "v"); !ok {
		t.Fatal(n.output.String())
	}
	n.signal(syscall.SIGTERM)
	doctor := func() string {
		_, out, _ := vipkv(t, "", "doctor", "--data", filepath.Join(n.dir, "data"), "--keyfile", n.keyfile,
			"--listen", n.client, "--listen-peer", n.peer, "--listen-http", "127.0.0.1:0")
		return out
	}
	if out := doctor(); !strings.Contains(out, "ok     directory") || strings.Contains(out, "store was not checked") {
		t.Fatalf("a whole store:\n%s", out)
	}
	files := n.files()
	for path, data := range files {
		if filepath.Ext(path) == ".sst" {
			data[10] ^= 1 // in the first data block, which opening the store does not read
		}
	}
	n.setFiles(files)
	if out := doctor(); !regexp.MustCompile(`FAULT  directory: .*\.sst`).MatchString(out) {
		t.Errorf("changed tables:\n%s", out)
	}
}

// A crash ends a node by a signal, so that a service manager restarts it, but dumps no core.
func TestCrashDumpsNoCore(t *testing.T) {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_CORE, &limit); err != nil || limit.Max == 0 {
		t.Skipf("needs core dumps: limit %v, %v", limit, err)
	}
	n := newLoneNode(t)
	n.must(syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{Cur: limit.Max, Max: limit.Max}))
	defer func() { n.must(syscall.Setrlimit(syscall.RLIMIT_CORE, &limit)) }()
	n.create()
	n.signal(syscall.SIGQUIT)
	status := n.cmd.ProcessState.Sys().(syscall.WaitStatus)
	if !status.Signaled() || status.Signal() != syscall.SIGABRT || status.CoreDump() {
		t.Errorf("the node ended with %q", n.cmd.ProcessState)
	}
}
