package proc_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/live"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/workload/load"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const year = 365 * 24 * time.Hour

// oracle waits until the system range has a running leader and returns that node, which hands out timestamps.
func oracle(t *testing.T, c *proc.Cluster) int {
	t.Helper()
	ranges, err := c.WaitLeaders(t.Context())
	must(t, err)
	return int(ranges[0].LeaderStore)
}

// The wall clock of one node is wrong by minutes or years: of the node that hands out timestamps, of its successor,
// and of one node after a restart of all. Writes go on, acknowledged writes survive, and no key expires early.
func TestWrongClocks(t *testing.T) {
	ctx := t.Context()
	binary, err := bin.chaos()
	must(t, err)
	c := newCluster(t, proc.Options{Binary: binary, Clocks: true})
	store, err := c.Tenant(ctx, "clocks")
	must(t, err)
	_, err = store.Put(ctx, []byte("long"), []byte("v"), client.PutOptions{TTL: 15 * time.Minute})
	must(t, err)
	run, err := live.StartSession(ctx, live.SessionConfig{
		Name: "clocks", Tenant: c.Tenant, Timeout: smokePatience, Load: load.Config{Pace: smokePace},
		Workloads: []string{"register", "streams", "set", "counter"},
	})
	must(t, err)
	defer run.Stop()
	wrong := func(what string, n int, ahead time.Duration) {
		t.Helper()
		must(t, c.SetClock(n, ahead))
		from := run.Now()
		time.Sleep(4 * time.Second)
		must(t, run.Await(ctx, from, 0, smokeInFault))
		t.Logf("%s (%d) is off by %v: %v", what, n, ahead, run.Since(from))
		if _, err := store.Get(ctx, []byte("long")); err != nil {
			t.Errorf("%s: a key that lives for 15 minutes: %v", what, err)
		}
		must(t, c.WaitStatus(ctx, smokePatience, "the cluster notices the clock", func(s *vipkvpb.StatusResponse) string {
			if problems := strings.Join(s.Problems, "\n"); !strings.Contains(problems, "has a clock that is") {
				return "it says: " + problems
			}
			return ""
		}))
	}
	first := oracle(t, c)
	wrong("the oracle's clock", first, 20*time.Minute)
	must(t, c.SetClock(first, 0))
	other := first%3 + 1
	must(t, c.SetClock(other, 30*year))
	must(t, c.Kill(first))
	wrong("while another node becomes the oracle, a clock", other, 30*year)
	must(t, errors.Join(c.KillAll(), c.SetClock(1, -20*year), c.SetClock(2, 0), c.SetClock(3, 0)))
	startAll(t, c)
	must(t, c.WaitHealthy(ctx, 3))
	wrong("after a restart of all nodes, a clock", 1, -20*year)
	must(t, run.Finish(ctx).Err())
}
