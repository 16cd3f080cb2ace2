//go:build integration

package curl

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/proc"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// demo is a running `vipkv demo`, with the fields of its first line of output.
type demo struct {
	t           *testing.T
	dir, binary string

	API, CA, Credential string
	AdminCredential     string `json:"admin_credential"`
	APIs, Endpoints     []string
}

func startDemo(t *testing.T) *demo {
	d := &demo{t: t, dir: t.TempDir()}
	d.binary = filepath.Join(d.dir, "vipkv")
	check(t, proc.Build(d.binary))
	cmd := exec.CommandContext(t.Context(), d.binary, "demo", "--nodes", "2", "--data", filepath.Join(d.dir, "demo"), "--json", "--no-context")
	cmd.Stderr, cmd.WaitDelay = os.Stderr, time.Minute
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	out, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })     // reports the cancellation
	check(t, json.NewDecoder(out).Decode(d)) // the demo ends if it is not ready in time
	return d
}

// run returns the output of a program that must succeed.
func (d *demo) run(program string, args ...string) []byte {
	d.t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stderr = d.dir, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		d.t.Fatalf("%s %q: %v: %s", program, args, err, out)
	}
	return out
}

func (d *demo) curl(credential string, args ...string) []byte {
	d.t.Helper()
	return d.run("curl", append([]string{"-q", "-sS", "--max-time", "60", "--noproxy", "*",
		"--cacert", d.CA, "-H", "Authorization: Bearer " + credential}, args...)...)
}

func TestIntegrationPhotoThroughTheDemo(t *testing.T) {
	ready := startDemo(t)
	file := filepath.Join(ready.dir, "photo.jpg")
	curl := func(args ...string) []byte {
		t.Helper()
		return ready.curl(ready.Credential, append(args, "--fail-with-body")...)
	}

	photo := make([]byte, 1<<20)
	_, _ = rand.Read(photo)
	check(t, os.WriteFile(file, photo, 0o600))
	curl("-T", file, ready.API+"/v1/keys/a//b")
	for _, api := range ready.APIs {
		if !bytes.Equal(curl(api+"/v1/keys/a//b"), photo) {
			t.Error("other bytes have come from", api)
		}
	}
	if list := curl(ready.APIs[1] + "/v1/keys?keysOnly"); !bytes.Contains(list, []byte(`[{"key":"a//b",`)) {
		t.Errorf("%s", list)
	}
}
