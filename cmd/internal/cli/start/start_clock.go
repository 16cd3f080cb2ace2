package start

import (
	"context"
	"os"
	"os/exec"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/node/bootclock"
)

// EnvNoClockWait turns the wait for NTP off. The demo sets it, because it often resumes on a laptop or VM that has just booted.
const EnvNoClockWait = "VIPKV_NO_CLOCK_WAIT"

// awaitClock delays a node's start while its machine's clock is in doubt.
func awaitClock(ctx context.Context, c NodeConfig, justBooted func() bool) {
	if os.Getenv(EnvNoClockWait) != "1" && justBooted() {
		bootclock.Await(ctx, os.DirFS(c.Data), bootclock.Unsettled(func() error { return probeClockInChild(ctx) }, c.Logger), c.Logger)
	}
}

// probeClockInChild runs the command of NewProbeClock.
func probeClockInChild(ctx context.Context) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // a filter may kill only one thread
	defer cancel()
	return exec.CommandContext(ctx, self, "probe-clock").Run()
}

// NewProbeClock returns the hidden command by which a node finds out whether it may read the clock's state.
func NewProbeClock() *cobra.Command {
	return &cobra.Command{
		Use: "probe-clock", Short: "Fail unless the kernel tells the state of its clock", Args: cli.ArgsBetween(0, 0), Hidden: true,
		RunE: func(*cobra.Command, []string) error {
			if err := forbidCoreDumps(); err != nil { // the environment may hold secrets
				return err
			}
			return bootclock.Probe()
		},
	}
}
