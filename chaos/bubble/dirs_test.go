package bubble_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
)

// members lists the ids and peer addresses of a cluster's nodes.
func members(t *testing.T, c *bubble.Cluster) string {
	t.Helper()
	admin, err := c.Admin(t.Context())
	must(t, err)
	nodes, err := admin.ListNodes(t.Context())
	must(t, err)
	var out []string
	for _, n := range nodes {
		out = append(out, fmt.Sprintf("node %d at %s", n.Id, n.PeerAddress))
	}
	return strings.Join(out, ", ")
}

// waits checks why node n does not serve. An empty reason means that it must serve.
func (w *world) waits(n int, reason string) {
	w.t.Helper()
	got, err := w.NotReadyReason(w.t.Context(), n)
	must(w.t, err)
	if !strings.Contains(got, reason) || reason == "" && got != "" {
		w.t.Errorf("node %d waits because %q, not because %q", n, got, reason)
	}
}

// impostor runs node n on other directories for a while and then on its own again. Meanwhile the other nodes must go
// on, and afterwards the cluster must have the same members as before.
func (w *world) impostor(what string, n int, dirs bubble.Dirs, init bool, reason string) {
	w.t.Helper()
	before := members(w.t, w.Cluster)
	w.PowerLoss(n)
	own := w.ReplaceDirs(n, dirs)
	w.during(what, 40, func() {
		w.Launch(n, init)
		w.sleep(7 * time.Second)
		w.waits(n, reason)
	})
	must(w.t, w.Stop(n))
	w.ReplaceDirs(n, own)
	w.mend()
	if after := members(w.t, w.Cluster); after != before {
		w.t.Errorf("%s: the members were %s, now they are %s", what, before, after)
	}
}

// beside starts another cluster on the same network, with the same keyfile.
func (w *world) beside(nodes int) *bubble.Cluster {
	w.t.Helper()
	other, err := bubble.New(w.t.Context(), nodes, w.elsewhere())
	must(w.t, err)
	return other
}

// elsewhere returns the options of another cluster on the same network.
func (w *world) elsewhere() bubble.Options {
	o := options(w.t)
	o.Neighbor = w.Cluster
	return o
}

// A node comes back without its disk mounted, then with the data of another cluster, then as a node of another
// cluster.
func TestForeignDirectories(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, options(t))
		other := w.beside(2)
		must(t, other.Stop(2))
		w.sleep(2 * time.Second)
		n := w.leader()
		unmounted := w.EmptyDirs()
		unmounted.Identity = w.Dirs(n).Identity
		w.impostor("the disk is not mounted", n, unmounted, true, "not mounted")
		n = w.leader()
		mixed := other.Dirs(2)
		mixed.Identity = w.Dirs(n).Identity
		w.impostor("the data is another cluster's", n, mixed, true, "directory of the same node")
		// With this node the other cluster has a quorum, and from now on it expects its node at this address.
		w.impostor("a node of another cluster has the address", w.leader(), other.Dirs(2), false, "")
		w.during("the other cluster looks for its node", 40, func() { w.sleep(5 * time.Second) })
		w.finish(200)
		must(t, other.Close())
	})
}

// A node has lost both directories, is started with the option to create a cluster, and does so at its old address.
// It must not serve clients of the old cluster, even if they reach no other node.
func TestNewClusterAtAnOldAddress(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, options(t))
		w.sleep(2 * time.Second)
		w.impostor("a new cluster has the leader's address", w.leader(), w.EmptyDirs(), true, "")
		w.outage.from = w.load.Now()
		w.PowerLoss(1, 2, 3)
		own := w.ReplaceDirs(1, w.EmptyDirs())
		w.sleep(time.Millisecond) // clients take the answers that had arrived
		from := w.load.Now()
		w.Launch(1, true)
		w.sleep(3 * time.Second)
		w.waits(1, "")
		if c := w.count(from); c.OK > 0 {
			t.Errorf("the new cluster has served clients of the old one: %+v", c)
		}
		must(t, w.Start(2))
		must(t, w.Start(3))
		w.outage.to = w.load.Now()
		w.during("the others are back", 20, func() { w.sleep(5 * time.Second) })
		must(t, w.Stop(1))
		w.ReplaceDirs(1, own)
		w.mend()
		w.finish(100)
	})
}
