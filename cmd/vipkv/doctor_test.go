package main

import (
	"archive/zip"
	"bufio"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/hex"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/proto/keys"
)

// unzipped returns the files of a bundle, with its profiles decompressed.
func unzipped(t *testing.T, path string) map[string]string {
	t.Helper()
	archive, err := zip.OpenReader(path)
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	files := map[string]string{}
	for _, f := range archive.File {
		r, err := f.Open()
		if err == nil && strings.HasSuffix(f.Name, ".pprof") {
			r, err = gzip.NewReader(r)
		}
		if err != nil {
			t.Fatal(err)
		}
		content, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		files[f.Name] = string(content)
	}
	return files
}

func TestDoctorBundleAuditAndWatchOnADemo(t *testing.T) {
	dir, out := t.TempDir(), t.TempDir()
	d := startDemo(t, dir, "--nodes", "3", "--set", "tick-interval=50ms", "--set", "disk-reserve-bytes=1MiB")
	shell := &contextShell{t: t, env: map[string]string{"VIPKV_CONTEXT_FILE": filepath.Join(dir, "contexts.json")}}
	eventually := func(code int, text string, args ...string) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); ; <-time.After(200 * time.Millisecond) {
			var output strings.Builder
			a := shell.app(nil)
			a.Out, a.Err = &output, &output
			if got := run(t.Context(), a, args); got == code && strings.Contains(output.String(), text) {
				return
			} else if time.Now().After(deadline) {
				t.Fatalf("%v: exit %d, want %d and %q: %s", args, got, code, text, &output)
			}
		}
	}
	keyfile := filepath.Join(dir, "keyfile")
	eventually(cli.ExitOK, "ok     certificates\n", "doctor")
	shell.want(cli.ExitOK, "  completion ", "--help")

	// The bundle hides a key even if it is the bound of a range.
	const planted = "plantedplanted"
	shell.want(cli.ExitOK, "", "kv put", planted+"-key", planted+"-value")
	shell.want(cli.ExitOK, "", "stream append", planted+"-stream", planted+"-body")
	bound := keys.Plain(1, []byte(planted+"-key"))
	shell.want(cli.ExitOK, "", "range split --hex", hex.EncodeToString(bound))
	eventually(cli.ExitOK, "planted", "range", "list")
	zipFile := filepath.Join(out, "b.zip")
	shell.want(cli.ExitOK, ", 0 missing", "debug bundle", zipFile)
	shell.want(cli.ExitConflict, "exists", "debug bundle", zipFile)
	files := unzipped(t, zipFile)
	if !strings.Contains(files["ranges.json"], `"tenant 1 #`) || !strings.Contains(files["nodes/1/metrics.txt"], "vipkv_") {
		t.Errorf("the bundle lacks ranges or metrics: %s", files["contents.json"])
	}
	hidden := []string{planted, hex.EncodeToString([]byte(planted)),
		strings.Split(d.ready.Credential, "_")[2], strings.Split(d.ready.AdminCredential, "_")[2]}
	for shift := range 3 {
		hidden = append(hidden, base64.StdEncoding.EncodeToString([]byte(planted[shift:shift+12])))
	}
	for name, content := range files {
		for _, text := range hidden {
			if strings.Contains(content, text) {
				t.Errorf("%s holds %q", name, text)
			}
		}
	}

	export := filepath.Join(out, "audit.jsonl")
	eventually(cli.ExitOK, "SplitRange", "audit", "list", "--kind", "admin")
	eventually(cli.ExitOK, "peer_address=", "audit", "list")
	shell.want(cli.ExitOK, " 0 findings", "audit verify")
	shell.want(cli.ExitOK, "wrote", "audit export", export)
	shell.want(cli.ExitOK, " 0 findings", "audit verify", export)
	content, _ := os.ReadFile(export)
	edited := writeFile(t, "edited", strings.Replace(string(content), "SplitRange", "MergeRange", 1))
	shell.want(cli.ExitProblems, "does not match its signature", "audit verify --keyfile", keyfile, edited)

	shell.want(cli.ExitOK, "", "config set tick-interval 30ms")
	eventually(cli.ExitProblems, "but all nodes pin another value", "doctor")
	other := filepath.Join(out, "keyfile")
	shell.want(cli.ExitOK, "", "keyfile create", other)
	shell.want(cli.ExitProblems, "keyfile lacks the cluster's root key", "doctor --data", d.ready.Data[0], "--keyfile", other)

	// A watch outlasts the cluster, and ends without an error.
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	r, w := io.Pipe()
	a, exit := shell.app(nil), make(chan int, 1)
	a.Out, a.Err = w, io.Discard
	go func() {
		defer w.Close()
		exit <- run(ctx, a, []string{"status", "--watch", "--json", "--interval", "100ms", "--timeout", "1s"})
	}()
	sawOutage := false
	for views := bufio.NewScanner(r); views.Scan(); {
		if strings.Contains(views.Text(), `"healthy":true`) {
			d.stop(t)
		} else if d.cmd.ProcessState != nil && strings.Contains(views.Text(), "no node answers") {
			sawOutage = true
			interrupt()
		}
	}
	if code := <-exit; code != cli.ExitOK || !sawOutage {
		t.Errorf("the watch ended with %d; it saw the outage: %v", code, sawOutage)
	}
	reach := []string{"--timeout", "200ms", "-e", d.ready.Endpoints[0], "--credential", d.ready.AdminCredential}
	shell.want(cli.ExitProblems, d.ready.Endpoints[0]+" does not answer", "doctor", reach...)
	shell.want(cli.ExitOK, "status.json is missing", "debug bundle", append(reach, filepath.Join(out, "down.zip"))...)
	shell.want(cli.ExitOK, " 0 findings", "audit verify --keyfile", keyfile, d.ready.Data[0])
}
