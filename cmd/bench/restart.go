package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
)

const (
	readyWithin     = 3 * time.Second // a restart must not take longer
	largeValueBytes = 256 << 10
	sampleEvery     = (32 << 20) / largeValueBytes // one key in this many is read after a restart
)

// restart fills a cluster of one node, and then kills and restarts the node. -windows sets the number of restarts. It
// fails if a start takes longer than readyWithin.
func (b *bench) restart(ctx context.Context, dir string) (err error) {
	if b.vipkv, b.nodes, err = b.startWithTenant(ctx, dir, 1); err != nil {
		return err
	}
	if err := b.vipkv.connect(ctx); err != nil {
		return err
	}
	// All keys get the same value. The data still does not compress on the disk, because each value is encrypted
	// separately.
	value := make([]byte, largeValueBytes)
	_, _ = rand.Read(value) // never fails
	b.vipkv.keys = b.restartGiB << 30 / largeValueBytes
	err = b.vipkv.forEach(ctx, b.vipkv.keys, batchFillers, func(w *caller, i int) error {
		return w.Put(ctx, keyName(i), value)
	})
	if err != nil {
		return err
	}
	fmt.Printf("Filled one node with %d GiB.\n\n", b.restartGiB)
	fmt.Println("| files GiB | ranges | ready s | first write s | sample read s | server MB |")
	fmt.Println("|---|---|---|---|---|---|")
	var slowest time.Duration
	for range b.windows {
		ready, err := b.restartOnce(ctx, value)
		if err != nil {
			return err
		}
		slowest = max(slowest, ready)
	}
	if slowest > readyWithin {
		return fmt.Errorf("the slowest start took %v; the target is %v", slowest, readyWithin)
	}
	return nil
}

// restartOnce kills the node and starts it with a cold page cache. A new client then writes one key and reads a sample
// of all keys, which must have the given value. restartOnce prints a row of timings, and returns the time from the
// start until /readyz succeeded.
func (b *bench) restartOnce(ctx context.Context, value []byte) (ready time.Duration, err error) {
	ranges, err := b.nodes.Ranges(ctx)
	if err := errors.Join(err, b.nodes.Kill(1)); err != nil {
		return 0, err
	}
	size, err := evict(b.nodes.DataDir(1))
	if err != nil {
		return 0, err
	}
	began := time.Now()
	if err := b.nodes.Start(1); err != nil {
		return 0, err
	}
	err = observe.WaitFor(ctx, startTimeout, "the node is ready", func() (string, error) {
		reason, err := proc.NotReadyReason(ctx, http.DefaultTransport, b.nodes.HTTP(1))
		if err != nil {
			return err.Error(), nil
		}
		return reason, nil
	})
	if err != nil {
		return 0, err
	}
	ready = time.Since(began)
	s, err := b.vipkv.open(ctx)
	if err != nil {
		return 0, err
	}
	defer s.Close()
	if err := s.Put(ctx, checkKey, value); err != nil {
		return 0, err
	}
	written := time.Since(began)
	for i := b.vipkv.keys - 1; i >= 0; i -= sampleEvery {
		if have, err := s.Get(ctx, keyName(i)); err != nil {
			return 0, err
		} else if !bytes.Equal(have, value) {
			return 0, fmt.Errorf("%s has lost its value in a restart", keyName(i))
		}
	}
	fmt.Printf("| %.1f | %d | %.1f | %.1f | %.1f | %d |\n", float64(size)/(1<<30), len(ranges),
		ready.Seconds(), written.Seconds(), time.Since(began).Seconds(),
		memoryOf(b.nodes.Process(1).PID())/1e6)
	return ready, nil
}

// evict removes the files under dir from the kernel's page cache, and returns their size in bytes.
func evict(dir string) (size int64, err error) {
	err = filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
		if err != nil || !info.Mode().IsRegular() {
			return err
		}
		size += info.Size()
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		// The kernel does not evict dirty pages.
		return errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
	})
	return size, err
}
