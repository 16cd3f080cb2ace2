// Package bootclock delays a node's start while its machine's clock is in doubt.
//
// After a full stop, the cluster's time jumps to the nodes' clocks, and the keys that expire in between are gone. A machine
// that has just booted has only its hardware clock, which may be hours off. So if that clock claims a long stop, the node gives
// NTP a limited time to confirm or correct it.
package bootclock

import (
	"context"
	"io/fs"
	"log/slog"
	"time"

	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// stopMin is the shortest stop that is doubted. An ordinary reboot takes less.
	stopMin = 10 * time.Minute
	// waitMax leaves time to open the store before the liveness probe in Kubernetes gives up.
	waitMax = 30 * time.Second
	poll    = 250 * time.Millisecond
)

// Await returns when the clock can be used, after waitMax, or when ctx ends. data is the node's data directory, and unsettled
// normally comes from Unsettled. It is called only after a long stop.
func Await(ctx context.Context, data fs.FS, unsettled func() bool, log *slog.Logger) {
	last := lastWrite(data)
	doubtful := func() bool { return time.Since(last) >= stopMin && unsettled() }
	if last.IsZero() || !doubtful() {
		return
	}
	log.Info("waiting for the clock to be synchronised", "stopped_for", time.Since(last).Round(time.Second), "limit", waitMax)
	for began := time.Now(); (wait.Real{}).Sleep(ctx, poll) == nil && doubtful(); {
		if time.Since(began) >= waitMax {
			log.Warn("starting with a clock that is not synchronised; check NTP")
			return
		}
	}
}

// lastWrite returns the time of the newest file, or zero. It skips what it cannot read, which the store reports when it opens.
func lastWrite(data fs.FS) (last time.Time) {
	_ = fs.WalkDir(data, ".", func(_ string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			if info, err := d.Info(); err == nil && info.ModTime().After(last) {
				last = info.ModTime()
			}
		}
		return nil
	})
	return last
}
