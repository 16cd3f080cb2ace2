package stalls

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

const (
	snapshotDir = "/snapshots/"
	writeOps    = faultfs.FaultCreate | faultfs.FaultWrite | faultfs.FaultSync
)

// stuckThing hangs, is slow, or is full and so fails.
type stuckThing struct {
	valve
	full atomic.Bool
}

func (s *stuckThing) inject(cfg *node.Config, path string, ops faultfs.FaultOp) {
	cfg.FS = faultfs.InjectFS(cfg.FS, faultfs.FaultRule{Ops: ops, Path: path, Err: syscall.ENOSPC,
		Active: func() bool { s.pass(); return s.full.Load() }})
}

// inEachMode runs a test for each way in which a thing gets stuck. stick begins that.
func inEachMode(t *testing.T, test func(t *testing.T, files *stuckThing, stick func())) {
	modes := delays()
	modes["full"] = time.Millisecond
	for mode, delay := range modes {
		t.Run(mode, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				var files stuckThing
				defer files.open()
				test(t, &files, func() { files.close(delay); files.full.Store(mode == "full") })
			})
		})
	}
}

func (s *stuckThing) mend(t *testing.T) {
	t.Helper()
	if s.full.Store(false); !s.open() {
		t.Error("void: nothing has used the stuck thing")
	}
}

// A new node cannot store the snapshots of the ranges that move to it. Their installation is not held up, because that is a
// step of the log writer (TestLeaderWhoseLogWriterHangsIsReplaced).
func TestSnapshotFiles(t *testing.T) {
	inEachMode(t, func(t *testing.T, files *stuckThing, stick func()) {
		w := newWorld(t, 3, promptVirtual, func(n int, cfg *node.Config) {
			if n > 3 {
				files.inject(cfg, snapshotDir, faultfs.FaultWrite|faultfs.FaultSync)
			}
		})
		stick()
		added, ranges := uint64(sure(w.cluster.Add())(t)), sure(w.Ranges(t.Context()))(t)
		id := ranges[len(ranges)-3].Id
		move := func() error { return w.admin.MoveReplica(t.Context(), id, victim, added) }
		w.wait(2 * time.Second)
		// The placement driver may have begun that move itself, since the new node is the only place for it.
		if err := move(); err != nil && !strings.Contains(err.Error(), "busy with move-replica") {
			t.Fatal(err)
		}
		w.unaffected("the snapshots are stuck", 16*time.Second)
		files.mend(t)
		if !observe.Poll(t.Context(), 2*time.Minute, func() bool {
			_ = move() // refused while the first move goes on
			replicas := sure(w.admin.GetRange(t.Context(), id))(t).Replicas
			return len(replicas) == 3 && slices.ContainsFunc(replicas, func(r *vipkvpb.ReplicaInfo) bool { return r.StoreId == added })
		}) {
			t.Error("the range has not moved afterwards")
		}
	})
}

// A load stages a table on the node that leads the other calls' ranges.
func TestStagedTables(t *testing.T) {
	for name, path := range map[string]string{"receive": snapshotDir, "keep": "/" + raftstore.StagedDirName} {
		t.Run(name, func(t *testing.T) {
			inEachMode(t, func(t *testing.T, files *stuckThing, stick func()) { testStagedTable(t, files, stick, path, writeOps) })
		})
	}
	t.Run("ingest", func(t *testing.T) {
		bubbletest.Run(t, func(t *testing.T) {
			var files stuckThing
			defer files.open()
			testStagedTable(t, &files, func() { files.close(0) }, "/"+raftstore.StagedDirName+"/", faultfs.FaultCreate|faultfs.FaultOpen|faultfs.FaultRead)
		})
	})
}

func testStagedTable(t *testing.T, files *stuckThing, stick func(), path string, ops faultfs.FaultOp) {
	w := newWorld(t, 3, promptVirtual, func(n int, cfg *node.Config) {
		if n == victim {
			files.inject(cfg, path, ops)
		}
	})
	w.lead(victim, victim)
	delete(w.calls, "new tenant") // its keys would lie in the load's range
	id := sure(w.admin.BeginRestore(t.Context(), &vipkvpb.BeginRestoreRequest{Name: "loaded", Origin: &vipkvpb.TenantOrigin{Kind: "import"}}))(t).Id
	start := keys.TenantPrefix(proto.TenantID(id))
	sure(w.admin.PrepareLoad(t.Context(), &vipkvpb.PrepareLoadRequest{TenantId: id, Key: start, Start: start}))(t)
	w.wait(2 * time.Second)
	load := func(ctx context.Context) error {
		return errorOf(w.admin.Load(ctx, &vipkvpb.LoadRequest{TenantId: id, AsTable: true, Items: []*vipkvpb.Item{{Key: []byte("k")}}}))
	}
	stick()
	stop := background(t, func(ctx context.Context) { _ = load(ctx) }) // it may wait for the files
	w.unaffected("a staged table is stuck", 16*time.Second)
	files.mend(t)
	stop()
	must(t, load(t.Context()))
}

// The ballast cannot be made, on any node.
func TestBallast(t *testing.T) {
	inEachMode(t, func(t *testing.T, files *stuckThing, stick func()) {
		stick()
		w := newWorld(t, 3, promptVirtual, func(_ int, cfg *node.Config) {
			cfg.FS = faultfs.NewSmallFS(cfg.FS, 4<<30)
			files.inject(cfg, engine.Ballast, writeOps)
		})
		w.unaffected("the ballast is stuck", 10*time.Second)
		files.mend(t)
	})
}

// logWatcher notes whether a line with a text was logged.
type logWatcher struct {
	text string
	seen *atomic.Bool
}

func (l logWatcher) Write(line []byte) (int, error) {
	l.seen.CompareAndSwap(false, bytes.Contains(line, []byte(l.text)))
	return len(line), nil
}

// Each file of the victim's identity becomes a named pipe, which would block a careless reader, and a peer then connects anew.
// Only raiseGenerationLoop may notice. TestEachLoopPauses lets that loop hang, as it would on a lost network file system.
func TestIdentityFiles(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var noticed atomic.Bool
		w := newWorld(t, 3, promptVirtual, func(n int, cfg *node.Config) {
			if n == victim {
				cfg.Logger = slog.New(slog.NewTextHandler(logWatcher{"it is not a regular file", &noticed}, nil))
			}
		})
		w.lead(victim, victim)
		for _, path := range sure(filepath.Glob(filepath.Join(string(w.cluster.Dirs(victim).Identity), "*")))(t) {
			must(t, errors.Join(os.Remove(path), syscall.Mkfifo(path, 0o600)))
		}
		must(t, w.cluster.Stop(2))
		must(t, w.cluster.Start(2))
		must(t, w.cluster.WaitHealthy(t.Context(), 3))
		if w.unaffected("the identity cannot be read", 12*time.Second); !noticed.Load() {
			t.Error("void: the node has not read its identity")
		}
	})
}
