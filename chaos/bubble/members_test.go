package bubble_test

import (
	"crypto/rand"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// filler creates a tenant and returns a function that writes total bytes under keys with a prefix.
func (w *world) filler() func(prefix string, total int) {
	w.t.Helper()
	store, err := w.Tenant(w.t.Context(), "filler")
	must(w.t, err)
	return func(prefix string, total int) { w.fill(store, prefix, total) }
}

func (w *world) fill(store *client.Client, prefix string, total int) {
	w.t.Helper()
	value := make([]byte, 8<<10)
	_, _ = rand.Read(value) // never fails; random, because values are compressed before they are encrypted
	for i := range total / len(value) {
		_, err := store.Put(w.t.Context(), fmt.Appendf(nil, "%s/%06d", prefix, i), value, client.PutOptions{})
		must(w.t, err)
	}
}

// split splits the keys that the load has used into up to n ranges.
func (w *world) split(n int) {
	w.t.Helper()
	var used []string
	for _, o := range w.load.Ops() {
		used = append(used, o.Key)
	}
	slices.Sort(used)
	used = slices.Compact(used)
	for i := 1; i < n; i++ {
		key := used[i*len(used)/n]
		_, err := w.Split(w.t.Context(), "load", []byte(key))
		must(w.t, err)
	}
}

// mergeLast merges the last two ranges.
func (w *world) mergeLast() {
	w.t.Helper()
	ctx := w.t.Context()
	admin, ranges := sure(w.Admin(ctx))(w.t), sure(w.Ranges(ctx))(w.t)
	for deadline, right := time.Now().Add(time.Minute), uint64(0); ; w.sleep(50 * time.Millisecond) {
		progress := sure(admin.MergeRange(ctx, ranges[len(ranges)-2].Id, right))(w.t)
		if progress.Merged {
			return
		}
		if right = progress.RightRangeId; time.Now().After(deadline) {
			w.t.Fatalf("the ranges do not merge: %s", progress.Note)
		}
	}
}

// placed waits until every range has exactly one replica on each of the given stores.
func (w *world) placed(stores ...uint64) {
	w.t.Helper()
	for range 3000 {
		ranges, err := w.Ranges(w.t.Context())
		must(w.t, err)
		bad := slices.ContainsFunc(ranges, func(r *vipkvpb.RangeInfo) bool {
			var have []uint64
			for _, rep := range r.Replicas {
				have = append(have, rep.StoreId)
			}
			slices.Sort(have)
			return !slices.Equal(have, stores)
		})
		if !bad {
			return
		}
		w.sleep(100 * time.Millisecond)
	}
	w.t.Fatal("the ranges are not on the stores that are left")
}

// Ranges split while they take writes and while their leaders lose power.
func TestSplitUnderLoad(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		o := changingWorkers(t)
		o.Tune = func(n *node.Tunables) { n.SplitBytes = 64 << 10 }
		w := newWorld(t, 3, o)
		fill := w.filler()
		fill("a", 512<<10)
		w.sleep(time.Second)
		n := w.leader()
		w.PowerLoss(n) // while splits are in progress
		fill("b", 256<<10)
		w.mend()
		n = w.leader()
		fill("c", 128<<10)
		w.PowerLoss(n)
		w.sleep(time.Second)
		w.mend()
		w.during("splits go on", 100, func() { w.sleep(15 * time.Second) })
		ranges, err := w.Ranges(t.Context())
		must(t, err)
		t.Logf("%d ranges", len(ranges))
		if len(ranges) < 6 {
			t.Errorf("only %d ranges", len(ranges))
		}
		w.finish(200)
	})
}

// Two nodes join one that holds data, and receive all of it by range snapshots, while clients write.
func TestLateJoin(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		o := changingWorkers(t)
		o.Tune = func(n *node.Tunables) { n.SplitBytes = 256 << 10 }
		o.EndpointCount = 3
		w := &world{t: t, live: 3}
		var err error
		w.Cluster, err = bubble.New(t.Context(), 1, o)
		must(t, err)
		w.startLoad("load")
		w.filler()("a", 1<<20)
		w.during("two nodes join", 20, func() {
			for range 2 {
				_, err = w.Add()
				must(t, err)
			}
			must(t, w.WaitHealthy(t.Context(), 3))
		})
		w.placed(1, 2, 3)
		w.PowerLoss(1) // the only node that had all data from the start
		w.during("the first node is gone", 20, func() { w.sleep(8 * time.Second) })
		w.mend()
		w.sleep(3 * time.Second)
		w.finish(80)
	})
}

// A node is lost for good, and its replicas are rebuilt on another node without a command. When the lost node comes
// back with its old disk after all, it must give its replicas up.
func TestReplace(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		o := options(t)
		o.Tune = func(n *node.Tunables) { n.LostAfter = 30 * time.Second }
		w := newWorld(t, 3, o)
		w.filler()("a", 256<<10)
		w.sleep(2 * time.Second)
		w.PowerLoss(3)
		_, err := w.Add()
		must(t, err)
		w.during("a node is lost and replaced", 200, func() {
			w.sleep(30 * time.Second)
			w.placed(1, 2, 4)
		})
		w.PowerLoss(1) // now the data on the new node is needed for a quorum
		w.during("another one is away", 20, func() { w.sleep(8 * time.Second) })
		must(t, w.Start(1))
		must(t, w.Start(3))
		w.live = 4
		w.mend()
		w.sleep(20 * time.Second)
		w.finish(300)
	})
}
