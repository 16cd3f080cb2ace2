package raftstore_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/raftstoretest"
	"github.com/vipkv/vipkv/raftstore/replica"
)

const userRange = proto.FirstUserRange

// three returns a cluster that has its user range on stores 1, 2 and 3.
func three(t testing.TB, o raftstoretest.Options) *raftstoretest.Cluster {
	t.Helper()
	if o.Stores == 0 {
		o.Stores = 3
	}
	c := raftstoretest.New(t, o)
	c.WaitLeader(proto.SystemRange)
	c.Place(userRange, 1, 2, 3)
	return c
}

func writers(n int, size int) (ws []*raftstoretest.Writer) {
	for i := range n {
		ws = append(ws, &raftstoretest.Writer{Name: fmt.Sprintf("w%d", i), Keys: 16, Size: size})
	}
	return ws
}

// waitWrites waits until every writer has n more acknowledged writes.
func waitWrites(c *raftstoretest.Cluster, n uint64, ws ...*raftstoretest.Writer) {
	c.T.Helper()
	for _, w := range ws {
		goal := w.Acked() + n
		c.Wait(fmt.Sprintf("writer %s is at %d", w.Name, goal), func() bool { return w.Acked() >= goal })
	}
}

// engines runs f with each kind of engine.
func engines(t *testing.T, f func(*testing.T, raftstoretest.Options)) {
	run(t, "pebble", func(t *testing.T) { f(t, raftstoretest.Options{}) })
	run(t, "memory", func(t *testing.T) { f(t, raftstoretest.Options{Mem: true}) })
}

// changingWorkers returns a value for Options.Config with which store 1 starts with eight workers, store 2 with one, and
// so on. Each store changes to the other number whenever it starts again.
func changingWorkers() func(*raftstore.Config) {
	starts := map[proto.StoreID]int{}
	return func(cfg *raftstore.Config) {
		cfg.Workers = []int{1, 8}[(int(cfg.Store)+starts[cfg.Store])%2]
		starts[cfg.Store]++
	}
}

// rounds returns how often a test repeats its fault: n times, or a third of that with -short, which is for the race
// detector.
func rounds(n int) int {
	if testing.Short() {
		return n / 3
	}
	return n
}

// run runs a subtest in virtual time, so that no timeout depends on the machine's speed.
func run(t *testing.T, name string, f func(*testing.T)) bool {
	t.Helper()
	return t.Run(name, func(t *testing.T) { synctest.Test(t, f) })
}

// Writes to a range on three stores can be read back, and all three replicas are equal.
func TestWriteAndRead(t *testing.T) {
	engines(t, func(t *testing.T, o raftstoretest.Options) {
		c := three(t, o)
		for i := range 50 {
			c.MustPut(raftstoretest.Key(fmt.Sprint(i)), fmt.Appendf(nil, "value %d", i))
		}
		for i := range 50 {
			if v, found := c.MustGet(raftstoretest.Key(fmt.Sprint(i))); !found || string(v) != fmt.Sprintf("value %d", i) {
				t.Fatalf("key %d: %q, %v", i, v, found)
			}
		}
		if _, found := c.MustGet(raftstoretest.Key("absent")); found {
			t.Fatal("a key that was never written is there")
		}
		c.CheckReplicas()
	})
}

// The leader's store stops. Another store leads, no acknowledged write is lost, and the stopped store catches up later.
func TestLeaderStops(t *testing.T) {
	engines(t, func(t *testing.T, o raftstoretest.Options) {
		c := three(t, o)
		ws := writers(3, 64)
		stop := c.StartLoad(ws...)
		defer stop()
		for range rounds(3) {
			waitWrites(c, 20, ws...)
			n := c.Node(c.LeaderStore(userRange))
			if err := n.Stop(); err != nil {
				t.Fatalf("run: %v", err)
			}
			waitWrites(c, 20, ws...)
			n.Start()
		}
		stop()
		c.CheckAcked(ws...)
		c.CheckReplicas()
	})
}

// A leader that is cut off serves no read and acknowledges no write.
func TestLeaderIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := three(t, raftstoretest.Options{})
		key := raftstoretest.Key("k")
		c.MustPut(key, []byte("old"))
		id := c.LeaderStore(userRange)
		old := c.Node(id).Store()
		led, err := old.Begin(userRange)
		if err != nil {
			t.Fatal(err)
		}
		c.Net.SetIsolated(id, true)
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		write := make(chan error, 1)
		go func() { write <- raftstoretest.Put(ctx, old, userRange, key, []byte("lost")) }()
		if err := old.Confirm(ctx, userRange, led.Term); err == nil {
			t.Fatal("a leader without a quorum confirmed a read")
		} else if ctx.Err() != nil {
			t.Fatalf("a leader without a quorum never answered: %v", err)
		}
		if err := <-write; err == nil {
			t.Fatal("a leader without a quorum acknowledged a write")
		}
		c.MustPut(key, []byte("new"))
		c.Net.SetIsolated(id, false)
		if v, _ := c.MustGet(key); string(v) != "new" {
			t.Fatalf("read %q", v)
		}
		c.CheckReplicas()
	})
}

// Leadership moves from store to store on request, under load.
func TestLeadershipTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := three(t, raftstoretest.Options{})
		ws := writers(2, 64)
		stop := c.StartLoad(ws...)
		defer stop()
		for i := range 6 {
			s, d := c.WaitLeader(userRange)
			to := d.Replicas[i%3]
			if err := s.TransferLeader(context.Background(), userRange, proto.ReplicaID(to.ReplicaId)); err != nil {
				t.Fatalf("transfer %d: %v", i, err)
			}
			c.Wait("the range is led elsewhere", func() bool { return c.LeaderStore(userRange) == proto.StoreID(to.StoreId) })
			waitWrites(c, 5, ws...)
		}
		stop()
		c.CheckAcked(ws...)
		c.CheckReplicas()
	})
}

// A store hands over all its ranges under load. It reports that it kept none, and leads no range until it is asked to.
func TestHandOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := three(t, raftstoretest.Options{})
		ws := writers(2, 64)
		stop := c.StartLoad(ws...)
		defer stop()
		for range 6 {
			s, _ := c.WaitLeader(userRange)
			if kept := s.HandOver(t.Context()); kept != 0 {
				t.Fatalf("it kept %d ranges", kept)
			}
			s.Statuses(func(st *replica.Status) bool {
				if st.Leads && replica.Voters(st.Descriptor) > 1 {
					t.Errorf("it leads range %d", st.Range)
				}
				return true
			})
			waitWrites(c, 5, ws...)
		}
		stop()
		c.CheckAcked(ws...)
		c.CheckReplicas()
	})
}

// Stores that stop under load leave no goroutine behind, or the bubble would fail, and answer all pending calls.
func TestStopLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := three(t, raftstoretest.Options{Config: cutLog})
		ws := writers(4, 1500)
		stop := c.StartLoad(ws...)
		waitWrites(c, 10, ws...)
		fallBehind(c, 3)
		for _, n := range c.Nodes() {
			s := n.Store()
			if err := n.Stop(); err != nil {
				t.Fatalf("store %d: %v", n.ID, err)
			}
			ctx := context.Background()
			if err := s.Confirm(ctx, userRange, 1); err == nil {
				t.Fatal("a store that has stopped confirmed a read")
			}
			if err := raftstoretest.Put(ctx, s, userRange, raftstoretest.Key("k"), nil); err == nil {
				t.Fatal("a store that has stopped acknowledged a write")
			}
		}
		stop()
	})
}
