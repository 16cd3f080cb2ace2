package raftstore_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
	"github.com/vipkv/vipkv/raftstore/raftstoretest"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// One or all stores lose power at arbitrary moments under load, and come back with another number of workers. Afterwards
// every acknowledged write is present, every disk holds the state after a prefix of each log, and the replicas become equal.
func TestCrashUnderLoad(t *testing.T) {
	engines(t, func(t *testing.T, o raftstoretest.Options) {
		o.Config = changingWorkers()
		c := three(t, o)
		ws := writers(4, 512)
		for _, w := range slices.Backward(ws[1:]) { // a range for each writer
			c.WaitNil("split", func() error {
				s, _ := c.WaitLeader(userRange)
				_, _, err := s.Split(t.Context(), userRange, w.Key(0))
				return err
			})
		}
		rng := rand.New(rand.NewPCG(1, 2))
		ledger := &raftstoretest.Ledger{}
		for round := range rounds(12) {
			stop := c.StartLoad(ws...)
			waitWrites(c, 1+rng.Uint64N(30), ws[rng.IntN(len(ws))])
			ids := []proto.StoreID{1, 2, 3}
			if round%3 != 0 {
				i := rng.IntN(3)
				ids = ids[i : i+1]
			}
			c.Crash(ids...)
			if len(ids) == 1 {
				waitWrites(c, 3, ws...)
			}
			for _, id := range ids {
				n := c.Node(id)
				n.Start()
				view := n.Engine().NewView()
				if err := errors.Join(raftstoretest.CheckDisk(view, ws...), ledger.Check(view)); err != nil {
					t.Fatalf("round %d: store %d: %v", round, id, err)
				}
				if err := view.Close(); err != nil {
					t.Fatal(err)
				}
			}
			waitWrites(c, 3, ws...)
			stop()
			c.CheckAcked(ws...)
			c.CheckReplicas()
		}
	})
}

// moment is the content of a store's disk if power had failed before some operation on a file, together with the writes
// that were acknowledged until then.
type moment struct {
	disk  *engine.CrashableFS
	acked uint64
}

// recorder records the moments of one store while it is on.
type recorder struct {
	store  proto.StoreID
	writer *raftstoretest.Writer
	every  int // record one of this number of operations

	mu      sync.Mutex
	on      bool
	seen    int
	moments []moment
}

const changes = faultfs.FaultWrite | faultfs.FaultSync | faultfs.FaultCreate | faultfs.FaultRemove | faultfs.FaultRename

func (r *recorder) wrap(id proto.StoreID, disk *engine.CrashableFS) engine.FS {
	if id != r.store {
		return disk
	}
	return faultfs.InjectFS(disk, faultfs.FaultRule{Ops: changes, Active: func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.seen++; r.on && r.seen%r.every == 0 {
			acked := r.writer.Acked()
			r.moments = append(r.moments, moment{disk.CrashClone(), acked})
		}
		return false
	}})
}

func (r *recorder) turn(on bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.on = on
}

func (r *recorder) taken() []moment {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.moments
}

// some returns all moments, or with -short every eighth: there the race detector makes each much slower.
func some(all []moment) (out []moment) {
	if !testing.Short() {
		return all
	}
	for i := 0; i < len(all); i += 8 {
		out = append(out, all[i])
	}
	return out
}

// checkDisk opens the engine on a disk and checks its records.
func checkDisk(disk *engine.CrashableFS, ledger *raftstoretest.Ledger, ws ...*raftstoretest.Writer) error {
	e, err := engine.OpenPebble(raftstoretest.Dir, raftstoretest.EngineOptions(disk))
	if err != nil {
		return err
	}
	return errors.Join(raftstoretest.CheckDisk(e, ws...), ledger.Check(e), e.Close())
}

// boot starts a single store on each of the moments, and checks that it has every acknowledged write. Each store then
// continues with a history of its own.
func (r *recorder) boot(t *testing.T) {
	t.Helper()
	t.Logf("%d moments", len(r.taken()))
	ledger := &raftstoretest.Ledger{}
	for i, m := range some(r.taken()) {
		if err := checkDisk(m.disk, ledger, r.writer); err != nil {
			t.Fatalf("moment %d: %v", i, err)
		}
		ok := run(t, fmt.Sprintf("moment %d", i), func(t *testing.T) {
			c := raftstoretest.New(t, raftstoretest.Options{Stores: 1, Disks: []*engine.CrashableFS{m.disk}})
			n := c.Node(1)
			n.Store().Statuses(func(st *replica.Status) bool { n.Store().Campaign(st.Range); return true })
			for number := m.acked; number+r.writer.Keys > m.acked && number > 0; number-- {
				v, found := c.MustGet(r.writer.Key(number))
				if !found || binary.BigEndian.Uint64(v) < number {
					t.Fatalf("%d was acknowledged, its key holds %x", number, v)
				}
			}
			if err := n.CheckDisk(r.writer); err != nil {
				t.Fatal(err)
			}
		})
		if !ok {
			return
		}
	}
}

// Power fails at every operation on a file, while a range with one replica writes, truncates its log and splits.
func TestCrashAtEveryOperation(t *testing.T) {
	for _, story := range []struct {
		name    string
		workers int
		every   int
		run     func(*raftstoretest.Cluster, *raftstoretest.Writer) error
	}{
		{"write and truncate", 1, 2, func(c *raftstoretest.Cluster, w *raftstoretest.Writer) error {
			return writeSome(c, w, 40)
		}},
		{"split", 8, 1, func(c *raftstoretest.Cluster, w *raftstoretest.Writer) error {
			s, _ := c.WaitLeader(userRange)
			for _, at := range []uint64{4, 8, 12} {
				_, right, err := s.Split(context.Background(), userRange, w.Key(w.Keys-at))
				if err != nil {
					return err
				}
				c.WaitLeader(proto.RangeID(right.RangeId)) // the next split needs it
				if err := writeSome(c, w, 5); err != nil {
					return err
				}
			}
			return nil
		}},
	} {
		t.Run(story.name, func(t *testing.T) {
			w := &raftstoretest.Writer{Name: "w", Keys: 16, Size: 3000}
			r := &recorder{store: 1, writer: w, every: story.every}
			run(t, "story", func(t *testing.T) {
				c := raftstoretest.New(t, raftstoretest.Options{Stores: 1, WrapFS: r.wrap, Config: func(cfg *raftstore.Config) {
					shortLog(cfg)
					cfg.Workers = story.workers
				}})
				c.WaitLeader(userRange)
				if err := writeSome(c, w, 20); err != nil {
					t.Fatal(err)
				}
				r.turn(true)
				defer r.turn(false)
				if err := story.run(c, w); err != nil {
					t.Fatal(err)
				}
			})
			r.boot(t)
		})
	}
}

// shortLog sets limits at which the log is cut all the time.
func shortLog(cfg *raftstore.Config) {
	cfg.TickInterval = 5 * time.Millisecond
	cfg.Core.TruncateEntries = 4
	cfg.Core.LogEntriesMax = 16
	cfg.Core.CacheBytesMax = 1 << 10
}

func writeSome(c *raftstoretest.Cluster, w *raftstoretest.Writer, n int) error {
	for range n {
		if err := w.Write(context.Background(), c); err != nil {
			return err
		}
	}
	return nil
}

// Power fails at every operation on a file, while a store installs a range snapshot and later deletes the replica. The
// store boots from each of these disks, and each holds the state after a prefix of the log.
func TestCrashDuringSnapshotAndDestroy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &raftstoretest.Writer{Name: "w", Keys: 16, Size: 20_000}
		r := &recorder{store: 3, writer: w, every: 1}
		workers := changingWorkers()
		c := three(t, raftstoretest.Options{WrapFS: r.wrap, Config: func(cfg *raftstore.Config) {
			shortLog(cfg)
			workers(cfg)
			cfg.TickInterval = 20 * time.Millisecond
		}})
		stop := c.StartLoad(w)
		defer stop()
		waitWrites(c, 20, w)
		c.Net.SetIsolated(3, true)
		waitWrites(c, 60, w)
		behind, _ := c.Node(3).Store().Status(userRange)
		c.Wait("the log is cut", func() bool {
			_, st := c.Leader(func(st *replica.Status) bool { return st.Range == userRange })
			return st != nil && st.FirstIndex > behind.LastIndex+1
		})
		r.turn(true)
		c.Net.SetIsolated(3, false)
		c.Wait("store 3 has a range snapshot", func() bool {
			st, _ := c.Node(3).Store().Status(userRange)
			return st.Applied > behind.LastIndex+10
		})
		installed := len(r.taken())
		c.Place(userRange, 1, 2)
		c.Wait("the replica is gone", func() bool {
			_, there := c.Node(3).Store().Status(userRange)
			return !there
		})
		r.turn(false)
		stop()
		c.CheckAcked(w)
		c.CheckReplicas()
		moments := r.taken()
		t.Logf("%d moments, %d until the range snapshot was there", len(moments), installed)
		ledger := &raftstoretest.Ledger{}
		for i, m := range some(moments) {
			if err := checkDisk(m.disk, ledger, w); err != nil {
				t.Fatalf("moment %d: %v", i, err)
			}
			if err := bootsAndStops(m.disk); err != nil {
				t.Fatalf("moment %d: %v", i, err)
			}
		}
		for _, i := range []int{installed / 2, installed, len(moments) - 1} { // rejoin the cluster with this disk
			n := c.Node(3)
			_ = n.Stop() // its disk is replaced
			n.SetDisk(moments[i].disk)
			n.Start()
			c.Place(userRange, 1, 2, 3)
			c.CheckReplicas()
			if err := ledger.Check(n.Engine()); err != nil {
				t.Fatal(err)
			}
			c.Place(userRange, 1, 2)
		}
	})
}

// A store with a range that needs a newer release does not start. Its error does not call the disk corrupt.
func TestNewerRangeIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, raftstoretest.Options{Stores: 1})
		c.WaitLeader(userRange)
		if err := c.Node(1).Stop(); err != nil {
			t.Fatal(err)
		}
		disk := c.Node(1).Disk()
		e, err := engine.OpenPebble(raftstoretest.Dir, raftstoretest.EngineOptions(disk))
		if err != nil {
			t.Fatal(err)
		}
		state, err := replica.ReadState(e, userRange)
		if err != nil {
			t.Fatal(err)
		}
		state.ApplyVersion = replica.ApplyVersion + 1
		value, err := gproto.Marshal(state)
		if err != nil {
			t.Fatal(err)
		}
		var b storage.Batch
		b.Set(keys.Local(userRange, keys.KindApplied), value)
		if err := errors.Join(e.Commit(&b, true), e.Close()); err != nil {
			t.Fatal(err)
		}
		if err := bootsAndStops(disk); !errors.Is(err, engine.ErrNewerFormat) || errors.Is(err, engine.ErrCorrupt) {
			t.Fatalf("the store says %v", err)
		}
	})
}

type deaf struct{ raftstore.Transport }

func (deaf) Send(*internalpb.RaftMessage) {}

// bootsAndStops opens a store on a disk, runs it and stops it.
func bootsAndStops(disk *engine.CrashableFS) error {
	e, err := engine.OpenPebble(raftstoretest.Dir, raftstoretest.EngineOptions(disk))
	if err != nil {
		return err
	}
	cfg := raftstoretest.Config(3, e, disk)
	cfg.Transport = deaf{}
	cfg.AllocateRange = func(context.Context) (proto.RangeID, error) { return 0, errors.New("no") }
	s, err := raftstore.Open(cfg)
	if err == nil {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		err = s.Run(ctx)
	}
	return errors.Join(err, e.Close())
}
