package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/proto"
	layout "github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// withdrawalsMetric counts how often a store has withdrawn its support from another store. A store does so when it
	// suspects that the other store has failed.
	withdrawalsMetric = "vipkv_raftstore_support_withdrawals_total"
	// awakeMetric is the number of replicas that are not asleep. An idle replica sleeps: its Raft timers stop.
	awakeMetric = "vipkv_raftstore_awake_replicas"
	// idleFor is how long an idle cluster is measured. It covers one collection of old versions and one run of Go's
	// garbage collector.
	idleFor = 2 * time.Minute
	// lateMax is the delay with which this process may wake from a sleep. A longer delay means that the whole machine has
	// stalled. A stall can make one store suspect another, which is not VIPKV's fault.
	lateMax = 300 * time.Millisecond
)

// startFilled starts a cluster of VIPKV in a new subdirectory of dir, stores it in *into, and fills it.
func (b *bench) startFilled(ctx context.Context, dir string, into **cluster, keys int, settings ...string) (err error) {
	if dir, err = os.MkdirTemp(dir, "vipkv-"); err != nil {
		return err
	}
	if *into, b.nodes, err = b.startWithTenant(ctx, dir, 3, settings...); err != nil {
		return err
	}
	if err := (*into).connect(ctx); err != nil {
		return err
	}
	return (*into).fill(ctx, keys)
}

// compareRangeCounts compares a VIPKV cluster that has many ranges with a VIPKV cluster that has one. It then measures
// the processor time and memory that the idle ranges use, and the recovery after a node is killed.
func (b *bench) compareRangeCounts(ctx context.Context, dir string) error {
	if err := b.startFilled(ctx, dir, &b.baseline, defaultKeys); err != nil {
		return err
	}
	if err := b.startFilled(ctx, dir, &b.vipkv, defaultKeys); err != nil {
		return err
	}
	for _, step := range []struct {
		title string           // a format for the number of ranges
		key   func(int) string // the argument for split
	}{
		{"the keys in one range, beside %d idle ranges",
			func(i int) string { return "idle/" + keyName(i) }},
		{"the keys spread over %d more ranges", keyName},
	} {
		if err := b.split(ctx, b.ranges, step.key); err != nil {
			return err
		}
		fmt.Printf("\nWith "+step.title+":\n", b.ranges)
		for _, c := range b.cells {
			r, err := b.compare(ctx, c)
			if err != nil {
				return err
			}
			many, one := overall(r.VIPKV, rate), overall(r.Peer, rate)
			fmt.Printf("%-10s %6.0f ops/s, %.2f times the rate with one range (%.0f ops/s); %.0f errors\n",
				c, many, many/one, one, overall(r.VIPKV, failures))
		}
	}
	if err := b.awaitSleep(ctx); err != nil {
		return err
	}
	many, one := meter{servers: b.vipkv.pids}, meter{servers: b.baseline.pids}
	manyBefore, oneBefore := many.read(), one.read()
	if err := (wait.Real{}).Sleep(ctx, idleFor); err != nil {
		return err
	}
	used := many.read().since(manyBefore)
	fmt.Printf("\nIdle: %d ranges take %.1f %% of a core and %d MB; one range takes %.1f %%\n",
		2*b.ranges, 100*used.servers.Seconds()/idleFor.Seconds(), used.memory/1e6,
		100*one.read().since(oneBefore).servers.Seconds()/idleFor.Seconds())
	return b.killOne(ctx)
}

// killOne kills a node, and prints how long it takes until each range of the workloads' keys has answered a read.
func (b *bench) killOne(ctx context.Context) error {
	if err := b.nodes.Kill(1); err != nil {
		return err
	}
	began := time.Now()
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(fillers)
	for i := range b.ranges {
		g.Go(func() error {
			_, err := b.vipkv.stores[0].Get(ctx, keyName(i*defaultKeys/b.ranges))
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("read after the kill of a node: %w", err)
	}
	fmt.Printf("After a node was killed, all %d ranges answered within %.1f s\n",
		b.ranges, time.Since(began).Seconds())
	return nil
}

// split cuts a span of VIPKV's keys into n ranges of equal size. The function key maps a position in the span, from 0
// to defaultKeys, to the key at that position.
//
// A range can run only one split at a time. So split works in rounds: each round halves the ranges that the previous
// round has produced, and these splits run concurrently. Range i, counted from 1, is cut off in the round whose stride
// is the lowest set bit of i.
func (b *bench) split(ctx context.Context, n int, key func(int) string) error {
	admin, err := b.nodes.Admin(ctx)
	if err != nil {
		return err
	}
	t, err := admin.GetTenant(ctx, tenant)
	if err != nil {
		return err
	}
	for stride := 1 << 30; stride > 0; stride /= 2 {
		g, ctx := errgroup.WithContext(ctx)
		g.SetLimit(32)
		for i := stride; i <= n; i += 2 * stride {
			g.Go(func() error {
				at := []byte(key((i - 1) * defaultKeys / n))
				_, err := admin.SplitRange(ctx, layout.Plain(proto.TenantID(t.Id), at))
				return err
			})
		}
		if err := g.Wait(); err != nil {
			return fmt.Errorf("split: %w", err)
		}
	}
	return b.awaitSleep(ctx)
}

// awaitSleep waits until nearly all replicas are asleep (see awakeMetric).
func (b *bench) awaitSleep(ctx context.Context) error {
	return observe.WaitFor(ctx, 5*time.Minute, "the ranges sleep", func() (string, error) {
		n, err := b.vipkv.sumMetric(ctx, awakeMetric)
		if n > 10 {
			return fmt.Sprintf("%d replicas are awake", n), err
		}
		return "", err
	})
}

// saturate runs the first cell over many ranges for a long time. It fails if the load makes one store suspect another
// (see withdrawalsMetric), unless the whole machine stalled in the same window.
func (b *bench) saturate(ctx context.Context, dir string) error {
	if err := b.startFilled(ctx, dir, &b.vipkv, defaultKeys); err != nil {
		return err
	}
	if err := b.split(ctx, b.ranges, keyName); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var stalls atomic.Int64
	go countStalls(ctx, &stalls) // ends with ctx
	m := meter{dir: filepath.Dir(dir)}
	began, before := time.Now(), m.read()
	// Each withdrawal adds to excused if the machine stalled in the same window, and to unexcused otherwise. So the two
	// always add up to the metric.
	var unexcused, excused, failed int
	for time.Since(began) < b.saturateFor {
		f, measureErr := b.cells[0].measure(ctx, b.vipkv, m, b.window)
		total, err := b.vipkv.sumMetric(ctx, withdrawalsMetric)
		if err := errors.Join(measureErr, err); err != nil {
			return err
		}
		failed += int(f[failures])
		if stalls.Swap(0) > 0 {
			excused = total - unexcused
		}
		unexcused = total - excused
	}
	fmt.Printf("%d ranges, %s, for %v: %.2f cores were busy, %d operations failed\n",
		b.ranges, b.cells[0], b.saturateFor,
		m.read().since(before).machine.Seconds()/time.Since(began).Seconds(), failed)
	fmt.Printf("%d withdrawals of support, and %d more while the machine stalled\n",
		unexcused, excused)
	if unexcused > 0 {
		return errors.New("a store suspected that a healthy store had failed")
	}
	return nil
}

// countStalls detects stalls of the machine until ctx ends. It takes short sleeps, and increments n whenever it wakes
// more than lateMax late.
func countStalls(ctx context.Context, n *atomic.Int64) {
	const nap = 20 * time.Millisecond
	for from := time.Now(); (wait.Real{}).Sleep(ctx, nap) == nil; from = time.Now() {
		if time.Since(from) > nap+lateMax {
			n.Add(1)
		}
	}
}
