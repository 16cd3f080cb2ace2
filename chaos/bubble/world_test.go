package bubble_test

import (
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/live"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/chaos/workload/load"
	"github.com/vipkv/vipkv/kv/node"
)

// world is a cluster under load.
type world struct {
	*bubble.Cluster
	t    *testing.T
	load *live.Session
	live int // how many nodes must be live at the end
	// outage is a time without a quorum. Operations that overlap it may fail.
	outage struct{ from, to int64 }
}

// changingWorkers returns options with which node 1 starts with eight workers, node 2 with one, and so on. Each node
// changes to the other number whenever it starts again.
func changingWorkers(t *testing.T) bubble.Options {
	t.Helper()
	o, starts := options(t), map[int]int{}
	o.Amend = func(n int, cfg *node.Config) {
		cfg.Workers = []int{1, 8}[(n+starts[n])%2]
		starts[n]++
	}
	return o
}

// newWorld starts a cluster and the load on it.
func newWorld(t *testing.T, nodes int, o bubble.Options) *world {
	t.Helper()
	w := &world{t: t, live: nodes}
	var err error
	w.Cluster, err = bubble.New(t.Context(), nodes, o)
	must(t, err)
	w.startLoad("load")
	return w
}

// startLoad starts workloads in a new tenant.
func (w *world) startLoad(tenant string) {
	w.t.Helper()
	var err error
	w.load, err = live.StartSession(w.t.Context(), live.SessionConfig{
		Name: tenant, Tenant: w.Tenant, Timeout: time.Minute, Load: load.Config{Pace: 300 * time.Millisecond},
		Workloads: []string{"register", "streams", "set", "counter"}, Options: workload.Options{Clients: 3},
	})
	must(w.t, err)
}

// refused reports whether a conditional write failed because another client had changed the key.
func refused(o *history.Op) bool { return strings.Contains(o.Err, "condition 0 failed") }

// count counts the operations that returned after from, without the refused ones.
func (w *world) count(from int64) history.Counts {
	ops := slices.DeleteFunc(w.load.Ops(), func(o history.Op) bool { return refused(&o) || o.Return < from })
	return history.CountAll(ops)
}

// during runs fault and requires at least the given number of acknowledged writes meanwhile. It returns the
// longest time without one.
func (w *world) during(what string, writes int, fault func()) time.Duration {
	w.t.Helper()
	from := w.load.Now()
	fault()
	to := w.load.Now()
	c := w.count(from)
	gap := check.LongestGap(check.Gaps(w.load.Ops(), func(o *history.Op) string {
		if o.Writes() {
			return "writes"
		}
		return ""
	}), from, to)
	w.t.Logf("%s, %v: %v, longest gap %v", what, time.Duration(to-from).Round(time.Millisecond), c,
		gap.Round(time.Millisecond))
	if c.Writes < writes {
		w.t.Errorf("%s: %d writes were acknowledged, at least %d are owed", what, c.Writes, writes)
	}
	return gap
}

// leader returns the leader of the tenant's range.
func (w *world) leader() int {
	w.t.Helper()
	n, err := w.LastRangeLeader(w.t.Context())
	must(w.t, err)
	return n
}

// sleep lets virtual time pass.
func (w *world) sleep(d time.Duration) { time.Sleep(d) }

// rightClocks corrects the clocks of all nodes.
func (w *world) rightClocks() {
	for n := 1; n <= w.Len(); n++ {
		w.SetClock(n, 0)
	}
}

// mend ends all faults and waits until the cluster is healthy.
func (w *world) mend() {
	w.t.Helper()
	w.Net.HealAll()
	w.rightClocks()
	for n := 1; n <= w.Len(); n++ {
		if !w.Running(n) {
			must(w.t, w.Start(n))
		}
	}
	must(w.t, w.WaitHealthy(w.t.Context(), w.live))
}

// finish stops the load when it has enough acknowledged writes, reads everything back, checks the history, and closes
// the cluster.
func (w *world) finish(writes int) {
	w.t.Helper()
	w.load.Report.AddProblem(w.load.Await(w.t.Context(), 0, 0, writes))
	if err := w.load.Finish(w.t.Context()).Err(); err != nil {
		w.t.Error(err)
	}
	c := w.count(0)
	w.t.Logf("in all: %v; %d goroutines", c, runtime.NumGoroutine())
	for _, o := range w.load.Ops() {
		if o.Type == history.Info || o.Type == history.Fail && !refused(&o) {
			w.t.Logf("client %d at %v: %s of %s: %s: %s", o.Client, time.Duration(o.Invoke), o.Kind, o.Key,
				o.Type, o.Err)
			if o.Type == history.Fail && o.Return >= w.outage.from && o.Invoke < w.outage.to {
				c.Failed--
			}
		}
	}
	if c.Failed > c.OK/10 {
		w.t.Errorf("%d operations failed, %d succeeded", c.Failed, c.OK)
	}
	must(w.t, w.Close())
}
