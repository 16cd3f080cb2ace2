package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/cmd/bench/chat"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	compactedMetric = "vipkv_store_compacted_bytes_total"
	allocatedMetric = "go_memstats_alloc_bytes_total"
)

// Servers are idle once they have used less than idleBusyMax of processor time in idleProbes probes in a row.
const (
	idleProbe   = 100 * time.Millisecond
	idleProbes  = 2
	idleBusyMax = 20 * time.Millisecond
	idleTimeout = 30 * time.Second
)

// chatWindow describes one measurement of a cell on one system.
type chatWindow struct {
	chatCell
	pool     int           // the number of PostgreSQL's connections
	leadIn   time.Duration // of load before the measured time
	length   time.Duration
	all      []int  // the process ids of all systems' servers
	profiles string // if not empty, the prefix of the files for processor profiles
}

// measure runs a window, with live delivery if the cell has it. It returns when the servers are idle again.
func (s *chatServers) measure(ctx context.Context, w chatWindow) (f figures, err error) {
	postgres, pooled := s.store.(*chat.Postgres)
	if pooled && postgres.Connections() != w.pool {
		if err := postgres.SetConnections(ctx, w.pool); err != nil {
			return nil, err
		}
		if w.kind != restartCell {
			if err := postgres.Connect(ctx); err != nil {
				return nil, err
			}
			w.leadIn += time.Duration(w.pool) * leadInPerConnection
		}
	}
	work := func(ctx context.Context) (err error) {
		f, err = s.measureWithCounters(ctx, w)
		return err
	}
	var delays []float64
	if w.live {
		delays, err = s.run.Follow(ctx, work)
	} else {
		err = work(ctx)
	}
	if err := errors.Join(s.run.Wrong(), err); err != nil {
		return nil, fmt.Errorf("%s: %w", w.name, err)
	}
	if len(delays) > 0 {
		f[deliveryP99] = measure.Quantile(delays, .99)
	}
	if pooled {
		f[poolSize] = float64(w.pool)
	}
	return f, nil
}

// measureWithCounters adds the figures that come from VIPKV's metrics to those of measureWork.
func (s *chatServers) measureWithCounters(ctx context.Context, w chatWindow) (figures, error) {
	if s.vipkv == nil {
		return s.measureWork(ctx, w)
	}
	grown := map[string]float64{}
	add := func(sign float64) error {
		for _, name := range []string{allocatedMetric, compactedMetric, forwardedMetric} {
			sum, err := measure.Metric(ctx, name, s.metrics...)
			if err != nil {
				return err
			}
			grown[name] += sign * sum
		}
		return nil
	}
	if err := add(-1); err != nil {
		return nil, err
	}
	f, err := s.measureWork(ctx, w)
	if err != nil {
		return nil, err
	}
	err = add(1)
	f[compacted] = grown[compactedMetric] / 1e6
	f[compactedPerOp], f[allocated] = grown[compactedMetric]/f[attempted], grown[allocatedMetric]/f[attempted]
	if inboxes := s.run.TakeInboxes(); inboxes > 0 {
		f[forwarded] = 100 * grown[forwardedMetric] / float64(inboxes)
	}
	return f, err
}

// measureWork applies the load, and charges its operations with the background work and the device writes that follow.
func (s *chatServers) measureWork(ctx context.Context, w chatWindow) (figures, error) {
	var operations atomic.Int64 // including those of the lead-in
	var firstFailure sync.Once
	load := cell{callers: w.callers, workload: workload{w.name, func(ctx context.Context, c *caller) error {
		err := w.do(s.run, ctx, c.rand)
		if operations.Add(1); err != nil {
			firstFailure.Do(func() { fmt.Printf("%s: %s: an operation has failed: %v\n", s.title, w.name, err) })
		}
		return err
	}}}
	m := meter{servers: s.pids, all: w.all, forks: s.forks}
	if !s.forks {
		m.all = withChildren(w.all) // of the other systems
	}
	writtenBefore := s.deviceBytes()
	var profiles errgroup.Group
	if w.profiles != "" {
		profiles.Go(func() error { return profileWindow(ctx, s.vipkv, w.profiles, w.leadIn, w.length) })
	}
	f, err := load.measureAfter(ctx, s.cluster, m, w.leadIn, w.length)
	background := awaitIdle(ctx, m.serverClock())
	if err := errors.Join(err, profiles.Wait(), ctx.Err()); err != nil {
		return nil, err
	}
	n := float64(operations.Load())
	f[attempted] = n
	f.charge(background.Seconds()/n, runtime.NumCPU())
	f[deviceIO] = float64(s.deviceBytes()-writtenBefore) / n
	return f, nil
}

// charge adds seconds of the servers' processor time to each operation. The rate falls as if that work had kept all cores
// busy, which it would have to share with a continuous load.
func (f figures) charge(seconds float64, cores int) {
	f[backgroundCPU] = seconds * 1e6
	f[serverCPU] += f[backgroundCPU]
	f[rate] = 1 / (1/f[rate] + seconds/float64(cores))
}

// awaitIdle waits, for at most idleTimeout, until servers are idle. clock returns their processor time. awaitIdle returns
// how much they have used before they became idle.
func awaitIdle(ctx context.Context, clock func() time.Duration) (used time.Duration) {
	began, first := time.Now(), clock()
	for last, quiet := first, 0; quiet < idleProbes && time.Since(began) < idleTimeout; {
		if (wait.Real{}).Sleep(ctx, idleProbe) != nil {
			break
		}
		now := clock()
		if quiet++; now-last >= idleBusyMax {
			quiet, used = 0, now-first
		}
		last = now
	}
	return used
}
