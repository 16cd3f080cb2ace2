package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

// demoShell starts a demo of one node, and returns a function that runs a command line against it as contextShell.want does.
func demoShell(t *testing.T) func(code int, text, line string, more ...string) string {
	dir := t.TempDir()
	startDemo(t, dir, "--nodes", "1", "--set", "tick-interval=20ms")
	s := &contextShell{t: t, env: map[string]string{"VIPKV_CONTEXT_FILE": filepath.Join(dir, "contexts.json")}}
	return func(code int, text, line string, more ...string) string {
		t.Helper()
		return s.want(code, text, "--timeout 5m "+line, more...)
	}
}

func TestOrdinaryMistakesWithBackupsAreExplained(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: replaces a tenant")
	}
	first, second, dir := demoShell(t), demoShell(t), t.TempDir()
	place, credentials := "dir:"+filepath.Join(dir, "backups"), filepath.Join(dir, "tenants.json")
	quietBackup := func(want func(int, string, string, ...string) string) {
		t.Helper()
		if out := want(cli.ExitOK, "", "backup run --to", place); strings.Contains(out, "warning") {
			t.Errorf("a backup warns: %s", out)
		}
	}
	first(cli.ExitOK, "", "kv put k v")
	first(cli.ExitOK, "so it has no data at", "tenant clone demo --at -5m --as early")
	quietBackup(first)
	first(cli.ExitUsage, "even if its tenant still serves", "backup forget demo --yes --from", place)

	first(cli.ExitOther, "nobody", "backup run --job hourly --tenant demo,nobody --to", place)
	if out := first(cli.ExitOK, "", "doctor --ignore space --ignore health"); !strings.Contains(out, "backup hourly failed") {
		t.Errorf("doctor omits a failing job:\n%s", out)
	}

	// The recovery window of a name continues in the tenant that it has left.
	first(cli.ExitOK, "", "tenant clone demo --as copy")
	first(cli.ExitOK, "", "tenant replace demo --by copy")
	first(cli.ExitOK, "", "tenant delete copy --yes")
	quietBackup(first)
	if out := first(cli.ExitOK, "named demo until", "backup list --from", place); strings.Count(out, "named") != 1 ||
		strings.Count(out, "gone from later backups") != 1 {
		t.Errorf("only the former data has another name and is gone:\n%s", out)
	}

	out := second(cli.ExitConflict, "--source-keyfile", "restore --all --from", place, "--credentials-out", credentials)
	if strings.Contains(out, "rpc error") || !strings.Contains(out, "run the same command again") {
		t.Errorf("a restore without the keyfile:\n%s", out)
	}
	second(cli.ExitOK, "also has backups of the cluster", "backup run --to", place)
	quietBackup(second)

	export := filepath.Join(dir, "demo.ndjson")
	first(cli.ExitOK, "", "export --file", export)
	second(cli.ExitOther, "--format export", "import --file", export, "--credentials", credentials)
}
