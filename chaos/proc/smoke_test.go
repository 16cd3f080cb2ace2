package proc_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/judge"
	"github.com/vipkv/vipkv/chaos/live"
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
	_, err := c.Tenant(ctx, "smoke")
	must(t, err)
	_, err = c.SplitAndWait(ctx, "smoke", workload.SplitKeys("smoke/")...)
	must(t, err)
	before, err := c.Ranges(ctx)
	must(t, err)
	run, err := live.StartSession(ctx, live.SessionConfig{
		Name: "smoke", Tenant: c.Tenant, Timeout: smokePatience, Audit: true, Load: load.Config{Pace: smokePace},
		Options: workload.Options{Prefix: "smoke/", Tenants: []string{"a", "b"}},
	})
	must(t, err)
	defer run.Stop()
	time.Sleep(3 * time.Second)

	during := func(what string, fault func()) {
		t.Helper()
		from := run.Now()
		fault()
		t.Logf("%s: %v", what, run.Since(from))
	}
	// goOn lets a fault of a minority last for d, and longer on a slow machine: until the majority has taken writes.
	goOn := func(d time.Duration) {
		t.Helper()
		from := run.Now()
		time.Sleep(d)
		must(t, run.Await(ctx, from, 0, smokeInFault))
	}
	during("leader killed for 5 s", func() {
		leader := leading(t, c)
		must(t, c.Kill(leader))
		goOn(5 * time.Second)
		must(t, c.Start(leader))
		must(t, c.WaitHealthy(ctx, 3))
	})
	during("leader paused for 3 s", func() {
		leader := leading(t, c)
		must(t, c.Pause(leader))
		goOn(3 * time.Second)
		must(t, c.Resume(leader))
		time.Sleep(2 * time.Second)
		must(t, c.WaitHealthy(ctx, 3))
	})
	during("all killed and started again", func() {
		must(t, c.KillAll())
		startAll(t, c)
		must(t, c.WaitHealthy(ctx, 3))
		time.Sleep(3 * time.Second)
	})

	must(t, run.Await(ctx, 0, smokeOps, smokeWrites))
	must(t, run.Finish(ctx).Err())
	ops := run.Ops()
	after, err := c.Ranges(ctx)
	must(t, err)
	all, elections := history.CountAll(ops), after.TermSum()-before.TermSum()
	t.Logf("in all: %v; %d elections, %d ranges at the end", all, elections, len(after))
	if elections < 2 {
		t.Errorf("too little happened for a verdict: %v, %d elections", all, elections)
	}
	if all.Failed > all.OK/10 {
		t.Errorf("%d operations failed, %d succeeded", all.Failed, all.OK)
	}
	must(t, judge.Err(judge.All(ops, nil, judge.Options{}))) // also with the unknown outcomes, which the audit has resolved
}

// leading waits until a range has a leader, and returns the node that leads the most ranges.
func leading(t *testing.T, c *proc.Cluster) (n int) {
	t.Helper()
	must(t, observe.WaitFor(t.Context(), smokePatience, "a range has a leader", func() (string, error) {
		ranges, err := c.Ranges(t.Context())
		if n = ranges.TopLeader(0); n == 0 {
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
