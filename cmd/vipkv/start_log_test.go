package main

import (
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/encryption"
)

// Both outputs of the node go to a pipe that is full, or whose reader has exited.
func TestStalledLogStopsNeitherCallsNorTheExit(t *testing.T) {
	for _, reader := range []string{"blocked", "gone", "blocked at a crash"} {
		t.Run(reader, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			keyfile, credential := filepath.Join(dir, "keyfile"), filepath.Join(dir, "admin")
			r, w, pipeErr := os.Pipe()
			addrs, err := proc.FreeAddresses(3)
			if err := errors.Join(err, pipeErr, encryption.CreateKeyfile(keyfile)); err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			defer w.Close()
			for err := w.SetWriteDeadline(time.Now().Add(200 * time.Millisecond)); err == nil; {
				_, err = w.Write(make([]byte, 512))
			}
			if reader == "gone" {
				r.Close()
			}
			cmd := exec.CommandContext(t.Context(), os.Args[0], "start", "--init", "--data", filepath.Join(dir, "data"), "--keyfile", keyfile,
				"--listen", addrs[0], "--listen-peer", addrs[1], "--listen-http", addrs[2], "--admin-credential-out", credential)
			cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), beVipkv+"=1", "GRPC_GO_LOG_SEVERITY_LEVEL=info"), w, w
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			defer time.AfterFunc(2*time.Minute, func() { _ = cmd.Process.Kill() }).Stop()
			if !observe.Poll(t.Context(), time.Minute, func() bool {
				code, _, _ := vipkv(t, "", "tenant", "list", "-e", addrs[0], "--credential", "@"+credential)
				return code == cli.ExitOK
			}) {
				t.Fatal("the node does not serve")
			}
			if code, _, errs := vipkv(t, "", "tenant", "create", "acme", "-e", addrs[0], "--credential", "@"+credential); code != cli.ExitOK {
				t.Error(errs)
			}
			metrics, err := measure.Scrape(t.Context(), &http.Transport{}, addrs[2])
			if dropped := metrics["vipkv_log_lines_dropped_total"]; err != nil || (dropped > 0) != (reader == "gone") {
				t.Errorf("%v lines were dropped: %v", dropped, err)
			}
			if reader == "blocked at a crash" { // the runtime reports this signal as it does a panic
				err := errors.Join(cmd.Process.Signal(syscall.SIGABRT), cmd.Wait())
				if ended := cmd.ProcessState.Sys().(syscall.WaitStatus); ended.Signal() != syscall.SIGABRT {
					t.Errorf("after SIGABRT: %v", err)
				}
				report, err := os.ReadFile(filepath.Join(dir, "data", "crash.log"))
				if text := string(report); !strings.Contains(text, "SIGABRT") || !strings.Contains(text, "runWrites") {
					t.Errorf("the report lacks its cause or the stacks: %.200q, %v", text, err)
				}
				t.Logf("the report has %d bytes", len(report))
			} else if err := errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait()); err != nil {
				t.Errorf("after SIGTERM: %v", err)
			}
		})
	}
}

type slowWriter struct{ text strings.Builder }

func (w *slowWriter) Write(p []byte) (int, error) {
	time.Sleep(20 * time.Millisecond)
	return w.text.Write(p)
}

func TestSlowLogGetsTheReasonOfAnExit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errs := &slowWriter{}
		a := &cli.App{Err: errs, Env: func(string) string { return "" }}
		code := run(t.Context(), a, []string{"kubernetes", "start", "--init", "--data", t.TempDir(), "--keyfile", "k"})
		if got := errs.text.String(); a.Queue == nil || code != cli.ExitUsage || !strings.Contains(got, "\nhint: ") {
			t.Errorf("exit code %d: %q", code, got)
		}
	})
}
