package main

import (
	"context"
	"os"

	"github.com/vipkv/vipkv/kv/node/bootclock"
)

// envNoClockWait turns the wait for NTP off. The demo sets it, because it often resumes on a laptop or VM that has just booted.
const envNoClockWait = "VIPKV_NO_CLOCK_WAIT"

// awaitClock delays a node's start while its machine's clock is in doubt.
func awaitClock(ctx context.Context, c nodeConfig, unsettled func() bool) {
	if os.Getenv(envNoClockWait) != "1" {
		bootclock.Await(ctx, os.DirFS(c.Data), unsettled, c.logger)
	}
}
