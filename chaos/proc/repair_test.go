package proc_test

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/client"
)

var (
	repairMiB    = flag.Int("repair-mib", 0, "the data that TestRepairRate repairs; 0: skip it")
	snapshotRate = flag.String("snapshot-rate", "", "the setting snapshot-rate in TestRepairRate; empty: its default")
)

// TestRepairRate kills one of three nodes, and measures how fast a fourth gets its replicas. It prints that beside a
// plain copy of as many bytes, and the p99 of a client before and during the repair. It judges no time.
func TestRepairRate(t *testing.T) {
	if *repairMiB == 0 {
		t.Skip("needs -repair-mib: make bench CASE=repair runs it")
	}
	c, ctx := newCluster(t, proc.Options{}), t.Context()
	cl, err := c.Tenant(ctx, "data")
	must(t, err)
	var g errgroup.Group
	g.SetLimit(8)
	const valueBytes = 64 << 10
	for i := range *repairMiB << 20 / valueBytes {
		g.Go(func() error {
			value := make([]byte, valueBytes)
			_, _ = rand.Read(value) // never fails
			_, err := cl.Put(ctx, fmt.Appendf(nil, "data/%08d", i), value, client.PutOptions{})
			return err
		})
	}
	must(t, g.Wait())
	must(t, c.Stop(3))
	admin, err := c.Admin(ctx)
	must(t, err)
	if *snapshotRate != "" {
		_, err = admin.ChangeSettings(ctx, map[string]string{"snapshot-rate": *snapshotRate})
		must(t, err)
	}
	_, err = c.AddNode(ctx)
	must(t, err)
	before, _ := latencies(t, cl, func() { time.Sleep(10 * time.Second) })
	held, err := admin.Decommission(ctx, 3)
	must(t, err)
	during, took := latencies(t, cl, func() {
		must(t, admin.MarkNodeDead(ctx, 3))
		for left := held; left.Replicas > 0; time.Sleep(50 * time.Millisecond) {
			left, err = admin.Decommission(ctx, 3)
			must(t, err)
		}
	})
	must(t, c.WaitHealthy(ctx, 3))
	if held.Bytes < uint64(*repairMiB)<<20 {
		t.Fatalf("only %d MiB were left to repair", held.Bytes>>20)
	}
	plain, mib := plainCopy(t, int64(held.Bytes)), float64(held.Bytes)/(1<<20)
	fmt.Printf("repair of %.0f MiB in %d ranges: %.1f s, %.0f MiB/s\nplain copy: %.1f s, %.0f MiB/s\n"+
		"repair reaches %.0f %% of the copy's rate\np99 of puts and gets: %v before, %v during the repair (%.1fx)\n",
		mib, held.Replicas, took.Seconds(), mib/took.Seconds(), plain.Seconds(), mib/plain.Seconds(),
		100*plain.Seconds()/took.Seconds(), before, during, float64(during)/float64(before))
}

// latencies puts and gets small values, with short pauses, while f runs. It returns their p99, and how long f took.
func latencies(t *testing.T, cl *client.Client, f func()) (p99, took time.Duration) {
	calls := measure.Load{Callers: 1, Pause: time.Millisecond}.During(t.Context(), func(ctx context.Context, c measure.Call) (err error) {
		if key := fmt.Appendf(nil, "data/%08d/small", c.N/2*7919%(*repairMiB*16)); c.N%2 == 0 {
			_, err = cl.Put(ctx, key, key, client.PutOptions{})
		} else {
			_, err = cl.Get(ctx, key)
		}
		return err
	}, f)
	must(t, calls.Err)
	return calls.Latency(0.99), calls.Elapsed
}

// plainCopy returns how long it takes to send a file of this size over loopback into another file, and to sync that.
func plainCopy(t *testing.T, bytes int64) time.Duration {
	create := func(name string) *os.File {
		f, err := os.Create(filepath.Join(t.TempDir(), name))
		must(t, err)
		t.Cleanup(func() { must(t, f.Close()) })
		return f
	}
	from, to := create("from"), create("to")
	_, err := io.CopyN(from, rand.Reader, bytes)
	must(t, errors.Join(err, from.Sync()))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	began := time.Now()
	var g errgroup.Group
	g.Go(func() error {
		conn, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			return errors.Join(err, l.Close())
		}
		_, err = io.Copy(conn, io.NewSectionReader(from, 0, bytes))
		return errors.Join(err, conn.Close())
	})
	conn, err := l.Accept()
	must(t, err)
	_, err = io.Copy(to, conn)
	must(t, errors.Join(err, conn.Close(), to.Sync(), g.Wait()))
	return time.Since(began)
}
