package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestPackageWarnsOfAManualInstallation(t *testing.T) {
	root := t.TempDir()
	write := func(name string) {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte("#!/bin/sh\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	// The script finds only these programs, which do nothing. So it cannot change the machine.
	for _, name := range []string{"getent", "install", "dpkg-statoverride", "systemctl"} {
		write("programs/" + name)
	}
	for _, manual := range []string{"/usr/local/bin/vipkv", "/etc/systemd/system/vipkv.service"} {
		for _, exists := range []bool{false, true} {
			if exists {
				write(manual)
			}
			c := exec.CommandContext(t.Context(), "/bin/sh", "../../deploy/deb/postinst", "configure")
			c.Env = []string{"PATH=" + filepath.Join(root, "programs"), "DPKG_ROOT=" + root}
			if out, err := c.CombinedOutput(); err != nil || strings.Contains(string(out), manual) != exists {
				t.Errorf("%s exists: %v; %v\n%s", manual, exists, err, out)
			}
		}
	}
}
