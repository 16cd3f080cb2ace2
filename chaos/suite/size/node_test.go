package size_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/enginetest"
	"github.com/vipkv/vipkv/txn/fair"
)

// meteredNode is a cluster of one node, which runs in this process so that its disk and its clock can be replaced.
type meteredNode struct {
	t     *testing.T
	dir   string
	addrs node.Addresses
	disk  enginetest.MeteredFS
	root  *client.Client // with the admin credential
	cli   proctest.CLI
}

// tuning is how a meteredNode differs from the defaults. Each field may be zero.
type tuning struct {
	cache                   string        // replaces -cache
	behind                  time.Duration // of its clock
	history, retentionEvery time.Duration
	unpaced                 bool // garbage collection does not rest
}

// withNode runs the node in dir while use runs.
func withNode(t *testing.T, dir string, tune tuning, use func(*meteredNode)) {
	const anyPort = "127.0.0.1:0"
	n, ready, ended := &meteredNode{t: t, dir: dir}, make(chan node.Addresses, 1), make(chan struct{})
	n.disk.FS = engine.DefaultFS()
	cfg := node.Config{DataDir: filepath.Join(dir, "data"), Keyfile: filepath.Join(dir, "keyfile"), Init: true, FS: &n.disk,
		AdminCredentialOut: filepath.Join(dir, "admin.credential"), Listen: anyPort, ListenPeer: anyPort, ListenHTTP: anyPort,
		Logger:   slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})),
		Tunables: node.DefaultTunables(), RunQueueDelay: fair.RunQueue(), Ready: func(a node.Addresses) { ready <- a },
		WallMs: func() int64 { return time.Now().Add(-tune.behind).UnixMilli() }, CollectUnpaced: tune.unpaced}
	cfg.History, cfg.RetentionEvery = cmp.Or(tune.history, cfg.History), tune.retentionEvery
	must(t, cfg.Set("cache-bytes", cmp.Or(tune.cache, *cache)))
	ctx, stop := context.WithCancel(t.Context())
	go func() {
		defer close(ended)
		if err := node.Run(ctx, cfg); err != nil {
			t.Error(err)
		}
	}()
	defer func() { stop(); <-ended }()
	select {
	case n.addrs = <-ready:
	case <-ended:
		t.FailNow()
	}
	view := observe.New(n, dir, time.Minute)
	defer func() { must(t, view.CloseClients()) }()
	credential := sure(view.AdminCredential())(t)
	n.root = sure(view.Open(credential))(t)
	n.cli = proctest.CLI{T: t, Binary: *binary, Endpoints: []string{n.addrs.Client}, Credential: credential}
	use(n)
}

// ClientOptions implements observe.Cluster. A slow call is not repeated, which would add to its cost.
func (n *meteredNode) ClientOptions() client.Options {
	return client.Options{Endpoints: []string{n.addrs.Client}, Timeout: 2 * time.Minute, AttemptTimeout: time.Minute}
}

// Running implements observe.Cluster.
func (n *meteredNode) Running(int) bool { return true }

// work is what a node has done in some time.
type work struct{ seconds, rows, rowsWritten, compacted, reads, bytes, readSeconds float64 }

// during returns the node's work while run runs.
func (n *meteredNode) during(run func()) (w work) {
	add := func(sign float64) {
		metrics := sure(measure.Scrape(n.t.Context(), http.DefaultTransport, n.addrs.HTTP))(n.t)
		for name, sum := range map[string]*float64{"rows_read": &w.rows, "rows_written": &w.rowsWritten, "compacted_bytes": &w.compacted} {
			value, ok := metrics["vipkv_store_"+name+"_total"]
			if *sum += sign * value; !ok {
				n.t.Fatalf("the node does not count %s", name)
			}
		}
		w.reads += sign * float64(n.disk.Reads.Load())
		w.bytes += sign * float64(n.disk.Bytes.Load())
		w.readSeconds += sign * time.Duration(n.disk.Nanos.Load()).Seconds()
	}
	add(-1)
	began := time.Now()
	run()
	w.seconds = time.Since(began).Seconds()
	add(1)
	return w
}

// awaitQuiet waits until background work has hardly used the disk for some time.
func (n *meteredNode) awaitQuiet(d time.Duration) {
	since := time.Now()
	must(n.t, observe.WaitFor(n.t.Context(), patience, "wait for the end of background work", func() (string, error) {
		w := n.during(func() { time.Sleep(time.Second) })
		if w.bytes+w.compacted > 256<<10 || w.rowsWritten > 100 {
			since = time.Now()
		} else if time.Since(since) >= d {
			return "", nil
		}
		return fmt.Sprintf("%+v", w), nil
	}))
}

// workingCopy returns a copy of a stopped node's directory. Tables never change, so the two share them.
func workingCopy(t *testing.T, dir string) string {
	to := dir + ".copy"
	must(t, os.RemoveAll(to)) // of an interrupted run
	t.Cleanup(func() { must(t, os.RemoveAll(to)) })
	eachFile(t, dir, func(path string, _ int64) {
		target := to + strings.TrimPrefix(path, dir)
		must(t, os.MkdirAll(filepath.Dir(target), 0o700))
		if filepath.Ext(path) == ".sst" {
			must(t, os.Link(path, target))
			return
		}
		in, out := sure(os.Open(path))(t), sure(os.OpenFile(target, os.O_WRONLY|os.O_CREATE, 0o600))(t)
		must(t, errors.Join(failure(out.ReadFrom(in)), in.Close(), out.Close()))
	})
	return to
}
