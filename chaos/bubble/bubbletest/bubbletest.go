// Package bubbletest runs a test in a bubble of its own, and has the options, disks, waits and checks that such tests share.
package bubbletest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime/pprof"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

const (
	// childEnv holds the name of the test that the child process runs in its bubble.
	childEnv = "VIPKV_BUBBLE"
	// childLimit bounds a scenario in real time; on an idle machine it needs a fraction of that. childGrace is the time
	// that the child then has to dump its goroutines.
	childLimit = 25 * time.Minute
	childGrace = 30 * time.Second
	logTail    = 256 << 10
)

// Run runs scenario in a bubble, in a child process: the same binary, with this test alone.
func Run(t *testing.T, scenario func(t *testing.T)) {
	t.Helper()
	if os.Getenv(childEnv) == t.Name() {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			defer func() {
				t.Logf("%v of virtual time", time.Since(began).Round(time.Millisecond))
				if t.Failed() {
					_ = pprof.Lookup("goroutine").WriteTo(os.Stdout, 1) // only the goroutines that the profile can see
				}
			}()
			scenario(t)
			time.Sleep(time.Minute) // a shared look-up, as of a credential, may outlive its node until its timeout
		})
		return
	}
	t.Parallel() // as many as GOMAXPROCS at a time
	ctx, cancel := context.WithTimeout(t.Context(), childLimit+childGrace)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^"+regexp.QuoteMeta(t.Name())+"$", "-test.v",
		fmt.Sprintf("-test.timeout=%v", childLimit))
	cmd.Env = append(os.Environ(), childEnv+"="+t.Name(), "GOTRACEBACK=all")
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // prints its goroutines
	cmd.WaitDelay = childGrace
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	began := time.Now()
	err := cmd.Run()
	var exit *exec.ExitError
	switch {
	case err != nil && !errors.As(err, &exit):
		t.Fatal(err)
	case err != nil || bytes.Contains(out.Bytes(), []byte("DATA RACE")):
		t.Fatalf("%v\n%s", err, ends(out.String()))
	}
	for line := range strings.Lines(out.String()) {
		if strings.Contains(line, "_test.go:") {
			t.Log(strings.TrimSpace(line))
		}
	}
	t.Logf("%v of real time", time.Since(began).Round(10*time.Millisecond))
}

// ends shortens a long text to its beginning and its end, because a failure is named in one of them.
func ends(s string) string {
	if len(s) <= 2*logTail {
		return s
	}
	return s[:logTail] + "\n...\n" + s[len(s)-logTail:]
}
