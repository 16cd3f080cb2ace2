package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

// The page works without those before it. Its calls are still found after all nodes have restarted.
func TestGuideToFailedCalls(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: starts a cluster twice")
	}
	for _, program := range []string{"jq", "curl"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip("needs jq and curl")
		}
	}
	data := filepath.Join(t.TempDir(), ".vipkv")
	demo := startDemo(t, data)
	paste(t, data, slices.Concat(examplesOf(t, "README.md")[:1], examplesOf(t, "docs/troubleshoot/calls.md")))
	failure, err := os.ReadFile(filepath.Join(data, "..", "error.json"))
	if err != nil {
		t.Fatal(err)
	}
	demo.stop(t)
	startDemo(t, data)
	shell := &contextShell{t: t, env: map[string]string{"VIPKV_CONTEXT_FILE": filepath.Join(data, "contexts.json")}}
	id := regexp.MustCompile(`[0-9a-f]{16}`).FindString(string(failure))
	shell.want(cli.ExitOK, "NotMember", "call show --timeout 5m "+strings.ToUpper(id))
}
