package upgrade_test

import (
	"bytes"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
)

var release = flag.String("release", "", "the commit from which to upgrade; empty: the latest release")

// binaries are the programs under test.
type binaries struct {
	old, new string // vipkv of the release, and of this build
	program  string // testdata/program, built with the SDK of the release
	source   string // the folder with the release's code
}

func build(t *testing.T) binaries {
	dir := t.TempDir()
	b := binaries{old: filepath.Join(dir, "vipkv-old"), new: filepath.Join(dir, "vipkv-new"), source: filepath.Join(dir, "source")}
	buildStep(t, "../../../tools/checkout.sh", b.source, *release)
	buildStep(t, "go", "build", "-C", b.source, "-trimpath", "-buildvcs=false", "-o", b.old, "./cmd/vipkv")
	b.program = b.buildProgram(t, "program")
	must(t, proc.Build(b.new, "-trimpath"))
	return b
}

// buildProgram builds a program of testdata with the SDK of the release, and returns its path.
func (b binaries) buildProgram(t *testing.T, name string) string {
	binary := filepath.Join(filepath.Dir(b.source), name)
	must(t, os.CopyFS(filepath.Join(b.source, name), os.DirFS(filepath.Join("testdata", name))))
	buildStep(t, "go", "build", "-C", b.source, "-trimpath", "-buildvcs=false", "-o", binary, "./"+name)
	return binary
}

func buildStep(t *testing.T, name string, args ...string) {
	if out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput(); err != nil {
		t.Fatalf("build the release: %v\n%s", err, out)
	}
}

// cli runs commands of one binary with one credential.
type cli struct {
	t                             *testing.T
	binary, endpoints, credential string
}

func (c cli) runner() proctest.CLI {
	return proctest.CLI{T: c.t, Binary: c.binary, Endpoints: strings.Split(c.endpoints, ","), Credential: c.credential}
}

func patient(args ...string) []string {
	return append([]string{"--timeout", patience.String()}, args...)
}

// awaitHealthy waits until status finds no problem. 0.2.0 counts a transfer of leadership as one.
func (c cli) awaitHealthy() {
	c.t.Helper()
	must(c.t, observe.WaitFor(c.t.Context(), patience, "a status without problems", func() (string, error) {
		cmd := c.runner().Command(patient("status")...)
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() == exitProblems {
			return "status reports problems: " + string(out), nil
		}
		return "", err
	}))
}

// expect runs a command, requires an exit code and a part of the output, and returns the standard output.
func (c cli) expect(code int, says string, args ...string) string {
	c.t.Helper()
	return c.runner().Expect(code, says, patient(args...)...)
}

// startProgram starts the program with the release's SDK. stop ends it, requires that all its calls have succeeded,
// and returns the number of its rounds.
func startProgram(t *testing.T, binary string, as cli, prefix string) (stop func() int) {
	cmd := exec.CommandContext(t.Context(), binary, as.endpoints, as.credential, prefix)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	stdin, err := cmd.StdinPipe()
	must(t, err)
	must(t, cmd.Start())
	return func() int {
		t.Helper()
		must(t, stdin.Close())
		if err := cmd.Wait(); err != nil {
			t.Fatalf("the program with the release's SDK: %v\n%s", err, &out)
		}
		rounds, err := strconv.Atoi(strings.TrimSpace(out.String()))
		must(t, err)
		return rounds
	}
}

// must ends the test on an error.
func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
