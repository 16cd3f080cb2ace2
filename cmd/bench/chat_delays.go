package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/vipkv/vipkv/cmd/bench/delay"
)

// What -delays adds, as between machines in one data centre that have disks on its network.
const addedRoundTrip, addedSync = 200 * time.Microsecond, 500 * time.Microsecond

// delayTolerance is the relative error of a measured delay up to which a report is published.
const delayTolerance = 0.15

// delayedCallers are the points of the curve that -delays measures by default, and that are published.
func delayedCallers() []int { return []int{1, 4, 16, chatCallers} }

// nodeDirs returns the data directories of a system's servers.
func (s *chatServers) nodeDirs() []string {
	return []string{filepath.Join(s.dir, "node1"), filepath.Join(s.dir, "node2"), filepath.Join(s.dir, "node3")}
}

// moveToSlowDisks gives each of the stopped servers a disk of its own, if the run has delays.
func (s *chatServers) moveToSlowDisks(ctx context.Context) error {
	if s.slow == nil {
		return nil
	}
	for _, dir := range s.nodeDirs() {
		plain := dir + ".plain"
		if err := os.Rename(dir, plain); err != nil {
			return err
		}
		if err := s.slow.Mount(dir); err != nil {
			return err
		}
		if err := errors.Join(copyTree(ctx, plain+"/.", dir), os.RemoveAll(plain)); err != nil {
			return err
		}
		syncFileSystem(dir)
	}
	return nil
}

// deviceBytes is syncedDeviceBytes for the disk below the system's files.
func (s *chatServers) deviceBytes() int64 {
	if s.slow != nil {
		for _, dir := range s.nodeDirs() {
			syncFileSystem(dir)
		}
	}
	return syncedDeviceBytes(s.dir)
}

// enableDelays begins the delays, if the run has them, and notes in r what they add.
func (b *chatBench) enableDelays(r *chatReport) error {
	if b.slow == nil {
		return nil
	}
	added, err := b.slow.Enable(delay.Latencies{RoundTrip: addedRoundTrip, Sync: addedSync})
	if err != nil {
		return fmt.Errorf("-delays: %w", err)
	}
	r.Delays = &added
	fmt.Println(r.delaysNote())
	if err := r.checkDelays(); err != nil && b.json != "" { // otherwise only -publish would say so, after all windows
		return fmt.Errorf("-delays: the report could not be published, because %w; repeat the run on an idle machine", err)
	}
	return nil
}

func (r *chatReport) delaysNote() string {
	return fmt.Sprintf("For all systems, a round trip takes %.2f ms more, and a sync %.2f ms more.",
		r.Delays.RoundTrip.Seconds()*1e3, r.Delays.Sync.Seconds()*1e3)
}

// checkDelays returns an error unless the report has the usual delays.
func (r *chatReport) checkDelays() error {
	near := func(got, want time.Duration) bool { return float64((got - want).Abs()) <= delayTolerance*float64(want) }
	if r.Delays == nil || !near(r.Delays.RoundTrip, addedRoundTrip) || !near(r.Delays.Sync, addedSync) {
		return fmt.Errorf("its delays are not %v and %v", addedRoundTrip, addedSync)
	}
	return nil
}

// hasDelays reports whether a run with -delays measures the cell by default.
func (c chatCell) hasDelays() bool {
	return c.kind == curveCell && (c.name == chatHeadline || slices.Contains(delayedCallers(), c.callers))
}

// delayedText is the block of the performance page for a run with delays.
func (r *chatReport) delayedText() string {
	return fmt.Sprintf("%s.\n%s\n\n%s", r.subtitle(), r.delaysNote(), r.curveTable())
}
