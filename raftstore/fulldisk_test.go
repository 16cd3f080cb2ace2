package raftstore_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
	"github.com/vipkv/vipkv/raftstore/raftstoretest"
)

// smallDisks returns a cluster with disks of 1000 MiB and a reserve of 100 MiB. It fills the disks of the given
// stores until they have no room for a range snapshot.
func smallDisks(t *testing.T, stores int, full ...proto.StoreID) *raftstoretest.Cluster {
	c, fill := fillableDisks(t, stores, func(*raftstore.Config) {})
	fill(60<<20, full...)
	tellLeader(c)
	return c
}

// fillableDisks is like smallDisks, but returns a function that fills the disks.
func fillableDisks(
	t *testing.T, stores int, change func(*raftstore.Config),
) (c *raftstoretest.Cluster, fill func(free uint64, stores ...proto.StoreID)) {
	disks := map[proto.StoreID]*faultfs.SmallFS{}
	c = three(t, raftstoretest.Options{Stores: stores,
		Config: func(cfg *raftstore.Config) { cfg.DiskReserveBytes = 100 << 20; change(cfg) },
		WrapFS: func(id proto.StoreID, d *engine.CrashableFS) engine.FS {
			disks[id] = faultfs.NewSmallFS(d, 1000<<20)
			return disks[id]
		}})
	c.MustPut(raftstoretest.Key("x"), []byte("1"))
	return c, func(free uint64, full ...proto.StoreID) {
		for _, id := range full {
			if err := disks[id].Fill(free); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
	}
}

// tellLeader lets the leader of the first keys learn of the low disks.
func tellLeader(c *raftstoretest.Cluster) {
	c.MustPut(raftstoretest.Key("a"), []byte("1"))
	time.Sleep(time.Second)
}

// splitAt splits a range, and returns the right-hand side.
func splitAt(c *raftstoretest.Cluster, id proto.RangeID, key string) (right proto.RangeID) {
	c.WaitNil("split", func() error {
		s, _ := c.WaitLeader(id)
		_, d, err := s.Split(context.Background(), id, raftstoretest.Key(key))
		right = proto.RangeID(d.GetRangeId())
		return err
	})
	return right
}

// The right-hand side of a split stopped when it needed a store from which the left-hand side withheld that split.
func TestFullDiskStopsMovedRightSide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := smallDisks(t, 4, 3)
		right := splitAt(c, userRange, "m")
		c.Place(right, 2, 3, 4)
		_ = c.Node(4).Stop()
		c.MustPut(raftstoretest.Key("x"), nil)
	})
}

// The right-hand side of a split never started if all disks were low, and the followers learned of the commit late.
func TestFullDisksStopLateSplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := smallDisks(t, 3, 1, 2, 3)
		s, _ := c.WaitLeader(userRange)
		st, _ := s.Status(userRange)
		c.Net.Filter(func(m *internalpb.RaftMessage) bool {
			rm := &raftpb.Message{}
			_ = gproto.Unmarshal(m.Message, rm)
			return m.RangeId != uint64(userRange) || rm.GetCommit() <= st.Applied
		})
		right := splitAt(c, userRange, "m")
		s.Campaign(right) // as if the leader's own replica were the campaigner
		time.Sleep(20 * time.Millisecond)
		c.Net.Filter(nil)
		c.MustPut(raftstoretest.Key("x"), nil)
	})
}

// A store with a low disk applied a split late. The right-hand side then offered it only range snapshots.
func TestFullDiskStopsRightSideAfterFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := smallDisks(t, 3, 3)
		right := splitAt(c, userRange, "m")
		c.MustPut(raftstoretest.Key("x"), []byte("2"))
		time.Sleep(time.Second)
		_ = c.Node(3 - c.LeaderStore(right)).Stop()
		c.MustPut(raftstoretest.Key("x"), nil)
	})
}

// A store with a low disk reported only once that it needed no range snapshot. A lost report stopped the range.
func TestFullDiskAndLostReportStopRightSide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := smallDisks(t, 3, 3)
		right := splitAt(c, userRange, "m")
		c.MustPut(raftstoretest.Key("x"), []byte("2"))
		time.Sleep(time.Second)
		var reports atomic.Int32
		c.Net.Filter(func(m *internalpb.RaftMessage) bool {
			rm := &raftpb.Message{}
			_ = gproto.Unmarshal(m.Message, rm)
			isReport := m.RangeId == uint64(right) && m.FromStore == 3 &&
				rm.GetType() == raftpb.MsgAppResp && !rm.GetReject()
			return !isReport || reports.Add(1) > 1
		})
		_ = c.Node(3 - c.LeaderStore(right)).Stop()
		c.MustPut(raftstoretest.Key("x"), nil)
	})
}

// A late rejection and a lost acknowledgement made the leader offer only range snapshots to a store with a low disk,
// although that store was one entry behind.
func TestFullDiskAndLostAckStopRightSide(t *testing.T) { synctest.Test(t, loseAck) }

func loseAck(t *testing.T) {
	c := smallDisks(t, 3, 1, 2, 3)
	var reject, ack atomic.Pointer[internalpb.RaftMessage]
	acked := make(chan struct{})
	c.Net.Filter(func(m *internalpb.RaftMessage) bool {
		rm := &raftpb.Message{}
		_ = gproto.Unmarshal(m.Message, rm)
		isAnswer := m.FromStore == 3 && rm.GetType() == raftpb.MsgAppResp
		switch {
		case m.RangeId == uint64(userRange) && m.ToStore == 3 && rm.GetType() == raftpb.MsgApp:
			return reject.Load() != nil // the split arrives after the first probe
		case m.RangeId <= uint64(userRange) || !isAnswer:
			return true
		case rm.GetReject():
			reject.CompareAndSwap(nil, gproto.CloneOf(m))
			return false
		case ack.CompareAndSwap(nil, gproto.CloneOf(m)):
			close(acked)
			return false
		}
		return true
	})
	right := splitAt(c, userRange, "m")
	select {
	case <-acked:
	case <-time.After(20 * time.Second):
		t.Fatal("store 3 has acknowledged nothing")
	}
	c.MustPut(raftstoretest.Key("x"), nil) // the leader is now ahead of store 3
	leader, _ := c.WaitLeader(right)
	leader.Step([]*internalpb.RaftMessage{reject.Load()})
	c.Net.Filter(nil)
	time.Sleep(time.Second)
	_ = c.Node(3 - c.LeaderStore(right)).Stop()
	c.MustPut(raftstoretest.Key("x"), nil)
}

// A new range needed a store with a full disk. Each of its offers waited until the sender had paused after the refused
// range snapshots of all other ranges, which took minutes with a thousand ranges.
func TestRefusedSnapshotsDelayNewRange(t *testing.T) { synctest.Test(t, delayNewRange) }

func delayNewRange(t *testing.T) {
	const behind, logEntries = 60, 4
	c, fill := fillableDisks(t, 3, func(cfg *raftstore.Config) {
		cfg.Core.LogEntriesMax, cfg.SendSlots = logEntries, 1
	})
	last := proto.RangeID(userRange)
	for i := range behind + 1 {
		last = splitAt(c, last, fmt.Sprintf("b%03d", i))
	}
	fill(60<<20, 3)
	tellLeader(c)
	for i := range behind * 2 * logEntries {
		c.MustPut(raftstoretest.Key(fmt.Sprintf("b%03d", i%behind)), nil)
	}
	time.Sleep(time.Second)
	last = splitAt(c, last, "m")
	c.MustPut(raftstoretest.Key("x"), nil)
	_ = c.Node(3 - c.LeaderStore(last)).Stop()
	stopped := time.Now()
	c.MustPut(raftstoretest.Key("x"), nil)
	if waited := time.Since(stopped); waited > 3*time.Second {
		t.Errorf("the new range has waited for %v", waited)
	}
}

// A small range with a large journal waits until the receiver has room for both.
func TestJournalInSnapshotSparesTheReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, fill := fillableDisks(t, 3, func(cfg *raftstore.Config) { cutLog(cfg); cfg.DiskReserveBytes = 4 << 20 })
		fill(5<<20, 3)
		c.Net.SetIsolated(3, true)
		time.Sleep(10 * time.Second)
		const writes = 64
		value := make([]byte, 64<<10)
		s, d := c.WaitLeader(userRange)
		for i := range uint64(writes) {
			_, _ = rand.Read(value)
			st, _ := s.Status(userRange)
			cmd := raftstoretest.WriteCommand(d, st.Term, raftstoretest.Key("x"), value)
			cmd.GetWrite().JournalAt, cmd.GetWrite().DeltaBytes = i+1, 0
			if err := s.Propose(t.Context(), userRange, cmd); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(5 * time.Second)
		c.Net.SetIsolated(3, false)
		c.MustPut(raftstoretest.Key("a"), nil)
		time.Sleep(5 * time.Second)
		caughtUp := func() bool { st, _ := c.Node(3).Store().Status(userRange); return st.Applied > writes }
		if caughtUp() {
			t.Fatal("the snapshot has taken the reserve")
		}
		fill(100<<20, 3)
		c.Wait("store 3 has caught up", caughtUp)
	})
}
