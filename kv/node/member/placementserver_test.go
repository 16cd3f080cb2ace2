package member

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/placement"
	"github.com/vipkv/vipkv/placement/tso"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/raftstoretest"
	"github.com/vipkv/vipkv/raftstore/replica"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// runMember runs a Member on store 1 until the test ends. Its placement driver does not start, because it has no
// records.
func runMember(t *testing.T, c *raftstoretest.Cluster) *Member {
	t.Helper()
	began := time.Now()
	m, err := Open(Config{
		Engine: c.Node(1).Engine(), Address: "node1", FillRandom: fillRandom,
		NowMs:       func() int64 { return time.Now().UnixMilli() },
		MonotonicMs: func() int64 { return time.Since(began).Milliseconds() },
		SealerFor: func(context.Context, proto.TenantID) (mvcc.Sealer, error) {
			return nullSealer{}, nil
		},
		Oracle: tso.DefaultConfig(), Placement: placement.DefaultConfig(),
		HeartbeatInterval: 500 * time.Millisecond, OrphanTicks: 100, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	self := &internalpb.NodeInfo{NodeId: 1, PeerAddress: "node1"}
	if err := m.Assemble(c.Node(1).Store().Calls, StoreInfo{Identity: engine.Identity{StoreID: 1, NodeID: 1},
		BootCount: 1}, self); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var loops sync.WaitGroup
	t.Cleanup(func() {
		cancel()
		loops.Wait()
	})
	for _, loop := range m.Loops() {
		loops.Go(func() { _ = loop(ctx) })
	}
	return m
}

// While the placement driver could not load its records, each attempt also stopped the oracle, and no write got a
// timestamp.
func TestOracleServesWhileTheDriverCannotStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, raftstoretest.Options{Stores: 1, Mem: true}) // has no records of the driver
		c.WaitLeader(proto.SystemRange)
		m := runMember(t, c)
		c.Wait("the oracle serves", func() bool { _, ok := m.Oracle().Serving(); return ok })
		for until := time.Now().Add(3 * activationRetry); time.Now().Before(until); {
			if _, err := m.server.Timestamps(t.Context(), &internalpb.TimestampsRequest{Count: 1}); err != nil {
				t.Fatal(err)
			}
			<-time.After(10 * time.Millisecond)
		}
		if _, ok := m.Driver().Active(); ok {
			t.Fatal("the driver is active without its records: the test proves nothing")
		}
	})
}

// A store whose disk is slow gives away all ranges at once, not only those with overdue entries. Otherwise the system
// range may stay, and all writes wait for timestamps.
func TestSlowDiskLosesAllRanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, raftstoretest.Options{Stores: 3, Mem: true})
		ranges := []proto.RangeID{proto.SystemRange, proto.FirstUserRange}
		for _, id := range ranges {
			c.Place(id, 1, 2, 3)
		}
		store := c.Node(1).Store()
		for _, id := range ranges {
			if c.LeaderStore(id) != 1 {
				t.Fatalf("store 1 does not lead range %d: the test proves nothing", id)
			}
		}
		runMember(t, c)
		dispatch(store.Calls, &replica.Effects{SlowDisk: true})
		for _, id := range ranges {
			c.Wait("another store leads the range", func() bool {
				st, ok := store.Status(id)
				return ok && !st.Leads && st.Leader != 0
			})
		}
	})
}
