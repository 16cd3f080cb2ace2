package main

import (
	"path/filepath"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

// No mistake in naming the cluster or the tenants lets a command act on others.
func TestStandbyRefusesUnclearTargets(t *testing.T) {
	shell := &contextShell{t: t, env: map[string]string{"VIPKV_CONTEXT_FILE": filepath.Join(t.TempDir(), "contexts.json")}}
	for line, text := range map[string]string{
		"standby remove --on east":                      "either a tenant's name or --all",
		"standby promote bank --all --on west":          "either a tenant's name or --all",
		"standby remove bank --on=":                     "--on is empty",
		"standby switch bank --to west --context east":  "leave out --context",
		"standby switch bank --to west":                 "west",
		"standby add bank --from east --wait=-1s":       "--wait",
		"standby pair east east":                        "its own standby",
		"standby pair east west --link north=node:7401": "must be east=HOST:PORT or west=HOST:PORT",
		"standby pair east west --link east=node":       "must be east=HOST:PORT or west=HOST:PORT",
		"standby resume --on east":                      "either a tenant's name or --all",
		"standby unpair east":                           "east",
	} {
		shell.want(cli.ExitUsage, text, line)
	}
}
