//go:build deploy

package deploy

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestImage(t *testing.T) {
	if !enterBox(t) {
		return
	}
	dir, env := t.TempDir(), append(os.Environ(), "ENGINE=podman")
	run(t, env, root+"/tools/image.sh", "localhost/vipkv:test")
	if got := run(t, env, "podman", "inspect", "--format", "{{.Config.User}} {{.Config.Entrypoint}}", "localhost/vipkv:test"); got != "7400:7400 [vipkv]" {
		t.Errorf("user and entry point: %s", got)
	}

	files := filepath.Join(dir, "files")
	must(t, os.Mkdir(files, 0o700))
	run(t, env, "podman", "save", "--format", "docker-dir", "-o", dir+"/layers", "localhost/vipkv:test")
	layers, err := filepath.Glob(dir + "/layers/" + strings.Repeat("[0-9a-f]", 64))
	must(t, err)
	for _, layer := range layers {
		if content, err := os.ReadFile(layer); err != nil || content[0] != '{' { // the other file is the configuration
			run(t, nil, "tar", "--numeric-owner", "-xf", layer, "-C", files)
		}
	}
	if got := run(t, []string{}, files+"/usr/local/bin/vipkv", "version"); !strings.Contains(got, "vipkv") {
		t.Errorf("the image's program says %q", got)
	}
	for path, owner := range map[string]uint32{"var/lib/vipkv": 7400, "etc/vipkv": 7400, "etc/ssl/certs/ca-certificates.crt": 0} {
		info, err := os.Stat(filepath.Join(files, path))
		must(t, err)
		if got := info.Sys().(*syscall.Stat_t).Uid; got != owner {
			t.Errorf("/%s belongs to user %d, not %d (this test needs root)", path, got, owner)
		}
	}
}
