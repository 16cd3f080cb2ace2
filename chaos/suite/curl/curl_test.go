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

func TestIntegrationPhotoThroughTheDemo(t *testing.T) {
	dir := t.TempDir()
	binary, file := filepath.Join(dir, "vipkv"), filepath.Join(dir, "photo.jpg")
	check(t, proc.Build(binary))
	demo := exec.CommandContext(t.Context(), binary, "demo", "--nodes", "2", "--data", filepath.Join(dir, "demo"), "--json", "--no-context")
	demo.Stderr, demo.WaitDelay = os.Stderr, time.Minute
	demo.Cancel = func() error { return demo.Process.Signal(syscall.SIGTERM) }
	out, err := demo.StdoutPipe()
	check(t, err)
	check(t, demo.Start())
	t.Cleanup(func() { _ = demo.Wait() }) // reports the cancellation
	var ready struct {
		API, CA, Credential string
		APIs                []string
	}
	check(t, json.NewDecoder(out).Decode(&ready)) // the demo ends if it is not ready in time
	curl := func(args ...string) []byte {
		t.Helper()
		cmd := exec.Command("curl", append([]string{"-q", "-sS", "--fail-with-body", "--max-time", "60", "--noproxy", "*",
			"--cacert", ready.CA, "-H", "Authorization: Bearer " + ready.Credential}, args...)...)
		cmd.Stderr = os.Stderr
		body, err := cmd.Output()
		if err != nil {
			t.Fatalf("curl %q: %v: %s", args, err, body)
		}
		return body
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
