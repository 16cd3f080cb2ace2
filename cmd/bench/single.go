package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto/wait"
)

const (
	manyRanges = 64 // the default of -ranges for -chat and -single ranges
	// -single keys compares manyKeys, the default of -keys, with fewKeys. Both clusters have smallCache.
	manyKeys   = 2_000_000
	fewKeys    = 20_000
	smallCache = "cache-bytes=128MiB"
	// singleWindow is the default of -window for the comparisons of -single. It is long enough to contain compactions.
	singleWindow = 15 * time.Second
)

// checkSingle checks the flags of a run with -single, and sets its defaults. given lists the flags on the command line.
func (o *options) checkSingle(given []string) error {
	for _, name := range []string{"peer", "saturate", "restart", "watches", "http"} {
		if slices.Contains(given, name) {
			return fmt.Errorf("-%s cannot be combined with -single", name)
		}
	}
	window, workloads := singleWindow, []string{"put"}
	switch o.single {
	case "ranges":
		if o.ranges == 0 {
			o.ranges = manyRanges
		}
	case "keys":
		if workloads = append(workloads, "get"); !slices.Contains(given, "keys") {
			o.keys = manyKeys
		}
	case "idle":
		window = idleFor
	case "conversations":
		window = conversationsWindow
	case "online":
		if window = onlineWindow; o.users <= 0 || o.users%usersPerBlock != 0 {
			return fmt.Errorf("-users must be a positive multiple of %d", usersPerBlock)
		}
	default:
		return errors.New("-single must be ranges, keys, idle, conversations or online")
	}
	if !slices.Contains(given, "window") {
		o.window = window
	}
	if !slices.Contains(given, "windows") && o.single != "conversations" {
		o.windows = 4
	}
	if !slices.Contains(given, "only") {
		o.cells = slices.DeleteFunc(o.cells, func(c cell) bool { return c.callers != 64 || !slices.Contains(workloads, c.name) })
	}
	return nil
}

// measureSingle measures VIPKV against itself in an easier case, or its idle nodes.
func (b *bench) measureSingle(ctx context.Context, dir string, r *report) error {
	switch b.single {
	case "idle":
		return b.measureIdle(ctx, dir, r)
	case "conversations":
		return b.measureConversations(ctx, dir, r)
	case "online":
		return b.measureOnline(ctx, dir, r)
	}
	var settings []string
	baselineKeys := b.keys
	r.subject, r.Peer = fmt.Sprint(b.ranges, " ranges"), "one range"
	if b.single == "keys" {
		r.subject, r.Peer = fmt.Sprint(b.keys, " keys"), fmt.Sprint(fewKeys, " keys")
		baselineKeys, settings = fewKeys, []string{smallCache}
	}
	fmt.Printf("Filling two clusters with %d and %d keys.\n", baselineKeys, b.keys)
	if err := b.startFilled(ctx, dir, &b.baseline, baselineKeys, settings...); err != nil {
		return err
	}
	baselineNodes := b.nodes
	if err := b.startFilled(ctx, dir, &b.vipkv, b.keys, settings...); err != nil {
		return err
	}
	if b.ranges > 0 {
		if err := b.splitKeys(ctx, b.ranges); err != nil {
			return err
		}
	}
	if err := settle(ctx, meter{servers: slices.Concat(b.vipkv.pids, b.baseline.pids)}, b.window); err != nil {
		return err
	}
	if err := b.compareCells(ctx, r); err != nil {
		return err
	}
	ours, err := b.nodes.Ranges(ctx)
	if err != nil {
		return err
	}
	theirs, err := baselineNodes.Ranges(ctx)
	fmt.Printf("Ranges at the end, with the system's own: %d in %q, %d in %q.\n", len(ours), r.subject, len(theirs), r.Peer)
	return err
}

// splitKeys cuts the keys of b.vipkv into n ranges of equal size.
func (b *bench) splitKeys(ctx context.Context, n int) error {
	return b.split(ctx, n, func(i int) string { return keyName(i * b.keys / defaultKeys) }) // i is from 0 to defaultKeys
}

// idleShare is the name of a figure: the processor time of three idle nodes.
const idleShare = "% of a core"

// measureIdle measures one window of a cluster that holds the usual keys, and has no clients.
func (b *bench) measureIdle(ctx context.Context, dir string, r *report) error {
	if err := b.startFilled(ctx, dir, &b.vipkv, b.keys); err != nil {
		return err
	}
	for _, s := range b.vipkv.stores {
		_ = s.Close() // an error here does not affect the measurement
	}
	b.vipkv.stores = nil
	m := meter{servers: b.vipkv.pids}
	if err := errors.Join(b.awaitSleep(ctx), settle(ctx, m, b.window)); err != nil {
		return err
	}
	fmt.Printf("Measuring three idle nodes for %v.\n", b.window)
	before, began := m.read(), time.Now()
	if err := (wait.Real{}).Sleep(ctx, b.window); err != nil {
		return err
	}
	used := m.read().since(before)
	f := figures{idleShare: 100 * used.servers.Seconds() / time.Since(began).Seconds(), memory: float64(used.memory) / 1e6}
	fmt.Printf("Three idle nodes take %.1f %s and %.0f MB.\n", f[idleShare], idleShare, f[memory])
	if r.Cells = []result{{Cell: "idle", VIPKV: []figures{f}}}; b.json != "" {
		return writeJSON(b.json, r)
	}
	return nil
}
