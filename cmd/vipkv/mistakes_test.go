package main

import (
	"path/filepath"
	"strings"
	"testing"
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
		if out := want(exitOK, "", "backup run --to", place); strings.Contains(out, "warning") {
			t.Errorf("a backup warns: %s", out)
		}
	}
	first(exitOK, "", "kv put k v")
	first(exitOK, "so it has no data at", "tenant clone demo --at -5m --as early")
	quietBackup(first)
	first(exitUsage, "even if its tenant still serves", "backup forget demo --yes --from", place)

	first(exitOther, "nobody", "backup run --job hourly --tenant demo,nobody --to", place)
	if out := first(exitOK, "", "doctor --ignore space --ignore health"); !strings.Contains(out, "backup hourly failed") {
		t.Errorf("doctor omits a failing job:\n%s", out)
	}

	// The recovery window of a name continues in the tenant that it has left.
	first(exitOK, "", "tenant clone demo --as copy")
	first(exitOK, "", "tenant replace demo --by copy")
	first(exitOK, "", "tenant delete copy --yes")
	quietBackup(first)
	if out := first(exitOK, "named demo until", "backup list --from", place); strings.Count(out, "named") != 1 ||
		strings.Count(out, "gone from later backups") != 1 {
		t.Errorf("only the former data has another name and is gone:\n%s", out)
	}

	out := second(exitConflict, "--source-keyfile", "restore --all --from", place, "--credentials-out", credentials)
	if strings.Contains(out, "rpc error") || !strings.Contains(out, "run the same command again") {
		t.Errorf("a restore without the keyfile:\n%s", out)
	}
	second(exitOK, "also has backups of the cluster", "backup run --to", place)
	quietBackup(second)

	export := filepath.Join(dir, "demo.ndjson")
	first(exitOK, "", "export --file", export)
	second(exitOther, "--format export", "import --file", export, "--credentials", credentials)
}
