package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/cmd/bench/chat"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	dataPerCache    = 4       // the bodies of the history are this many times as large as a node's cache
	cacheBytesMin   = 1 << 20 // the least that VIPKV accepts
	compactedMetric = "vipkv_store_compacted_bytes_total"
	progressEvery   = 10 * time.Second
)

// chatCell is an operation of the chat workload.
type chatCell struct {
	name, title string
	do          func(*chat.Run, context.Context, *rand.Rand) error
	live        bool // all new messages are delivered meanwhile
}

// chatHeadline is the name of the cell that the report shows first.
const chatHeadline = "mix"

// chatCells returns the cells in the order of their measurement. Reads come first, while all systems hold the same data.
func chatCells() []chatCell {
	return []chatCell{
		{"latest", "read the latest 50", (*chat.Run).Latest, false},
		{"unread", "unread counts", (*chat.Run).Unread, false},
		{chatHeadline, "chat: all together", (*chat.Run).Mix, true},
		{"deliver", "send and deliver", (*chat.Run).Deliver, true},
		{"send", "send with a cursor", (*chat.Run).Send, false},
	}
}

// compareChat measures the chat workload on one system after the other. A system that fails does not stop the others.
func (b *bench) compareChat(ctx context.Context, dir string) (err error) {
	var binaries []string
	for _, system := range b.chat.systems {
		binary, missing := system.find()
		binaries, err = append(binaries, binary), errors.Join(err, missing)
	}
	if err != nil {
		return fmt.Errorf("%w\nTo leave a system out, list the others in -systems", err)
	}
	texts, err := b.chat.texts()
	if err != nil {
		return err
	}
	data := chat.NewData(b.chat.size, texts)
	r := &chatReport{
		Date: time.Now(), Commit: commitOf(b.vipkvBinary), Load: loadAverage(), Size: b.chat.size, Messages: data.Messages, DataBytes: data.Bytes,
		CacheBytes: max(data.Bytes/dataPerCache, cacheBytesMin), GeneratedTexts: b.chat.messages == "",
		Callers: b.chat.callers, WindowSeconds: b.window.Seconds(),
	}
	fmt.Println(r.subtitle())
	for i, system := range b.chat.systems {
		servers := &chatServers{data: data, cacheBytes: r.CacheBytes}
		result := &chatResult{System: system.name, Cells: map[string]figures{}}
		r.Systems = append(r.Systems, result)
		own := filepath.Join(dir, system.flag)
		fmt.Printf("%s: starting\n", system.name)
		failure := os.Mkdir(own, 0o700)
		if failure == nil {
			failure = system.start(ctx, servers, binaries[i], own)
		}
		if failure == nil {
			failure = b.measureChat(ctx, servers, result)
		}
		if failure = errors.Join(failure, servers.stop(), os.RemoveAll(own)); failure != nil {
			result.Error = failure.Error()
			fmt.Printf("%s: failed: %v\n", system.name, failure)
			err = errors.Join(err, fmt.Errorf("%s: %w", system.name, failure))
		}
		if stop := errors.Join(r.save(b.json, b.chat.svg), ctx.Err()); stop != nil {
			return stop
		}
	}
	r.print(os.Stdout)
	return err
}

// measureChat loads the data into a system, and measures the cells.
func (b *bench) measureChat(ctx context.Context, s *chatServers, result *chatResult) (err error) {
	result.Note = s.note
	m := meter{servers: s.pids, all: s.pids, forks: s.forks, syncs: true, dir: filepath.Dir(s.cluster.data[0])}
	var loaded atomic.Int64
	began := time.Now()
	stop := showProgress(func() string {
		return fmt.Sprintf("%s: loaded %d of %d messages", result.System, loaded.Load(), s.data.Messages)
	})
	err = chat.Load(ctx, s.store, s.data, func(n int) { loaded.Add(int64(n)) })
	if stop(); err != nil {
		return err
	}
	result.LoadSeconds = time.Since(began).Seconds()
	fmt.Printf("%s: loaded in %.0f s\n", result.System, result.LoadSeconds)
	if err := settle(ctx, m, b.window); err != nil {
		return err
	}
	run, failed := chat.NewRun(s.store, s.data), 0
	if err := run.SendAsStranger(ctx); err != nil {
		return fmt.Errorf("send as a stranger: %w", err)
	}
	for _, c := range b.chat.cells {
		f, err := b.measureChatCell(ctx, s, m, run, c)
		if err := errors.Join(run.Wrong(), err); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		result.Cells[c.name], failed = f, failed+int(f[failures])
		fmt.Printf("%s: %s: %s ops/s, p99 %s ms\n", result.System, c.name, threeDigits(f[rate]), threeDigits(f[p99]))
		if s.vipkv != nil && b.chat.schedulerPairs > 0 {
			if f[scheduled], err = b.compareScheduler(ctx, s, m, run, c); err != nil {
				return fmt.Errorf("%s: %w", c.name, err)
			}
		}
	}
	if s.vipkv != nil {
		ranges, err := s.vipkv.Ranges(ctx)
		if err != nil {
			return err
		}
		result.Ranges = len(ranges)
	}
	if failed > 0 {
		return fmt.Errorf("%d operations failed", failed)
	}
	return nil
}

// settle waits, for at most limit, until the servers have done the work that the load has left behind.
func settle(ctx context.Context, m meter, limit time.Duration) error {
	const busyMax = 300 * time.Millisecond // of processor time in a second
	observe.Poll(ctx, limit, func() bool {
		before := m.read()
		return wait.Real{}.Sleep(ctx, time.Second) != nil || m.read().since(before).servers < busyMax
	})
	return ctx.Err()
}

// measureChatCell runs a cell for a sixth of the window to warm the caches, and then measures one window.
func (b *bench) measureChatCell(ctx context.Context, s *chatServers, m meter, run *chat.Run, c chatCell) (f figures, err error) {
	var done atomic.Int64
	var firstFailure sync.Once
	measured := cell{callers: b.chat.callers, workload: workload{c.name, func(ctx context.Context, w *caller) error {
		err := c.do(run, ctx, w.rand)
		if done.Add(1); err != nil {
			firstFailure.Do(func() { fmt.Printf("%s: %s: an operation has failed: %v\n", s.name, c.name, err) })
		}
		return err
	}}}
	defer showProgress(func() string {
		return fmt.Sprintf("%s: %s: %.0f ops/s", s.name, c.name, float64(done.Swap(0))/progressEvery.Seconds())
	})()
	if _, err := s.window(ctx, m, run, c.live, measured, max(b.window/6, time.Second)); err != nil {
		return nil, err
	}
	if s.vipkv == nil {
		return s.window(ctx, m, run, c.live, measured, b.window)
	}
	before, err := s.sumMetric(ctx, compactedMetric)
	if err != nil {
		return nil, err
	}
	var profiles errgroup.Group
	if b.chat.profileDir != "" && s.name == chatSubject {
		profiles.Go(func() error {
			return profileNodes(ctx, s.vipkv, "cpu", filepath.Join(b.chat.profileDir, c.name), b.window, 0)
		})
	}
	f, err = s.window(ctx, m, run, c.live, measured, b.window)
	if err := errors.Join(err, profiles.Wait()); err != nil {
		return nil, err
	}
	after, err := s.sumMetric(ctx, compactedMetric)
	f[compacted] = float64(after-before) / 1e6
	return f, err
}

// window measures one window, with or without live delivery.
func (s *chatServers) window(
	ctx context.Context, m meter, run *chat.Run, live bool, measured cell, d time.Duration,
) (f figures, err error) {
	measure := func(ctx context.Context) (err error) {
		f, err = measured.measure(ctx, s.cluster, m, d)
		return err
	}
	var delays []time.Duration
	if live {
		delays, err = run.Follow(ctx, measure)
	} else {
		err = measure(ctx)
	}
	if err != nil {
		return nil, err
	}
	if slices.Sort(delays); len(delays) > 0 {
		f[deliveryP99] = delays[(len(delays)-1)*99/100].Seconds() * 1000
	}
	f[staleReads] = float64(run.TakeStale())
	return f, nil
}

// showProgress prints a line every progressEvery, until stop is called.
func showProgress(line func() string) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var printing sync.WaitGroup
	printing.Go(func() {
		for (wait.Real{}).Sleep(ctx, progressEvery) == nil {
			fmt.Println(" ", line())
		}
	})
	return func() {
		cancel()
		printing.Wait()
	}
}
