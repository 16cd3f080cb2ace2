//go:build deploy

package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestUnits(t *testing.T) {
	dir, binary := t.TempDir(), build(t)
	args := []string{"verify", "--man=no"}
	for _, name := range []string{"vipkv.service", "vipkv-backup.service", "vipkv-backup.timer",
		"vipkv-backup-prune.service", "vipkv-backup-prune.timer"} {
		unit, err := os.ReadFile(filepath.Join(root, "deploy", name))
		must(t, err)
		path := filepath.Join(dir, name)
		must(t, os.WriteFile(path, []byte(strings.ReplaceAll(string(unit), "/usr/local/bin/vipkv", binary)), 0o644))
		args = append(args, path)
	}
	// An unknown key is only a warning, so any output is a failure.
	if out, err := exec.CommandContext(t.Context(), "systemd-analyze", args...).CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("systemd-analyze: %v\n%s", err, out)
	}
}
