package main

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

func TestAnImportedExportIsExportedAgain(t *testing.T) {
	dir := t.TempDir()
	d := startDemo(t, dir, "--nodes", "1", "--set", "tick-interval=20ms")
	shell := &contextShell{t: t, env: map[string]string{"VIPKV_CONTEXT_FILE": filepath.Join(dir, "contexts.json"),
		"VIPKV_ENDPOINTS": d.ready.Endpoints[0]}}
	want := func(code int, text, line string, more ...string) string {
		t.Helper()
		return shell.want(code, text, "--timeout 5m "+line, more...)
	}
	sample := readPage(t, "kv/operate/export/testdata/v1.ndjson")
	whole, cut := writeFile(t, "whole", sample), writeFile(t, "cut", sample[:strings.Index(sample, `{"type":"end"`)])
	want(cli.ExitOther, "cut off", "import --format export --as copy --file", cut)
	want(cli.ExitOK, "imported; keys: 3, streams: 2, records: 3", "import --format export --as copy --file", whole)
	want(cli.ExitOK, "imported before", "import --format export --as copy --file", whole)
	want(cli.ExitConflict, "", "import --format export --as demo --file", whole)

	credential := "--credential=" + strings.TrimSpace(want(cli.ExitOK, "", "tenant credential create copy"))
	// The header is new, and so is the version of a key that expires.
	changing := regexp.MustCompile(`^.*\n|"version":"\d+","expires`)
	const note = "exported from tenant copy: keys: 3, streams: 2, records: 3\n" // on standard error
	got := strings.TrimSuffix(want(cli.ExitOK, note, "export", credential), note)
	if changing.ReplaceAllString(got, "") != changing.ReplaceAllString(sample, "") {
		t.Errorf("exported\n%s", got)
	}
	file := filepath.Join(dir, "again")
	want(cli.ExitOK, "keys: 3", "export --file", file, credential)
	want(cli.ExitConflict, "exists", "export --file", file, credential)
	want(cli.ExitOK, "records: 3", "import --format export --dry-run --file", file)

	want(cli.ExitOK, "", "tenant role set copy reader --allow read:")
	reader := "--credential=" + strings.TrimSpace(want(cli.ExitOK, "", "tenant credential create copy --role reader"))
	want(cli.ExitOK, "from tenant copy: keys: 3", "export --file", file+".gz", reader)
	want(cli.ExitOK, "from tenant copy: keys: 3", "import --format export --dry-run --file", file+".gz")
}
