package machine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/vipkv/vipkv/chaos/host/sandbox"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const (
	stallMax       = 2 * time.Minute           // a frozen disk thaws by itself after this time
	slowWrites     = 5                         // writes per second of a slow disk
	slowAtLeast    = 100 * time.Millisecond    // write latency above which a disk is slow
	exitDiskFull   = 10                        // exit code of vipkv when its disk is full
	exitTimeout    = time.Minute               // how long to wait for that exit
	fillWriters    = 4                         // goroutines that write values in fillDisk
	fillBytes      = 512 << 10                 // size of each such value
	fillTenant     = "filler"                  // tenant of those values
	diskFullLog    = "the disk is nearly full" // logged by a node that refuses new data
	latencyName    = "vkchaos-latency"         // file that writeLatency writes
	latencySamples = 3                         // writes that writeLatency measures
)

// stallDisk blocks all writes to a node's disk.
func stallDisk(_ context.Context, in *injection) error {
	if err := in.disk.Freeze(stallMax); err != nil {
		return err
	}
	err := in.holdForEffect(func() error {
		blocked, all := in.countThreads("D")
		in.setEffect(blocked > 0 || !in.c.Running(in.node), "%d of %d threads blocked", blocked, all)
		return nil
	})
	return errors.Join(err, in.disk.Thaw())
}

// writeLatency returns the duration of one synced write on a node's disk, measured inside the node's control groups so
// that its limits apply. The result is the shortest of several samples.
func (in *injection) writeLatency() (shortest time.Duration, err error) {
	err = sandbox.InThread(func() error {
		if err := in.group.Enter(); err != nil {
			return err
		}
		file := filepath.Join(in.disk.Path(), latencyName)
		f, err := os.OpenFile(file, os.O_CREATE|os.O_WRONLY|unix.O_DSYNC, 0o600)
		if err != nil {
			return err
		}
		defer f.Close()
		for i := range latencySamples {
			began := time.Now()
			if _, err := f.WriteAt(make([]byte, 4096), 0); err != nil {
				return err
			}
			if took := time.Since(began); i == 0 || took < shortest {
				shortest = took
			}
		}
		return nil
	})
	return shortest, err
}

// slowDisk limits a node to a few disk writes a second.
func slowDisk(_ context.Context, in *injection) error {
	device, err := in.disk.Device()
	if err != nil {
		return err
	}
	var before time.Duration
	extendUntil(func() bool { // retry, because other programs may briefly slow the host's disk
		before, err = in.writeLatency()
		return err != nil || before <= slowAtLeast
	})
	if err != nil {
		return err
	}
	if err := in.group.LimitWrites(device, slowWrites); err != nil {
		return err
	}
	err = in.holdForEffect(func() error {
		during, err := in.writeLatency()
		in.setEffect(during > slowAtLeast && during > 2*before, "a synced write took %v instead of %v",
			during.Round(time.Millisecond), before.Round(time.Millisecond))
		return err
	})
	return errors.Join(err, in.group.LimitWrites(device, 0))
}

// fillKey returns the key that one writer overwrites to fill the disk.
func fillKey(writer int) []byte { return fmt.Appendf(nil, "filler-%d", writer) }

// fillLeader returns the node that leads the range to which fillDisk writes.
func fillLeader(ctx context.Context, c *Cluster, _ *rand.Rand) ([]int, error) {
	if _, err := c.Tenant(ctx, fillTenant); err != nil {
		return nil, err
	}
	n, err := c.LeaderOf(ctx, fillTenant, fillKey(0))
	return []int{n}, err
}

// fillDisk fills the disk with a file. Then it writes values to use up the space that the store has preallocated in its
// own files. The values are random, so that the store cannot compress them.
func fillDisk(ctx context.Context, in *injection) error {
	d, p := in.disk, in.c.Process(in.node)
	cl, err := in.c.Tenant(ctx, fillTenant)
	if err != nil {
		return err
	}
	logBefore, err := os.Stat(in.c.Log(in.node))
	if err != nil {
		return err
	}
	if err := d.Fill(); err != nil {
		return err
	}
	writing, stop := context.WithCancel(context.WithoutCancel(ctx))
	var writers sync.WaitGroup
	var written, refused atomic.Int64
	for i := range fillWriters {
		source := rand.NewChaCha8([32]byte{byte(i), byte(in.r.Uint32())})
		writers.Go(func() {
			value := make([]byte, fillBytes)
			for writing.Err() == nil && p.Running() {
				_, _ = source.Read(value) // never fails
				_, err := cl.Put(writing, fillKey(i), value, client.PutOptions{})
				if err == nil {
					written.Add(1)
				} else if _, full := errors.AsType[*rpcerr.DiskFullError](err); full {
					refused.Add(1)
				}
			}
		})
	}
	in.hold()
	code, err := p.Wait(exitTimeout)
	stop()
	writers.Wait()
	summary := fmt.Sprintf("%d values of %d bytes written, %d refused",
		written.Load(), fillBytes, refused.Load())
	if err == nil {
		in.setEffect(code == exitDiskFull, "the node exited with code %d, %s", code, summary)
		return d.RemoveFiller()
	}
	// A node that still runs has transferred its leaderships to other nodes, or has refused new data. Its log must show
	// that it noticed the full disk.
	log, err := os.ReadFile(in.c.Log(in.node))
	noticed := err == nil && strings.Contains(string(log[logBefore.Size():]), diskFullLog)
	in.setEffect(noticed, "the node still runs; noticed the full disk: %v, %s", noticed, summary)
	return d.RemoveFiller()
}
