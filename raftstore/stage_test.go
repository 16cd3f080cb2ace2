package raftstore_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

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

const tableValueBytes = 2 << 10

// tableCluster is a cluster whose user range holds only tenant 1, and is led by store 1.
type tableCluster struct{ *raftstoretest.Cluster }

func newTableCluster(t *testing.T, o raftstoretest.Options, stores ...proto.StoreID) tableCluster {
	o.Stores = max(o.Stores, len(stores))
	c := tableCluster{raftstoretest.New(t, o)}
	s, _ := c.WaitLeader(userRange)
	_, _, err := s.Split(t.Context(), userRange, keys.TenantPrefix(2))
	c.must(err)
	c.Place(userRange, stores...)
	time.Sleep(200 * time.Millisecond)
	return c
}

func (c tableCluster) must(err error) {
	if c.T.Helper(); err != nil {
		c.T.Fatal(err)
	}
}

// offer makes one attempt to write some keys as a table. Each counts as one byte of the range.
func (c tableCluster) offer(amend func(*internalpb.WriteCommand), names ...string) error {
	s, st := c.Leader(func(st *replica.Status) bool {
		return raftstoretest.Contains(st.Descriptor, raftstoretest.Key(names[0]))
	})
	if s == nil {
		return raftstoretest.ErrNoLeader
	}
	var b storage.Batch
	for _, name := range names {
		b.Set(keys.Data(raftstoretest.Key(name)), make([]byte, tableValueBytes))
	}
	w := &internalpb.WriteCommand{Tenant: 1, Batch: b.Bytes(), DeltaBytes: int64(len(names)), AsTable: true}
	if amend != nil {
		amend(w)
	}
	return s.Propose(c.T.Context(), st.Range, &internalpb.Command{
		EpochVersion: st.Descriptor.Epoch.Version, EvalTerm: st.Term, Kind: &internalpb.Command_Write{Write: w}})
}

func (c tableCluster) status() *replica.Status {
	s, _ := c.WaitLeader(userRange)
	st, _ := s.Status(userRange)
	return st
}

func (c tableCluster) expectLogged(want bool) {
	if c.T.Helper(); c.status().LogBytes > tableValueBytes != want {
		c.T.Fatalf("the log has %d bytes", c.status().LogBytes)
	}
}

// withholdEntries lets a store stage tables, but not apply them.
func (c tableCluster) withholdEntries(store uint64) {
	c.Net.Filter(func(m *internalpb.RaftMessage) bool { return m.ToStore != store || !m.HasEntries })
}

// check expects the keys, equal replicas, and in the end no staged table.
func (c tableCluster) check(names ...string) {
	c.T.Helper()
	for _, name := range names {
		if v, _ := c.MustGet(raftstoretest.Key(name)); len(v) != tableValueBytes {
			c.T.Fatalf("the key %s has %d bytes", name, len(v))
		}
	}
	for _, n := range c.Nodes() {
		c.Wait(fmt.Sprintf("store %d has no staged table", n.ID), func() bool {
			c.must(errors.Join(n.FatalErrors()...))
			files, _ := n.Disk().List(raftstoretest.StagedDir)
			return len(files) == 0
		})
	}
	c.CheckReplicas()
	for _, n := range c.Nodes() {
		c.must(n.CheckDisk())
	}
}

// onStore applies a rule to the disk of one store.
func onStore(store proto.StoreID, rule faultfs.FaultRule) func(proto.StoreID, *engine.CrashableFS) engine.FS {
	return func(id proto.StoreID, disk *engine.CrashableFS) engine.FS {
		if id == store {
			return faultfs.InjectFS(disk, rule)
		}
		return disk
	}
}

func TestTableSurvivesAPowerLossOfAll(t *testing.T) {
	engines(t, func(t *testing.T, o raftstoretest.Options) {
		c := newTableCluster(t, o, 1, 2, 3)
		c.withholdEntries(3)
		c.must(errors.Join(c.offer(nil, "b", "a"), c.offer(nil, "c")))
		c.expectLogged(false)
		c.Crash(1, 2, 3)
		for _, n := range c.Nodes() {
			n.Start()
		}
		time.Sleep(2 * time.Second) // store 3 sweeps
		c.Net.Filter(nil)
		c.check("a", "b", "c")
	})
}

// A table takes effect wholly and once, or not at all. A repeated ingest does not undo a later write.
func TestTableSurvivesAPowerLossAtEachSync(t *testing.T) {
	type image struct {
		disk  *engine.CrashableFS
		acked int64
	}
	var images []image
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var acked atomic.Int64
		var live atomic.Pointer[engine.CrashableFS]
		copyDisk := func() bool {
			mu.Lock()
			defer mu.Unlock()
			if disk, before := live.Load(), acked.Load(); disk != nil {
				images = append(images, image{disk.CrashClone(), before})
			}
			return false
		}
		c := newTableCluster(t, raftstoretest.Options{WrapFS: onStore(1, faultfs.FaultRule{Ops: faultfs.FaultSync, Active: copyDisk})}, 1)
		live.Store(c.Node(1).Disk())
		c.must(c.offer(nil, "a", "b"))
		acked.Add(1)
		c.must(c.offer(deleting("a"), "a"))
		acked.Add(1)
		c.must(c.offer(nil, "0", "c")) // its span overlaps the memtable
		acked.Add(1)
		c.check("b", "c")
		c.must(engine.SyncDir(live.Load(), raftstoretest.StagedDir)) // a disk may store a removal at any time
		copyDisk()
		live.Store(nil)
	})
	for i, image := range images {
		run(t, fmt.Sprint(i), func(t *testing.T) {
			c, found := tableCluster{raftstoretest.New(t, raftstoretest.Options{Stores: 1, Disks: []*engine.CrashableFS{image.disk}})}, ""
			c.check()
			for _, name := range []string{"0", "a", "b", "c"} {
				if _, ok := c.MustGet(raftstoretest.Key(name)); ok {
					found += name
				}
			}
			if after := []string{"", "ab", "b", "0bc", "0bc"}[image.acked:]; found != after[0] && found != after[1] || c.status().Bytes != uint64(len(found)) {
				t.Errorf("after %d writes, the range has %q and counts %d", image.acked, found, c.status().Bytes)
			}
		})
	}
}

func deleting(name string) func(*internalpb.WriteCommand) {
	var b storage.Batch
	b.Delete(keys.Data(raftstoretest.Key(name)))
	return func(w *internalpb.WriteCommand) { w.Batch, w.DeltaBytes = b.Bytes(), -1 }
}

func TestTableThatAStoreRefusesIsLogged(t *testing.T) {
	for name, o := range map[string]raftstoretest.Options{
		"failed write": {WrapFS: onStore(3, faultfs.FaultRule{Ops: faultfs.FaultWrite, Path: "/incoming/r", Err: syscall.ENOSPC})},
		"slow disk": {WrapFS: onStore(3, faultfs.FaultRule{Ops: faultfs.FaultRename, Path: "/incoming/r",
			Active: func() bool { time.Sleep(7 * time.Second); return false }})},
		"many files": {Config: func(cfg *raftstore.Config) { cfg.EngineTablesMax *= uint64(3 - cfg.Store) }},
		"own disk": {WrapFS: onStore(1, faultfs.FaultRule{Ops: faultfs.FaultRename, Path: "/incoming/r", Err: syscall.EIO,
			Active: func() bool { time.Sleep(time.Second); return true }})},
	} {
		run(t, name, func(t *testing.T) {
			c := newTableCluster(t, o, 1, 2, 3)
			c.must(c.offer(nil, "a"))
			c.expectLogged(true)
			time.Sleep(3 * time.Second)
			c.check("a")
		})
	}
}

func TestTableOfAPairedTenantOrASharedRangeIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		paired := newTableCluster(t, raftstoretest.Options{}, 1)
		paired.must(paired.offer(func(w *internalpb.WriteCommand) { w.JournalAt = 1 }, "a"))
		paired.expectLogged(true)
		shared := tableCluster{three(t, raftstoretest.Options{})}
		shared.must(shared.offer(nil, "a"))
		shared.expectLogged(true)
	})
}

func TestTableIsRejectedAfterAReplicaHasJoined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		joined, result := make(chan struct{}), make(chan error)
		c := newTableCluster(t, raftstoretest.Options{Stores: 4, WrapFS: onStore(2,
			faultfs.FaultRule{Ops: faultfs.FaultRename, Path: "/incoming/r", Active: func() bool { <-joined; return false }})}, 1, 2, 3)
		go func() { result <- c.offer(nil, "a") }()
		synctest.Wait()
		c.Place(userRange, 1, 2, 4)
		close(joined)
		if err := <-result; err == nil || !raftstoretest.HadNoEffect(err) {
			t.Errorf("a table that a replica lacks: %v", err)
		}
		c.must(c.offer(nil, "b"))
		c.check("b")
	})
}

// mergeRight merges the range on the right of the user range into it.
func (c tableCluster) mergeRight(right proto.RangeID) {
	c.WaitNil("merge", func() error {
		s, _ := c.WaitLeader(userRange)
		st, _ := s.Status(right)
		_, err := s.Merge(c.T.Context(), userRange, replica.Merge{Epoch: c.status().Descriptor.Epoch, Right: st.Descriptor})
		return err
	})
}

// Store 3 has the tables of both ranges, but ingests them only after the merge has begun.
func TestTablesSurviveAMergeOfTheirRanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTableCluster(t, raftstoretest.Options{WrapFS: onStore(3, faultfs.FaultRule{Ops: faultfs.FaultOpen,
			Path: raftstoretest.StagedDir, Active: func() bool { time.Sleep(100 * time.Millisecond); return false }})}, 1, 2, 3)
		right := splitAt(c.Cluster, userRange, "m")
		time.Sleep(5 * time.Second)
		c.withholdEntries(3)
		c.must(errors.Join(c.offer(nil, "a"), c.offer(nil, "x")))
		c.expectLogged(false)
		time.AfterFunc(100*time.Millisecond, func() { c.Net.Filter(nil) })
		c.mergeRight(right)
		c.Crash(1, 2, 3)
		for _, n := range c.Nodes() {
			n.Start()
		}
		c.check("a", "x")
	})
}

func TestTableIsRejectedAfterAMerge(t *testing.T) {
	for _, name := range []string{"left", "right"} {
		run(t, name, func(t *testing.T) {
			merged, result := make(chan struct{}), make(chan error)
			c := newTableCluster(t, raftstoretest.Options{WrapFS: onStore(2,
				faultfs.FaultRule{Ops: faultfs.FaultRename, Path: "/incoming/r", Active: func() bool { <-merged; return false }})}, 1, 2, 3)
			right := splitAt(c.Cluster, userRange, "m")
			time.Sleep(5 * time.Second)
			go func() { result <- c.offer(nil, name) }()
			synctest.Wait()
			c.mergeRight(right)
			close(merged)
			if err := <-result; err == nil || !raftstoretest.HadNoEffect(err) {
				t.Errorf("a table for a range that has changed: %v", err)
			}
			if _, found := c.MustGet(raftstoretest.Key(name)); found {
				t.Error("the rejected table has taken effect")
			}
			c.must(c.offer(nil, "a", "x"))
			c.check("a", "x")
		})
	}
}

func TestTableThatIsLostStopsTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTableCluster(t, raftstoretest.Options{}, 1, 2, 3)
		c.withholdEntries(3)
		c.must(errors.Join(c.offer(nil, "a"), c.Node(3).Disk().RemoveAll(raftstoretest.StagedDir)))
		c.Net.Filter(nil)
		c.Wait("store 3 reports damage", func() bool { return errors.Is(errors.Join(c.Node(3).FatalErrors()...), engine.ErrCorrupt) })
	})
}

// The steps are those of TestMissedSplitStopsNewRange.
func TestTableSparesYieldedKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTableCluster(t, raftstoretest.Options{Stores: 4}, 1, 2, 3)
		c.withholdEntries(3)
		c.must(errors.Join(c.offer(nil, "a", "x"), c.Node(3).Stop()))
		c.Net.Filter(nil)
		splitAt(c.Cluster, userRange, "m")
		c.Place(userRange, 2, 3, 4)
		c.must(errors.Join(c.Node(2).Stop(), c.Node(4).Stop()))
		c.Node(3).Start()
		c.MustPut(raftstoretest.Key("x"), []byte("after the split"))
		// Store 4 lacks the table's entry, and would send a range snapshot if it led. So store 2 starts first.
		c.Node(2).Start()
		c.MustPut(raftstoretest.Key("b"), nil)
		c.Node(4).Start()
		c.check("a")
	})
}

// The log is short, so replicas also skip tables by range snapshots.
func TestTablesUnderFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := func() bool { time.Sleep(rand.N(8 * time.Millisecond)); return false }
		c := newTableCluster(t, raftstoretest.Options{Stores: 4, Config: cutLog, WrapFS: func(_ proto.StoreID, disk *engine.CrashableFS) engine.FS {
			return faultfs.InjectFS(disk, faultfs.FaultRule{Ops: faultfs.FaultOpen, Path: raftstoretest.StagedDir, Active: slow})
		}}, 1, 2, 3)
		var acked []string
		var done atomic.Bool
		var loading sync.WaitGroup
		stop := func() { done.Store(true); loading.Wait() }
		defer stop()
		loading.Go(func() {
			for i := 0; !done.Load(); i++ {
				if name := fmt.Sprintf("k%05d", i); c.offer(nil, name) == nil {
					acked = append(acked, name)
				}
				time.Sleep(20 * time.Millisecond)
			}
		})
		for round := range rounds(15) {
			time.Sleep(rand.N(1500 * time.Millisecond))
			switch victim := 1 + rand.N[proto.StoreID](4); round % 5 {
			case 0:
				victim = c.LeaderStore(userRange)
				fallthrough
			case 1:
				c.Crash(victim)
				time.Sleep(rand.N(500 * time.Millisecond))
				c.Node(victim).Start()
			case 2:
				c.Place(userRange, victim, victim%4+1, (victim+1)%4+1)
			case 3:
				c.withholdEntries(uint64(victim))
				time.Sleep(2 * time.Second)
				c.Net.Filter(nil)
			case 4:
				splitAt(c.Cluster, userRange, fmt.Sprint("z", 99-round))
			}
		}
		stop()
		c.check(acked...)
		if state, err := replica.ReadState(c.Node(c.LeaderStore(userRange)).Engine(), userRange); state.GetTableIndex() == 0 || len(acked) == 0 {
			t.Errorf("%d writes, and no table: %v", len(acked), err)
		}
	})
}

// A power loss at any point of a merge keeps all rows.
func TestTablesAreMergedInACrowdedStore(t *testing.T) {
	var names []string
	var disks []*engine.CrashableFS
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var live atomic.Pointer[engine.CrashableFS]
		c := newTableCluster(t, raftstoretest.Options{Config: func(cfg *raftstore.Config) { cfg.EngineTablesMax = 50 },
			WrapFS: onStore(1, faultfs.FaultRule{Ops: faultfs.FaultSync, Active: func() bool {
				mu.Lock()
				defer mu.Unlock()
				if disk := live.Load(); disk != nil {
					disks = append(disks, disk.CrashClone())
				}
				return false
			}})}, 1)
		for i := range 18 {
			names = append(names, fmt.Sprint(10+i, "a"), fmt.Sprint(10+i, "b"))
			c.must(c.offer(nil, names[2*i:]...))
		}
		live.Store(c.Node(1).Disk())
		before := c.Node(1).Engine().Metrics().Tables
		time.Sleep(3 * time.Second)
		if after := c.Node(1).Engine().Metrics().Tables; before < 18 || after > before-15 {
			t.Errorf("%d tables have become %d", before, after)
		}
		c.check(names...)
	})
	for i := range disks {
		run(t, fmt.Sprint(i), func(t *testing.T) {
			tableCluster{raftstoretest.New(t, raftstoretest.Options{Stores: 1, Disks: disks[i : i+1]})}.check(names...)
		})
	}
}
