package main

import (
	"path/filepath"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

func TestForgottenFlagWeakensNoPolicy(t *testing.T) {
	dir := t.TempDir()
	d := startDemo(t, dir, "--nodes", "1", "--set", "tick-interval=20ms")
	shell := &contextShell{t: t, env: map[string]string{"VIPKV_CONTEXT_FILE": filepath.Join(dir, "contexts.json"),
		"VIPKV_ENDPOINTS": d.ready.Endpoints[0]}}
	for _, c := range []struct {
		flags string
		code  int
		text  string
	}{
		{"--require region=eu --replicas 5", cli.ExitOK, "5 replicas on nodes with region=eu"},
		{"--leaders zone=a", cli.ExitConflict, "tenant demo requires region=eu"},
		{"--leaders zone=a --require region=eu", cli.ExitConflict, "add --replicas 5"},
		{"", cli.ExitOK, "5 replicas on nodes with region=eu\n"},
		{"--require region=eu --replicas 3", cli.ExitOK, "3 replicas on nodes with region=eu"},
		{"--require none --require zone=a", cli.ExitUsage, "not KEY=VALUE"},
		{"--require none --leaders zone=a", cli.ExitOK, "3 replicas outside the pools, leaders on nodes with zone=a"},
		{"--require region=eu", cli.ExitOK, "3 replicas on nodes with region=eu\n"},
		{"--reset", cli.ExitOK, "none: 3 replicas"},
	} {
		shell.want(c.code, c.text, "--timeout 5m tenant place demo "+c.flags)
	}
}
