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
	withdrawals = "vipkv_raftstore_support_withdrawals_total"
	awake       = "vipkv_raftstore_awake_replicas"
	// idleFor is how long an idle cluster is measured. It covers one collection of old versions and one run of Go's
	// garbage collector.
	idleFor = 2 * time.Minute
	// lateMax is how late this process may wake from a sleep. A longer delay means that the machine has stalled, and
	// then it is not VIPKV's fault if one store suspects another of having failed.
	lateMax = 300 * time.Millisecond
)

// startFilled starts a cluster of VIPKV in a new subdirectory and writes the data of the workloads.
func (b *bench) startFilled(ctx context.Context, dir string, into **cluster) (err error) {
	if dir, err = os.MkdirTemp(dir, "vipkv-"); err != nil {
		return err
	}
	if *into, b.nodes, err = startVIPKV(ctx, b.vipkvBinary, dir, 3); err != nil {
		return err
	}
	if err := (*into).connect(ctx); err != nil {
		return err
	}
	return (*into).fill(ctx, keys)
}

// compareRangeCounts compares a cluster of many ranges with one of a single range, and measures what its ranges cost
// when it is idle.
func (b *bench) compareRangeCounts(ctx context.Context, dir string) error {
	if err := b.startFilled(ctx, dir, &b.baseline); err != nil {
		return err
	}
	if err := b.startFilled(ctx, dir, &b.vipkv); err != nil {
		return err
	}
	for _, step := range []struct {
		what string
		key  func(int) string
	}{
		{"the keys in one range, beside %d idle ranges",
			func(i int) string { return "idle/" + keyName(i) }},
		{"the keys spread over %d more ranges", keyName},
	} {
		if err := b.split(ctx, b.ranges, step.key); err != nil {
			return err
		}
		fmt.Printf("\nWith "+step.what+":\n", b.ranges)
		for _, c := range b.cells {
			r, err := b.compare(ctx, c)
			if err != nil {
				return err
			}
			many, one := median(r.VIPKV, rate), median(r.Peer, rate)
			failed := 0.0
			for _, f := range r.VIPKV {
				failed += f[failures]
			}
			fmt.Printf("%-10s %6.0f ops/s, %.2f of the %.0f of a cluster with one range; %.0f errors\n",
				c, many, many/one, one, failed)
		}
	}
	if err := b.settle(ctx); err != nil {
		return err
	}
	many, one := meter{servers: b.vipkv.pids}, meter{servers: b.baseline.pids}
	manyBefore, oneBefore := many.read(), one.read()
	if err := (wait.Real{}).Sleep(ctx, idleFor); err != nil {
		return err
	}
	used := many.read().since(manyBefore)
	fmt.Printf("\nIdle: %d ranges take %.1f %% of a core and %d MB, one range %.1f %%\n",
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
			_, err := b.vipkv.stores[0].Get(ctx, keyName(i*keys/b.ranges))
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("read after the kill of a node: %w", err)
	}
	fmt.Printf("A node is killed: %d ranges have answered after %.1f s\n",
		b.ranges, time.Since(began).Seconds())
	return nil
}

// split cuts a span of VIPKV's keys into n ranges. The function key returns the key at a position in the
// span, from 0 up to the constant keys. split halves the parts round by round, because a range can run only one split
// at a time.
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
				at := []byte(key((i - 1) * keys / n))
				_, err := admin.SplitRange(ctx, layout.Plain(proto.TenantID(t.Id), at))
				return err
			})
		}
		if err := g.Wait(); err != nil {
			return fmt.Errorf("split: %w", err)
		}
	}
	return b.settle(ctx)
}

// settle waits until nearly all replicas are asleep, that is, idle and no longer ticked.
func (b *bench) settle(ctx context.Context) error {
	return observe.WaitFor(ctx, 5*time.Minute, "the ranges sleep", func() (string, error) {
		n, err := b.vipkv.sum(ctx, awake)
		if n > 10 {
			return fmt.Sprintf("%d replicas are awake", n), err
		}
		return "", err
	})
}

// saturate runs the first cell over many ranges for a long time, and fails if a store withdraws its support from
// another (judges it as failed) although the machine has not stalled.
func (b *bench) saturate(ctx context.Context, dir string) error {
	if err := b.startFilled(ctx, dir, &b.vipkv); err != nil {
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
	// The metric of withdrawals only grows. A withdrawal is excused if the machine stalled in the same window, and
	// counted otherwise, so counted+excused equals the metric.
	var counted, excused, failed int
	for time.Since(began) < b.saturateFor {
		f, errLoad := b.cells[0].measure(ctx, b.vipkv, m, b.window)
		n, err := b.vipkv.sum(ctx, withdrawals)
		if err := errors.Join(errLoad, err); err != nil {
			return err
		}
		if failed += int(f[failures]); stalls.Swap(0) > 0 {
			excused = n - counted
		}
		counted = n - excused
	}
	fmt.Printf("%d ranges, %s, for %v: %.2f cores were busy, %d operations failed\n",
		b.ranges, b.cells[0], b.saturateFor,
		m.read().since(before).machine.Seconds()/time.Since(began).Seconds(), failed)
	fmt.Printf("%d withdrawals of support, and %d more while the machine stalled\n", counted, excused)
	if counted > 0 {
		return errors.New("a store judged a healthy store as failed")
	}
	return nil
}

// countStalls counts the short sleeps that end more than lateMax too late.
func countStalls(ctx context.Context, n *atomic.Int64) {
	const nap = 20 * time.Millisecond
	for from := time.Now(); (wait.Real{}).Sleep(ctx, nap) == nil; from = time.Now() {
		if time.Since(from) > nap+lateMax {
			n.Add(1)
		}
	}
}
