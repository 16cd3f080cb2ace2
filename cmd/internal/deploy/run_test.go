//go:build deploy

package deploy

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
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
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 3*patience) // cleanups run commands too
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
	for deadline := time.Now().Add(patience); ; <-time.After(time.Second) {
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
