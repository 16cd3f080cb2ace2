package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// futureGo stands for a Go of any version. It prints the toolchain with which it is asked to build.
const futureGo = `#!/bin/sh
case "$*" in
"env GOVERSION") echo "$INSTALLED" ;;
"env GOTOOLCHAIN") echo "$GOTOOLCHAIN" ;;
version) [ -z "$OFFLINE" ] ;;
build*) echo "built with $GOTOOLCHAIN" ;;
esac
`

func TestMakeSelectsAGoThatCompilesTheProgram(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "go"), []byte(futureGo), 0o755); err != nil {
		t.Fatal(err)
	}
	for env, want := range map[string]string{
		"INSTALLED=go1.27.0 GOTOOLCHAIN=local":          "built with local",
		"INSTALLED=go1.27.3 GOTOOLCHAIN=auto":           "built with auto",
		"INSTALLED=go1.28rc1 GOTOOLCHAIN=auto":          "built with go1.27.",
		"INSTALLED=go1.30.1 GOTOOLCHAIN=local":          "Install Go 1.27",
		"INSTALLED=go1.28.0 GOTOOLCHAIN=auto OFFLINE=1": "Install Go 1.27",
	} {
		cmd := exec.CommandContext(t.Context(), "make", "-s", "-C", "../..", "build")
		cmd.Env = append(strings.Fields(env), "PATH="+dir+":"+os.Getenv("PATH"))
		out, err := cmd.CombinedOutput()
		if !strings.Contains(string(out), want) || (err == nil) != strings.HasPrefix(want, "built") {
			t.Errorf("with %s, want %q, got %v:\n%s", env, want, err, out)
		}
	}
}
