// Package proctest starts clusters of processes for tests, and runs the vipkv command against them.
package proctest

import (
	"cmp"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/proc"
)

// Build builds the release binary of this checkout, and returns its path.
func Build(t testing.TB) string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), "vipkv")
	if err := proc.Build(binary); err != nil {
		t.Fatal(err)
	}
	return binary
}

// BuildWithSDK builds a program with the SDK of a commit, or of this checkout if that is empty, and returns its path. The folders
// are added to the commit, and the program is testdata/program in the last one. The test must be in a folder of chaos/suite.
func BuildWithSDK(t testing.TB, commit string, folders ...string) string {
	t.Helper()
	source, program := "../../..", filepath.Join(t.TempDir(), "program")
	run := func(name string, args ...string) {
		if code, _, stderr := Run(t, exec.CommandContext(t.Context(), name, args...)); code != 0 {
			t.Fatalf("%s: %s", name, stderr)
		}
	}
	if commit != "" {
		old := t.TempDir()
		run(source+"/tools/checkout.sh", old, commit)
		for _, folder := range folders {
			if err := os.CopyFS(filepath.Join(old, folder), os.DirFS(filepath.Join(source, folder))); err != nil {
				t.Fatal(err)
			}
		}
		source = old
	}
	run("go", "build", "-C", source, "-buildvcs=false", "-o", program, "./"+folders[len(folders)-1]+"/testdata/program")
	return program
}

// NewCluster starts a cluster that ends with the test. If the test fails, it prints the nodes' logs. An empty o.Dir
// means a temporary directory.
func NewCluster(t testing.TB, o proc.Options) *proc.Cluster {
	t.Helper()
	if o.Dir == "" {
		o.Dir = t.TempDir()
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(proc.Logs(o.Dir))
		}
	})
	c, err := proc.New(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// Report prints the result of a benchmark. If file is not empty, it also saves it for `bench -publish`. That fails unless the
// benchmark was complete: with all rows, at their full size.
func Report(t testing.TB, file string, complete bool, r measure.Report) {
	t.Helper()
	if t.Log("\n" + r.Text); file == "" || t.Failed() {
		return
	} else if !complete {
		t.Fatalf("%s is not written: it needs all rows, at their full size", file)
	}
	text, err := json.Marshal(r)
	if err := cmp.Or(err, os.WriteFile(file, text, 0o644)); err != nil {
		t.Fatal(err)
	}
}

// CLI runs commands of one binary with one credential. They see nothing of the test's environment or of the user's
// contexts.
type CLI struct {
	T          testing.TB
	Binary     string
	Endpoints  []string
	Credential string        // or @FILE
	Dir        string        // the working directory; empty: that of the test
	Env        []string      // further variables
	Timeout    time.Duration // after which Run kills the command; 0: one hour
}

// Command returns a command that is not yet started, and that ends with the test.
func (c CLI) Command(args ...string) *exec.Cmd { return c.command(c.T.Context(), args) }

func (c CLI) command(ctx context.Context, args []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, c.Binary, args...)
	cmd.Dir, cmd.Env = c.Dir, append([]string{"HOME=" + c.T.TempDir(), "VIPKV_ENDPOINTS=" + strings.Join(c.Endpoints, ",")}, c.Env...)
	if c.Credential != "" {
		cmd.Env = append(cmd.Env, "VIPKV_CREDENTIAL="+c.Credential)
	}
	return cmd
}

// Run runs a command, and returns its exit code and output.
func (c CLI) Run(args ...string) (code int, stdout, stderr string) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), cmp.Or(c.Timeout, time.Hour))
	defer cancel()
	return Run(c.T, c.command(ctx, args))
}

// Expect runs a command, requires an exit code and a text in either output, and returns the standard output.
func (c CLI) Expect(code int, text string, args ...string) string {
	c.T.Helper()
	got, stdout, stderr := c.Run(args...)
	if got != code || !strings.Contains(stdout+stderr, text) {
		c.T.Fatalf("%s %v: exit code %d, want %d and %q:\n%s%s", filepath.Base(c.Binary), args, got, code, text, stdout, stderr)
	}
	return stdout
}

// Run runs any command, and returns its exit code and output. If the command cannot start, the test fails.
func Run(t testing.TB, cmd *exec.Cmd) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil && cmd.ProcessState == nil {
		t.Error(err)
		return -1, "", err.Error()
	}
	return cmd.ProcessState.ExitCode(), out.String(), errs.String()
}
