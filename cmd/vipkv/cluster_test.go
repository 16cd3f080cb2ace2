package main

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

func TestInterruptedInitReportsNoTimeout(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var out bytes.Buffer
	run(ctx, &cli.App{Out: &out, Err: &out}, []string{"cluster", "init", "--data", t.TempDir() + "/node"})
	if !strings.Contains(out.String(), "interrupted; the request remains pending") {
		t.Error(out.String())
	}
}

func TestAdvanceNeedsATimeAndAConfirmation(t *testing.T) {
	run := session(t)
	run("y\n", "cluster correct-clock --advance-to soon", cli.ExitUsage, "--advance-to")
	run("y\n", "cluster correct-clock --advance-to=", cli.ExitUsage, "--advance-to")
	run("", "cluster correct-clock --advance-to 2040-01-01T00:00:00Z", cli.ExitUsage, "the time was not changed")
}
