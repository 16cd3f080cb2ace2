package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

func TestPlanInitReplacesAPlanOnlyWithForce(t *testing.T) {
	file := filepath.Join(t.TempDir(), "plan.yaml")
	for _, args := range [][]string{{file}, {"--force", file}} {
		if code, _, errs := vipkv(t, "", append([]string{"chaos", "plan", "init"}, args...)...); code != cli.ExitOK {
			t.Fatalf("%v: exit %d: %s", args, code, errs)
		}
	}
	if code, _, errs := vipkv(t, "", "chaos", "plan", "init", file); code != cli.ExitConflict {
		t.Errorf("a plan was replaced: exit %d: %s", code, errs)
	}
}

func TestPlanIsStrict(t *testing.T) {
	for name, c := range map[string]struct{ text, says string }{
		"unknown key":   {"suite: smoke\ncolour: red\n", "line 2: field colour not found"},
		"unknown inner": {"driver: {processes: {pids: [1]}}\n", "field pids not found"},
		"no duration":   {"duration: soon\n", "line 1"},
		"two documents": {"suite: smoke\n---\nsuite: soak\n", "more than one YAML document"},
		"bad target":    {"faults: {script: [{at: 1s, fault: kill, target: two}]}\n", "unknown target"},
	} {
		code, _, errs := vipkv(t, "", "--credential", "x", "chaos", "run", "--plan", writeFile(t, "p.yaml", c.text))
		if code != cli.ExitUsage || !strings.Contains(errs, c.says) {
			t.Errorf("%s: exit %d: %s", name, code, errs)
		}
	}
}

func TestChaosCommands(t *testing.T) {
	journal := filepath.Join(t.TempDir(), "journal")
	for name, c := range map[string]struct {
		args []string
		code int
		says string
	}{
		"no plan":       {[]string{"run"}, cli.ExitUsage, "--plan is missing"},
		"plan not here": {[]string{"run", "--plan", journal}, cli.ExitOther, "read the plan"},
		"no credential": {[]string{"run", "--plan", writeFile(t, "p.yaml", "")}, cli.ExitUsage, "admin credential"},
		"no journal":    {[]string{"heal", "--journal", journal}, cli.ExitNotFound, "the journal of the run"},
	} {
		if code, _, errs := vipkv(t, "", append([]string{"chaos"}, c.args...)...); code != c.code ||
			!strings.Contains(errs, c.says) {
			t.Errorf("%s: exit %d: %s", name, code, errs)
		}
	}
	code, out, errs := vipkv(t, "", "chaos", "faults")
	if code != cli.ExitOK || !strings.Contains(out, "transfer-leader  api") || !strings.Contains(out, "pause            processes") {
		t.Errorf("exit %d: %s%s", code, out, errs)
	}
	if err := os.WriteFile(journal, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if code, out, errs := vipkv(t, "", "chaos", "heal", "--journal", journal); code != cli.ExitOK || out != "nothing to undo\n" {
		t.Errorf("exit %d: %s%s", code, out, errs)
	}
}
