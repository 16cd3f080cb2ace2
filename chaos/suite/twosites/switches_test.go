package twosites

import (
	"context"
	"encoding/json"
	"flag"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/judge"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/chaos/workload/load"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

var switches = flag.Int("switches", 20, "before the primary is lost")

// Clients that know both sites see one correct history through switches during which nodes are killed. After the loss of
// the primary, they go on at the standby, which has all writes up to the time that the promotion prints.
func TestSwitchesAndTheLossOfASite(t *testing.T) {
	if *binary == "" {
		t.Skip("needs time: make chaos-standby")
	}
	primary, standby := newPair(t, 3)
	credential, err := primary.NewTenant(t.Context(), "bank")
	must(t, err)
	c := open(t, credential, primary, standby)
	workloads, err := workload.NewAll([]string{"conversations", "messenger", "streams", "bank"}, workload.Options{})
	must(t, err)
	l, err := load.Start(t.Context(), load.Config{Stores: map[string]workload.Store{"": c}, Workloads: workloads, Pace: 100 * time.Millisecond})
	must(t, err)
	defer l.Stop()
	r := startRoom(t, c)
	primary.add(t, &vipkvpb.TenantChoice{Name: "bank"})
	_, err = primary.SplitAndWait(t.Context(), "bank", []byte("m"), []byte("z")) // transfers then span ranges
	must(t, err)

	for i := range *switches {
		began := time.Now()
		switchWithKills(t, standby, [][]*site{{primary, standby}, {primary}, {standby}}[i%3])
		primary, standby = standby, primary
		since := l.Now()
		until(t, "the clients have followed", func() bool { return l.Since(since).OK >= 200 })
		t.Logf("switch %d to %s: %v with the restarts", i+1, primary.link.Name, time.Since(began).Round(time.Second/10))
	}
	l.Stop()
	judgeHistory(t, l)
	for _, op := range l.Ops() {
		if op.Type == history.Info {
			t.Logf("unknown outcome: %s", op.Err)
		}
	}
	t.Log(standby.cli.Expect(0, "is identical", "standby", "verify", "bank"))
	r.checkContinuity(t)
	standby.cli.Expect(4, "switch", "standby", "promote", "bank", "--accept-loss")

	standby.awaitPosition(t, now(t, c))
	killed := time.Now()
	must(t, primary.KillAll())
	var promoted struct {
		Tenants []struct {
			LostAfter uint64 `json:"lost_after"`
		}
	}
	must(t, json.Unmarshal([]byte(standby.cli.Expect(0, "lost_after", "standby", "promote", "bank", "--accept-loss", "--json")), &promoted))
	now(t, c)
	lostAfter := promoted.Tenants[0].LostAfter
	t.Logf("the promotion lost the last %d ms, and the client was served %v after the loss",
		killed.UnixMilli()-proto.Timestamp(lostAfter).Physical(), time.Since(killed).Round(time.Millisecond))
	r.checkPromotion(t, lostAfter)
	judgeHistory(t, l) // these workloads had ended before
}

// switchWithKills kills and restarts one node of each victim during a switch. Like an operator, it repeats a command that fails.
func switchWithKills(t *testing.T, to *site, victims []*site) {
	attempt := func() bool {
		code, _, stderr := to.cli.Run("standby", "switch", "bank")
		if code != 0 {
			t.Logf("exit code %d: %s", code, stderr)
			time.Sleep(time.Second)
		}
		return code == 0
	}
	var done bool
	var command sync.WaitGroup
	command.Go(func() { done = attempt() })
	defer command.Wait()
	node := 1 + rand.N(3)
	for _, s := range victims {
		time.Sleep(rand.N(time.Second))
		must(t, s.Kill(node))
	}
	time.Sleep(rand.N(2 * time.Second))
	for _, s := range victims {
		must(t, s.Start(node))
	}
	if command.Wait(); !done {
		until(t, "the switch succeeds", attempt)
	}
	for _, s := range victims {
		must(t, s.WaitHealthy(t.Context(), 3))
	}
}

// judgeHistory adds the final reads to the history of a load that has stopped, and runs all checkers.
func judgeHistory(t *testing.T, l *load.Load) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	must(t, l.Final(ctx))
	verdicts := judge.All(l.Ops(), nil, judge.Options{MinOK: 200 * *switches})
	must(t, judge.Err(verdicts))
	t.Logf("%d checks pass on %+v", len(verdicts), l.Since(0))
}
