package raftstore_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/raftstoretest"
	"github.com/vipkv/vipkv/raftstore/replica"
)

func cutLog(cfg *raftstore.Config) {
	cfg.Core.TruncateEntries = 8
	cfg.Core.LogEntriesMax = 32
	cfg.Core.CacheBytesMax = 4 << 10
}

// fallBehind cuts a store off until the leader's log no longer holds the entries that it needs, and then heals the
// network.
func fallBehind(c *raftstoretest.Cluster, id proto.StoreID) (behind uint64) {
	c.T.Helper()
	c.Net.SetIsolated(id, true)
	before, _ := c.Node(id).Store().Status(userRange)
	c.Wait("the log is cut", func() bool {
		_, st := c.Leader(func(st *replica.Status) bool { return st.Range == userRange })
		last, _ := c.Node(id).Store().Status(userRange)
		return st != nil && !(st.Leads && st.Replica == before.Replica) && st.FirstIndex > last.LastIndex+1
	})
	last, _ := c.Node(id).Store().Status(userRange)
	c.Net.SetIsolated(id, false)
	return last.LastIndex
}

// A follower that is far behind installs a range snapshot, several times, while writes continue.
func TestFollowerFarBehind(t *testing.T) {
	engines(t, func(t *testing.T, o raftstoretest.Options) {
		o.Config = cutLog
		c := three(t, o)
		ws := writers(3, 3000)
		stop := c.StartLoad(ws...)
		defer stop()
		for range rounds(3) {
			waitWrites(c, 5, ws...)
			behind := fallBehind(c, 3)
			c.Wait("store 3 has caught up", func() bool {
				st, ok := c.Node(3).Store().Status(userRange)
				return ok && st.Applied > behind+20
			})
		}
		stop()
		c.CheckAcked(ws...)
		c.CheckReplicas()
		if err := c.Node(3).CheckDisk(ws...); err != nil {
			t.Fatal(err)
		}
	})
}

// Many ranges move to a store that accepts one range snapshot at a time. The refused ones are sent again.
func TestSnapshotSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, raftstoretest.Options{Stores: 2, Config: func(cfg *raftstore.Config) {
			cutLog(cfg)
			cfg.ReceiveSlots = 1
			cfg.SendSlots = 4
		}})
		ws := writers(2, 2000)
		ctx := context.Background()
		c.WaitLeader(userRange)
		for range 32 {
			for _, w := range ws {
				if err := w.Write(ctx, c); err != nil {
					t.Fatal(err)
				}
			}
		}
		var ids []proto.RangeID
		for i := range uint64(8) {
			s, d := c.WaitLeader(userRange)
			_, right, err := s.Split(ctx, userRange, ws[0].Key(15-i))
			if err != nil {
				t.Fatalf("split %v: %v", d, err)
			}
			ids = append(ids, proto.RangeID(right.RangeId))
			c.WaitLeader(ids[i]) // the next split needs it
		}
		move, cancel := context.WithTimeout(ctx, 25*time.Second)
		defer cancel()
		done := make(chan error, len(ids))
		for _, id := range ids {
			go func() { done <- c.TryPlace(move, id, 1, 2) }()
		}
		for range ids {
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}
		c.CheckAcked(ws...)
		c.CheckReplicas()
	})
}

// The receiver of a range snapshot is cut off or loses power half-way. It then receives another one.
func TestSnapshotIsInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, raftstoretest.Options{Stores: 2, Config: func(cfg *raftstore.Config) {
			cutLog(cfg)
			cfg.SnapshotBytesPerSecond = 1 << 20
			cfg.SnapshotTableBytes = 1 << 16
		}})
		c.WaitLeader(userRange)
		w := &raftstoretest.Writer{Name: "w", Keys: 64, Size: 16_000} // a second at this rate
		if err := writeSome(c, w, 64); err != nil {
			t.Fatal(err)
		}
		for _, harm := range []func(){
			func() { c.Net.SetIsolated(2, true); c.Net.SetIsolated(2, false) },
			func() { c.Net.SetIsolated(2, true); c.Crash(2); c.Node(2).Start() },
		} {
			ctx, cancel := context.WithTimeout(context.Background(), 25*time.Second)
			placed := make(chan error, 1)
			go func() { placed <- c.TryPlace(ctx, userRange, 1, 2) }()
			c.Wait("a table is coming", func() bool {
				names, err := c.Node(2).Disk().List("/incoming")
				return err == nil && len(names) > 1
			})
			harm()
			if err := <-placed; err != nil {
				t.Fatal(err)
			}
			cancel()
			c.CheckAcked(w)
			c.CheckReplicas()
			c.Place(userRange, 1)
			c.Wait("the replica is gone", func() bool {
				_, there := c.Node(2).Store().Status(userRange)
				return !there
			})
			if names, err := c.Node(2).Disk().List("/incoming"); err != nil || len(names) > 0 {
				t.Fatalf("left behind: %v, %v", names, err)
			}
		}
	})
}

// A dead store's replica is replaced. When the store comes back, the other replicas or the placement driver tell its
// replica that it was removed, and the store deletes the data.
func TestReplaceDeadStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := three(t, raftstoretest.Options{Stores: 4})
		ws := writers(2, 500)
		stop := c.StartLoad(ws...)
		defer stop()
		for _, told := range []bool{false, true} {
			waitWrites(c, 10, ws...)
			_, d := c.WaitLeader(userRange)
			dead := proto.StoreID(d.Replicas[0].StoreId)
			c.Crash(dead)
			var rest []proto.StoreID
			for _, n := range c.Nodes() {
				if n.ID != dead {
					rest = append(rest, n.ID)
				}
			}
			c.Place(userRange, rest...)
			waitWrites(c, 10, ws...)
			n := c.Node(dead)
			if told {
				c.Net.SetIsolated(dead, true)
			}
			n.Start()
			if told {
				c.Wait("the replica is an orphan", func() bool {
					report, err := n.Store().Report(context.Background(), 10, true)
					return err == nil && len(report.Orphans) > 0
				})
				n.Store().NotifyRemoved(userRange, proto.ReplicaID(d.Replicas[0].ReplicaId))
			}
			c.Wait("its data is gone", func() bool {
				_, there := n.Store().Status(userRange)
				return !there && n.CheckDisk() == nil
			})
			c.Net.SetIsolated(dead, false)
		}
		stop()
		c.CheckAcked(ws...)
		c.CheckReplicas()
	})
}

// A leader removes itself from the range.
func TestLeaderLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := three(t, raftstoretest.Options{Stores: 4})
		ws := writers(2, 100)
		stop := c.StartLoad(ws...)
		defer stop()
		stores := []proto.StoreID{1, 2, 3, 4}
		for range 3 {
			id := c.LeaderStore(userRange)
			var rest []proto.StoreID
			for _, s := range stores {
				if s != id {
					rest = append(rest, s)
				}
			}
			c.Place(userRange, rest...)
			waitWrites(c, 5, ws...)
		}
		stop()
		c.CheckAcked(ws...)
		c.CheckReplicas()
		for _, n := range c.Nodes() {
			c.WaitNil("data of removed replicas is gone", func() error { return raftstoretest.CheckDisk(n.Engine(), ws...) })
		}
	})
}

// A third of all messages is lost, but no acknowledged write.
func TestLossyNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := three(t, raftstoretest.Options{})
		rng := rand.New(rand.NewPCG(5, 6))
		c.Net.Filter(func(*internalpb.RaftMessage) bool { return rng.IntN(3) > 0 }) // under the network's lock
		ws := writers(3, 100)
		stop := c.StartLoad(ws...)
		defer stop()
		waitWrites(c, 20, ws...)
		c.Net.Filter(nil)
		waitWrites(c, 5, ws...)
		stop()
		c.CheckAcked(ws...)
		c.CheckReplicas()
	})
}

// While clients wrote much to a large range, the leader cut the entries that follow a range snapshot before that was
// installed. So a new replica got one range snapshot after the other.
func TestNewReplicaCatchesUpWithWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, raftstoretest.Options{Stores: 2, Config: func(cfg *raftstore.Config) {
			cfg.SnapshotBytesPerSecond, cfg.Core.LogBytesMax = 1<<20, 128<<10
		}})
		c.WaitLeader(userRange)
		const keys = 128                                                   // 2 MiB
		source, value := rand.NewChaCha8([32]byte{}), make([]byte, 16<<10) // does not compress
		put := func(i int) {
			_, _ = source.Read(value) // never fails
			c.MustPut(raftstoretest.Key(fmt.Sprint(i%keys)), value)
		}
		for i := range keys {
			put(i)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		placed := make(chan error, 1)
		go func() { placed <- c.TryPlace(ctx, userRange, 1, 2) }()
		for i := 0; len(placed) == 0; i++ {
			put(i)
			time.Sleep(30 * time.Millisecond) // half a MiB in a second
		}
		if err := <-placed; err != nil {
			t.Fatal(err)
		}
		c.CheckReplicas()
	})
}
