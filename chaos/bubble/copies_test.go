package bubble_test

import (
	"errors"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
)

// copyOf copies the directories of a node.
func (w *world) copyOf(n int) bubble.Dirs {
	w.t.Helper()
	d, err := w.Copy(n)
	must(w.t, err)
	return d
}

// twin runs a second node on a copy of another node's directories, at an address of its own.
func (w *world) twin(d bubble.Dirs) *bubble.Cluster {
	w.t.Helper()
	c, err := bubble.NewEmpty(w.elsewhere())
	must(w.t, err)
	c.Launch(c.AddStopped(d), false)
	return c
}

// An old copy of a node's directories is started beside the node, and then at the node's address.
func TestOldCopyOfANode(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, options(t))
		w.sleep(2 * time.Second)
		n := w.leader()
		old := w.copyOf(n)
		w.sleep(13 * time.Second) // the generation is raised every 10 s
		var twin *bubble.Cluster
		w.during("an old copy runs beside the node", 40, func() {
			twin = w.twin(old)
			w.sleep(5 * time.Second)
		})
		reason, err := twin.NotReadyReason(t.Context(), 1)
		if must(t, err); reason == "" {
			t.Error("the old copy serves")
		}
		t.Logf("the twin waits: %s", reason)
		w.PowerLoss(n)
		w.during("the node is gone, the old copy is not", 40, func() { w.sleep(8 * time.Second) })
		must(t, twin.Close())
		w.mend()
		w.impostor("an old copy has the node's address", n, old, false, "is an old copy")

		// If only the data is old, the generation in the identity directory gives it away.
		must(t, w.Stop(n))
		own := w.Dirs(n)
		w.ReplaceDirs(n, bubble.Dirs{Disk: old.Disk, Identity: own.Identity})
		if err := w.Start(n); !errors.Is(err, node.ErrOldCopy) {
			t.Errorf("an old copy of the data ends with %v", err)
		}
		w.ReplaceDirs(n, own)
		w.mend()
		w.finish(300)
	})
}

// The leader's machine is cut off, and the node moves with its disk to another machine. Then the old machine comes
// back.
func TestNodeMovesAndTheOldOneComesBack(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, options(t))
		w.sleep(2 * time.Second)
		n := w.leader()
		var moved *bubble.Cluster
		w.during("the node moves", 50, func() {
			w.Isolate(n, false)
			w.sleep(5 * time.Second)
			moved = w.twin(w.copyOf(n))
			w.sleep(5 * time.Second)
		})
		reason, err := moved.NotReadyReason(t.Context(), 1)
		if must(t, err); reason != "" {
			t.Errorf("the node that moved does not serve: %s", reason)
		}
		w.Net.HealAll()
		w.during("the old machine is back", 50, func() { w.sleep(5 * time.Second) })
		moved.PowerLoss(1)
		w.during("the node that moved is away", 20, func() {
			w.sleep(22 * time.Second) // the old node may not become newer by itself
		})
		if reason, err := w.NotReadyReason(t.Context(), n); err != nil || reason == "" {
			t.Errorf("the old machine's node is let in when the one that moved is away: %q, %v", reason, err)
		}
		must(t, moved.Start(1))
		w.sleep(2 * time.Second)
		w.PowerLoss(w.others(n)[0])
		w.during("the node that moved is needed", 20, func() { w.sleep(6 * time.Second) })
		// The node moves back, with all its data.
		must(t, moved.Stop(1))
		w.PowerLoss(n)
		w.ReplaceDirs(n, moved.Dirs(1))
		w.mend()
		must(t, moved.Close())
		w.finish(200)
	})
}

// An old copy of a node's directories is refused at every start, not only at the first.
func TestOldCopyIsStartedAgainAndAgain(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, options(t))
		w.sleep(time.Second)
		n := w.leader()
		old := w.copyOf(n)
		w.sleep(13 * time.Second)
		w.PowerLoss(n)
		own := w.ReplaceDirs(n, old)
		for range 6 {
			w.Launch(n, false)
			w.sleep(time.Second)
			w.waits(n, "is an old copy")
			must(t, w.Stop(n))
		}
		w.ReplaceDirs(n, own)
		w.mend()
		w.finish(200)
	})
}

// Copies of all nodes, taken at one moment, are restored as a new cluster while the original runs. Both clusters take
// writes, and both lose nodes.
func TestRestoredCopyUnderLoad(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		w := newWorld(t, 3, options(t))
		admin, err := w.Admin(ctx)
		must(t, err)
		_, credential, err := admin.CreateTenant(ctx, "acme")
		must(t, err)
		key := []byte("k")
		put := func(c *bubble.Cluster, value string) {
			cl, err := c.Open(credential)
			must(t, err)
			_, err = cl.Put(ctx, key, []byte(value), client.PutOptions{})
			must(t, err)
		}
		put(w.Cluster, "before")
		w.sleep(2 * time.Second)
		var copies []bubble.Dirs
		w.PowerLoss(1, 2, 3)
		for n := 1; n <= 3; n++ {
			copies = append(copies, w.copyOf(n))
		}
		w.mend()
		put(w.Cluster, "after")
		before := members(t, w.Cluster)
		r := &world{t: t, live: 3}
		r.Cluster, err = w.Restore(copies)
		must(t, err)
		must(t, r.WaitHealthy(ctx, 3))
		r.startLoad("copy")
		w.during("a restored copy runs", 40, func() { w.sleep(4 * time.Second) })
		w.PowerLoss(w.leader())
		r.PowerLoss(r.leader())
		w.during("both clusters lose a node", 20, func() { w.sleep(6 * time.Second) })
		w.mend()
		r.mend()
		for cluster, want := range map[*bubble.Cluster]string{w.Cluster: "after", r.Cluster: "before"} {
			cl, err := cluster.Open(credential)
			must(t, err)
			if got, err := cl.Get(ctx, key); err != nil || string(got.Value) != want {
				t.Errorf("got %q, %v, want %q", got.Value, err, want)
			}
		}
		if after := members(t, w.Cluster); after != before {
			t.Errorf("the members were %s, now they are %s", before, after)
		}
		r.finish(100)
		w.finish(150)
	})
}
