package main

import (
	"context"
	"crypto/sha256"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/vipkv/vipkv/chaos/suite/compat"
	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/demo"
	"github.com/vipkv/vipkv/kv/client/clienttest"
)

// Each command and flag of the release exists, and each flag still takes a value of the release's kind.
func TestTheCommandsOfTheReleaseExist(t *testing.T) {
	list, err := os.ReadFile("testdata/release-commands.txt")
	if err != nil {
		t.Fatal(err)
	}
	examples := map[string]string{"string": "a", "strings": "a,b", "stringArray": "a=b", "stringToString": "a=b,c=d",
		"int": "3", "uint": "3", "ints": "1,64", "float": "0.5", "duration": "1h30m", "bool": "true",
		"size": "1MiB", "stringToInt": "a=1", "USER=VERSION": "ada=1", "time": "2026-12-27T09:30:00Z",
		"epoch": "0123456789abcdef0123456789abcdef"}
	for line := range strings.Lines(string(list)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		path, flagText, hasFlag := strings.Cut(strings.TrimSpace(line), " --")
		root := newRoot(&cli.App{Env: func(string) string { return "" }})
		root.InitDefaultCompletionCmd()
		c, rest, err := root.Find(strings.Fields(path)[1:])
		if err != nil || len(rest) > 0 {
			t.Errorf("%s is gone", path)
			continue
		}
		if !hasFlag {
			continue
		}
		words := strings.Fields(flagText)
		name, kind := words[0], words[1]
		if err := c.ParseFlags([]string{"--" + name + "=" + examples[kind]}); err != nil {
			t.Errorf("%s --%s: %v", path, name, err)
			continue
		}
		f := c.Flags().Lookup(name)
		if takesValue := f.NoOptDefVal == ""; takesValue != (kind != "bool") {
			t.Errorf("%s --%s was of type %s, and is of type %s", path, name, kind, f.Value.Type())
		}
		_, isList := f.Value.(pflag.SliceValue)
		if !isList && slices.Contains([]string{"strings", "stringArray", "ints"}, kind) {
			t.Errorf("%s --%s can no longer be repeated", path, name)
		}
		if len(words) > 2 && "-"+f.Shorthand != words[2] {
			t.Errorf("%s --%s has lost its letter %s", path, name, words[2])
		}
	}
}

// --insecure-plaintext means --plaintext, and so allows loopback only.
func TestTheEarlierNameOfPlaintext(t *testing.T) {
	config := writeFile(t, "vipkv.yaml", "insecure-plaintext: true\n")
	start := []string{"start", "--data", filepath.Join(t.TempDir(), "data"), "--keyfile", "k",
		"--listen", "127.0.0.1:0", "--listen-peer", "127.0.0.1:0", "--listen-http", "127.0.0.1:0",
		"--advertise", "kv.example.net:1"}
	for _, args := range [][]string{{"--insecure-plaintext"}, {"--config", config}} {
		code, _, errs := vipkv(t, "", slices.Concat(start, args)...)
		if code != cli.ExitUsage || !strings.Contains(errs, "is not a loopback address") {
			t.Errorf("%v: exit %d, %s", args, code, errs)
		}
	}
	if _, help, _ := vipkv(t, "", "start", "--help"); strings.Contains(help, "insecure") {
		t.Errorf("the help shows the earlier name:\n%s", help)
	}
	cluster := clienttest.Start(t, 1) // speaks TLS
	put := []string{"-e", cluster.Endpoints()[0], "--credential", cluster.Tenant("t"), "kv", "put", "a", "1"}
	if code, _, errs := vipkv(t, "", append(put, "--insecure-plaintext=false", "--timeout=5m")...); code != cli.ExitOK {
		t.Errorf("with TLS: exit %d, %s", code, errs)
	}
	if code, _, errs := vipkv(t, "", append(put, "--insecure-plaintext", "--timeout=200ms")...); code != cli.ExitUnavailable {
		t.Errorf("without TLS: exit %d, %s", code, errs)
	}
}

// tools/prerelease-sample.sh has written the directory.
func TestADirectoryFromBeforeTheReleaseIsRefusedUnchanged(t *testing.T) {
	dir := t.TempDir()
	if err := compat.Unpack("testdata/bea3461.tar.gz", dir); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(filepath.Join(dir, "data"), demo.Dir(dir).Data(1)); err != nil {
		t.Fatal(err)
	}
	before := checksums(t, dir)
	start := []string{"start", "--data", "node1", "--keyfile", "keyfile",
		"--listen", "127.0.0.1:0", "--listen-peer", "127.0.0.1:0", "--listen-http", "127.0.0.1:0"}
	for _, args := range [][]string{
		start,
		append(start, "--init", "--insecure-plaintext"),
		{"cluster", "restore", "--keyfile", "keyfile", "node1=127.0.0.1:7401"},
		{"demo", "--data", "."},
	} {
		self, err := os.Executable()
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute) // a node that does not refuse would wait
		defer cancel()
		cmd := exec.CommandContext(ctx, self, args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), beVipkv+"=1")
		out, _ := cmd.CombinedOutput() // the exit code is checked
		if code := cmd.ProcessState.ExitCode(); code != cli.ExitDirectory ||
			!strings.Contains(string(out), "from before the first release") || !strings.Contains(string(out), "vipkv migrate") {
			t.Errorf("%v: exit %d, %s", args, code, out)
		}
		if after := checksums(t, dir); !maps.Equal(before, after) {
			t.Fatalf("%v has changed the files from\n%x\nto\n%x", args, before, after)
		}
	}
}

// checksums returns the checksum of each file below dir, and zeros for each directory.
func checksums(t *testing.T, dir string) map[string][sha256.Size]byte {
	t.Helper()
	sums := map[string][sha256.Size]byte{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if sums[path] = [sha256.Size]byte{}; err != nil || d.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		sums[path] = sha256.Sum256(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return sums
}
