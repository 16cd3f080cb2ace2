package node_test

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
)

var (
	spaceVersions = flag.Int("versions", 50_000, "TestSpaceComesBack: versions of 1,000 keys")
	spaceRecords  = flag.Int("records", 50_000, "TestSpaceComesBack: records of one stream")
	spaceNodes    = flag.Int("nodes", 1, "TestSpaceComesBack: nodes")
	spaceLatency  = flag.Bool("latency", false, "TestSpaceComesBack: fail if the p99 doubles; needs an idle machine")
)

// fileBytes returns the size of all nodes' files that end with a suffix.
func (c *cluster) fileBytes(suffix string) (n int64) {
	_ = filepath.Walk(c.dir, func(path string, info os.FileInfo, err error) error {
		if err == nil && strings.HasSuffix(path, suffix) { // files vanish during the walk
			n += info.Size()
		}
		return nil
	})
	return n
}

// age waits until the safe point of a tenant without barriers has passed the present.
func (c *cluster) age(cl *client.Client) {
	now, err := cl.Begin(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	c.wait("the safe point", func() error {
		if _, safe, err := cl.Barriers(c.t.Context()); safe < now {
			return fmt.Errorf("it is %d: %w", safe, err)
		}
		return nil
	})
}

// foreground puts and gets a key every 5 ms until stop is called, which returns the p99 of such a pair. A slow pair
// delays the next ones, and counts only once. So stop returns the slowest pair as well.
func foreground(t *testing.T, cl *client.Client) (stop func() (p99, slowest time.Duration)) {
	var stopped atomic.Bool
	var took []time.Duration
	var running sync.WaitGroup
	running.Go(func() {
		for range time.Tick(5 * time.Millisecond) {
			key, began := fmt.Appendf(nil, "key%03d/other", len(took)*37%1000), time.Now()
			_, putErr := cl.Put(context.Background(), key, nil, client.PutOptions{})
			_, getErr := cl.Get(context.Background(), key)
			if err := errors.Join(putErr, getErr); err != nil {
				t.Error(err)
			}
			if took = append(took, time.Since(began)); stopped.Load() {
				return
			}
		}
	})
	stop = func() (p99, slowest time.Duration) {
		stopped.Store(true)
		running.Wait()
		slices.Sort(took)
		return took[len(took)*99/100], took[len(took)-1]
	}
	t.Cleanup(func() { stop() })
	return stop
}

// Old versions and truncated records give back 90 % of their tables once the safe point has passed. A barrier holds it
// until all is written. docs/internals/benchmarks.md has the command for the full size.
func TestSpaceComesBack(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: make long runs it")
	}
	const history = 15 * time.Second
	c := newCluster(t, *spaceNodes, func(n *node.Tunables) { n.History = history })
	acme, other, ctx := c.tenant("acme"), c.tenant("other"), t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	value := func() []byte {
		b := make([]byte, 256)
		must(rand.Read(b))
		return b
	}
	at, err := acme.Begin(ctx)
	must(nil, errors.Join(err, acme.SetBarrier(ctx, "test", at, time.Hour)))
	for range *spaceVersions / 1000 {
		puts := make([]client.Mutation, 1000)
		for i := range puts {
			puts[i] = client.Mutation{Key: fmt.Appendf(nil, "key%03d", i), Value: value()}
		}
		must(acme.Commit(ctx, client.Transaction{Mutations: puts}))
	}
	for range *spaceRecords / 1000 {
		records := make([]client.Record, 1000)
		for i := range records {
			records[i].Body = value()
		}
		must(acme.Append(ctx, "stream", records, client.AppendOptions{}))
	}
	if *spaceLatency {
		c.age(other) // the compactions and splits of the load end
	}
	stop := foreground(t, acme)
	c.age(other)
	before, slowestBefore := stop()
	full, all := c.fileBytes(".sst"), c.fileBytes("")

	stop, began := foreground(t, acme), time.Now()
	must(nil, acme.ReleaseBarrier(ctx, "test", at))
	must(acme.Truncate(ctx, "stream", uint64(*spaceRecords/1000*1000+1)))
	// Raft logs and garbage that is not worth a compaction take a few MiB, which matters only in a small test.
	want, left := max(full/10, int64(*spaceNodes)*8<<20), full
	c.wait("the disk space", func() error {
		if left = c.fileBytes(".sst"); left > want {
			return fmt.Errorf("tables have %d of %d bytes", left, full)
		}
		return nil
	})
	during, slowest := stop()
	t.Logf("in %v: tables %d -> %d MiB, all files %d -> %d MiB; p99 %v before, %v meanwhile",
		time.Since(began).Round(time.Second), full>>20, left>>20, all>>20, c.fileBytes("")>>20, before, during)
	t.Logf("slowest: %v before, %v meanwhile", slowestBefore, slowest)
	if full < 2*want || *spaceLatency && during > 2*before {
		t.Error("too little was written, or the p99 has more than doubled")
	}
}
