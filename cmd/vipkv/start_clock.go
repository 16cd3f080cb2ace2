package main

import (
	"context"
	"os"
	"os/exec"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/kv/node/bootclock"
)

// envNoClockWait turns the wait for NTP off. The demo sets it, because it often resumes on a laptop or VM that has just booted.
const envNoClockWait = "VIPKV_NO_CLOCK_WAIT"

// awaitClock delays a node's start while its machine's clock is in doubt.
func awaitClock(ctx context.Context, c nodeConfig, justBooted func() bool) {
	if os.Getenv(envNoClockWait) != "1" && justBooted() {
		bootclock.Await(ctx, os.DirFS(c.Data), bootclock.Unsettled(func() error { return probeClockInChild(ctx) }, c.logger), c.logger)
	}
}

// probeClockInChild runs the command of newProbeClock.
func probeClockInChild(ctx context.Context) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // a filter may kill only one thread
	defer cancel()
	return exec.CommandContext(ctx, self, "probe-clock").Run()
}

// newProbeClock returns the hidden command by which a node finds out whether it may read the clock's state.
func newProbeClock() *cobra.Command {
	return &cobra.Command{
		Use: "probe-clock", Short: "Fail unless the kernel tells the state of its clock", Args: argsBetween(0, 0), Hidden: true,
		RunE: func(*cobra.Command, []string) error {
			if err := forbidCoreDumps(); err != nil { // the environment may hold secrets
				return err
			}
			return bootclock.Probe()
		},
	}
}
