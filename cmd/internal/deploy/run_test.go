//go:build deploy

package deploy

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto/porttest"
)

const (
	root     = "../../.."
	patience = 3 * time.Minute
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// try runs a command to its end. It returns the standard output, or an error with the standard error.
func try(t *testing.T, env []string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	var errs bytes.Buffer
	cmd.Env, cmd.Stderr = env, &errs
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%v: %w\n%s%s", args, err, out, &errs)
	}
	return strings.TrimSpace(string(out)), nil
}

func run(t *testing.T, env []string, args ...string) string {
	t.Helper()
	out, err := try(t, env, args...)
	must(t, err)
	return out
}

// await repeats a command until it succeeds and prints something that contains want.
func await(t *testing.T, want string, env []string, args ...string) {
	t.Helper()
	for deadline := time.Now().Add(patience); ; <-time.After(300 * time.Millisecond) {
		out, err := try(t, env, args...)
		if err == nil && strings.Contains(out, want) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%v: want %q, have %q, %v", args, want, out, err)
		}
	}
}

// serve starts a server. It runs until stop is called, or the test ends.
func serve(t *testing.T, env []string, args ...string) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	var log bytes.Buffer
	cmd.Env, cmd.Stdout, cmd.Stderr = env, &log, &log
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(syscall.SIGTERM) }, 10*time.Second
	stop = sync.OnceFunc(func() {
		cancel()
		_ = cmd.Wait() // it ends by a signal
		if t.Failed() {
			t.Logf("%v:\n%s", args, log.Bytes()[max(0, log.Len()-3000):])
		}
	})
	t.Cleanup(stop)
	must(t, cmd.Start())
	return stop
}

func build(t *testing.T) string {
	binary := filepath.Join(t.TempDir(), "vipkv")
	run(t, nil, "go", "build", "-o", binary, root+"/cmd/vipkv")
	return binary
}

// machine runs the commands of containers as processes. Each host's ports become ports on loopback, and each mount
// becomes a temporary directory.
type machine struct {
	t           *testing.T
	binary, dir string
	ports       map[string]string // by host:port
}

func newMachine(t *testing.T) *machine {
	return &machine{t: t, binary: build(t), dir: t.TempDir(), ports: map[string]string{}}
}

// container is what a machine needs to know about a container.
type container struct {
	host   string
	mounts map[string]string // the volume for each path
	env    map[string]string
}

func (m *machine) volume(name string) string {
	dir := filepath.Join(m.dir, name)
	must(m.t, os.MkdirAll(dir, 0o700))
	return dir
}

// translate replaces the addresses and paths in a container's argument or variable.
func (m *machine) translate(c container, text string) string {
	text = regexp.MustCompile(`[a-z0-9.-]+:74\d\d`).ReplaceAllStringFunc(text, func(address string) string {
		address = strings.Replace(address, "0.0.0.0", c.host, 1)
		if m.ports[address] == "" {
			m.ports[address] = porttest.Reserve(m.t)
		}
		return m.ports[address]
	})
	return regexp.MustCompile(`(^|[=@:])/.*`).ReplaceAllStringFunc(text, func(match string) string {
		before, path, _ := strings.Cut(match, "/")
		for mount, volume := range c.mounts {
			if rest, ok := strings.CutPrefix("/"+path, mount); ok {
				return before + m.volume(volume) + rest
			}
		}
		m.t.Fatalf("%s: /%s lies on no volume", c.host, path)
		return ""
	})
}

// command returns the environment and the command line for vipkv with the given arguments in a container.
func (m *machine) command(c container, args ...string) (env, line []string) {
	env, line = []string{"HOME=" + m.volume("home")}, []string{m.binary}
	for name, value := range c.env {
		env = append(env, name+"="+m.translate(c, value))
	}
	for _, arg := range args {
		line = append(line, m.translate(c, arg))
	}
	return env, line
}

func (m *machine) run(c container, args ...string) string {
	m.t.Helper()
	env, line := m.command(c, args...)
	return run(m.t, env, line...)
}

func (m *machine) await(c container, want string, args ...string) {
	m.t.Helper()
	env, line := m.command(c, args...)
	await(m.t, want, env, line...)
}

func (m *machine) serve(c container, args ...string) (stop func()) {
	m.t.Helper()
	env, line := m.command(c, args...)
	return serve(m.t, env, line...)
}
