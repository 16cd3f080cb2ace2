package tidy

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The manual of an archive or a package links to nothing outside it.
func TestPackagesHaveWhatTheManualLinksTo(t *testing.T) {
	dir := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), filepath.Join(root(t), "tools/dist-files.sh"), dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	shipped, err := Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range brokenLinks(shipped) {
		t.Errorf("%v in the packages; add it to tools/dist-files.sh, or name it without a link", o)
	}
	for name, want := range map[string]bool{
		"THIRD-PARTY-NOTICES": true,
		"README.md":           true, "proto/vipkv/v1/kv.proto": true, "deploy/vault-policy.hcl": true, "deploy/prometheus/alerts.yml": true,
		"deploy/grafana/vipkv.json": true, "deploy/deb": false,
	} {
		if shipped.exists(name) != want {
			t.Errorf("%s is shipped: %v", name, !want)
		}
	}
}

func TestChartHasTheVersionOfTheRelease(t *testing.T) {
	version, err := os.ReadFile(filepath.Join(root(t), "cmd/vipkv/VERSION"))
	if err != nil {
		t.Fatal(err)
	}
	chart, err := os.ReadFile(filepath.Join(root(t), "deploy/helm/vipkv/Chart.yaml"))
	if err != nil || !strings.Contains(string(chart), "\nversion: "+string(version)+"appVersion: "+string(version)) {
		t.Errorf("the chart has another version than %s: run make version (%v)", version, err)
	}
}
