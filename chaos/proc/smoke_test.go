package proc_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/judge"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/chaos/workload/load"
)

// The operations that a run needs for a verdict.
const (
	smokeOps     = 300 // acknowledged
	smokeWrites  = 100
	smokeInFault = 10 // acknowledged while a minority is down
)

const (
	smokePace     = 100 * time.Millisecond // mean pause of each of about fifty clients
	smokePatience = 3 * time.Minute        // for steps that take seconds on an idle machine
)

// Under load, a leader is killed, a leader is paused, and all nodes are killed at once. Each time the cluster must
// recover by itself, and the clients' history must be linearizable and complete.
func TestSmoke(t *testing.T) {
	ctx := t.Context()
	c := newCluster(t, proc.Options{Set: []string{"split-bytes=65536"}})
	tenants := []string{"a", "b"}
	stores := map[string]workload.Store{}
	for _, name := range append(tenants, "smoke") {
		cl, err := c.Tenant(ctx, name)
		must(t, err)
		stores[name] = cl
	}
	stores[""] = stores["smoke"]
	_, err := c.SplitAndWait(ctx, "smoke", workload.Borders("smoke/")...)
	must(t, err)
	before, err := c.Ranges(ctx)
	must(t, err)
	works, err := workload.NewAll(nil, workload.Options{Prefix: "smoke/", Tenants: tenants})
	must(t, err)
	run, err := load.Start(ctx, load.Config{Stores: stores, Workloads: works, Pace: smokePace})
	must(t, err)
	defer run.Stop()
	time.Sleep(3 * time.Second)

	acked := func(what string, fault func()) {
		t.Helper()
		from := run.Now()
		fault()
		t.Logf("%s: %v", what, load.Count(run.Ops(), from, run.Now()))
	}
	// goOn lets a fault of a minority last for d, and longer on a slow machine: until the majority has taken writes.
	goOn := func(d time.Duration) {
		t.Helper()
		from := run.Now()
		time.Sleep(d)
		must(t, observe.WaitFor(ctx, smokePatience, "a majority runs and takes writes", func() (string, error) {
			if n := load.Count(run.Ops(), from, run.Now()); n.Acked < smokeInFault {
				return n.String(), nil
			}
			return "", nil
		}))
	}
	acked("leader killed for 5 s", func() {
		leader := leading(t, c)
		must(t, c.Kill(leader))
		goOn(5 * time.Second)
		must(t, c.Start(leader))
		must(t, c.WaitHealthy(ctx, 3))
	})
	acked("leader paused for 3 s", func() {
		leader := leading(t, c)
		must(t, c.Pause(leader))
		goOn(3 * time.Second)
		must(t, c.Resume(leader))
		time.Sleep(2 * time.Second)
		must(t, c.WaitHealthy(ctx, 3))
	})
	acked("all killed and started again", func() {
		must(t, c.KillAll())
		startAll(t, c)
		must(t, c.WaitHealthy(ctx, 3))
		time.Sleep(3 * time.Second)
	})

	must(t, observe.WaitFor(ctx, smokePatience, "enough happens for a verdict", func() (string, error) {
		if n := load.Count(run.Ops(), 0, 0); n.OK < smokeOps || n.Acked < smokeWrites {
			return n.String(), nil
		}
		return "", nil
	}))
	run.Stop()
	must(t, run.Final(within(t, smokePatience)))
	ops := run.Ops()
	after, err := c.Ranges(ctx)
	must(t, err)
	all, elections := load.Count(ops, 0, 0), after.Terms()-before.Terms()
	t.Logf("in all: %v; %d elections, %d ranges at the end", all, elections, len(after))
	if elections < 2 {
		t.Errorf("too little happened for a verdict: %v, %d elections", all, elections)
	}
	if all.Failed > all.OK/10 {
		t.Errorf("%d operations failed, %d succeeded", all.Failed, all.OK)
	}
	must(t, judge.Err(judge.All(ops, nil, judge.Options{})))
	// The final state of the cluster, all versions of all keys, also settles the unknown outcomes.
	dump, err := judge.ReadDump(within(t, smokePatience), stores, ops, "smoke/")
	must(t, err)
	t.Logf("the final state has %d keys and %d streams", len(dump.Keys), len(dump.Streams))
	must(t, judge.Err(judge.All(ops, nil, judge.Options{Dump: dump})))
}

// leading waits until a range has a leader, and returns the node that leads the most ranges.
func leading(t *testing.T, c *proc.Cluster) (n int) {
	t.Helper()
	must(t, observe.WaitFor(t.Context(), smokePatience, "a range has a leader", func() (string, error) {
		ranges, err := c.Ranges(t.Context())
		if n = ranges.MostLeaders(0); n == 0 {
			return "none has", err
		}
		return "", nil
	}))
	return n
}

func startAll(t *testing.T, c *proc.Cluster) {
	t.Helper()
	for n := 1; n <= c.Len(); n++ {
		if !c.Running(n) {
			must(t, c.Start(n))
		}
	}
}
