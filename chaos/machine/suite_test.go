//go:build linux

package machine_test

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/host/sandbox"
	"github.com/vipkv/vipkv/chaos/host/sandbox/sandboxtest"
	"github.com/vipkv/vipkv/chaos/machine"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/report"
	"github.com/vipkv/vipkv/chaos/seedtest"
)

// settings are the flags of the suite.
type settings struct {
	seed   *uint64
	rounds *int
	hold   *time.Duration
	faults *string
	out    *string
}

// set is written once, before the first test.
var set settings

func TestMain(m *testing.M) {
	set = settings{
		seed:   flag.Uint64("seed", 0, "of targets and losses; 0: from VIPKV_SEED"),
		rounds: flag.Int("rounds", 0, "how often each fault comes; 0: the suite is skipped"),
		hold:   flag.Duration("hold", 8*time.Second, "how long a fault lasts"),
		faults: flag.String("faults", "", "names, parted by commas; empty: all"),
		out:    flag.String("out", "", "directory for a report of each scenario; empty: none"),
	}
	flag.Parse()
	if *set.seed == 0 {
		*set.seed = seedtest.For("machine")
	}
	os.Exit(sandbox.Main(m.Run))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newCluster builds the program with these arguments for go build, and starts a cluster that ends with the test. If the
// test fails, it prints the nodes' logs.
func newCluster(t *testing.T, o proc.Options, build ...string) *machine.Cluster {
	t.Helper()
	sandboxtest.Need(t, "machines", machine.Probe)
	o.Dir = t.TempDir()
	o.Binary = filepath.Join(o.Dir, "vipkv")
	must(t, proc.Build(o.Binary, build...))
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(proc.Logs(o.Dir))
		}
	})
	c, err := machine.New(t.Context(), o, *set.seed)
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	return c
}

// chosen returns the faults to run.
func chosen(t *testing.T) (faults []machine.Fault) {
	t.Helper()
	if *set.faults == "" {
		return machine.Faults()
	}
	for name := range strings.SplitSeq(*set.faults, ",") {
		f, err := machine.FaultNamed(name)
		must(t, err)
		faults = append(faults, f)
	}
	return faults
}

const (
	lostAfter = 10 * time.Second
	// auditEvery is how many scenarios run between two audits, because an audit stops all nodes for a few seconds.
	auditEvery = 6
)

// Each fault is injected under load. Writes must go on where a majority is healthy, the cluster must recover by
// itself, and the clients' history must be consistent. All replicas must be equal, and no value may be in clear text
// on a disk, in a log, or in a packet.
func TestChaos(t *testing.T) {
	if *set.rounds == 0 {
		t.Skip("needs -rounds=1 or more, and five minutes for each: make chaos-short")
	}
	c := newCluster(t, proc.Options{
		Set: []string{"split-bytes=262144", "lost-after=" + lostAfter.String(), fmt.Sprint("workers=", workers)},
	})
	defer watchPaths(t, c)()
	t.Logf("repeat with -seed %d, as far as real time can be repeated", *set.seed)
	secret := check.CanaryToken(tenant)
	c.Net.Watch([]byte(secret))
	began, n := time.Now(), 0
	for round := range *set.rounds {
		for _, f := range chosen(t) {
			if f.LastRoundOnly && round < *set.rounds-1 {
				continue
			}
			n++
			scenario(t, c, f, n)
			if n%auditEvery == 0 {
				audit(t, c, secret)
			}
		}
	}
	audit(t, c, secret)
	nodes, clients := c.MatchedPackets()
	t.Logf("%d scenarios in %v", n, time.Since(began).Round(time.Second))
	if nodes > 0 || clients > 0 {
		t.Errorf("the secret is in %d packets between nodes, and in %d of clients", nodes, clients)
	}
	sendInClear(t, c, secret)
	if _, clients := c.MatchedPackets(); clients == 0 {
		t.Error("void: the search does not even find a secret that was sent in clear text")
	}
}

// sendInClear sends text to the HTTP port of a running node, which has no TLS.
func sendInClear(t *testing.T, c *machine.Cluster, text string) {
	t.Helper()
	n := 1
	for !c.Running(n) {
		n++
	}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+c.HTTP(n)+"/healthz", nil)
	must(t, err)
	req.Header.Set("Canary", text)
	resp, err := http.DefaultClient.Do(req)
	must(t, err)
	must(t, resp.Body.Close())
}

const (
	// tenant is the tenant with the canary that audits search for.
	tenant = "chaos"
	// pace is the mean pause of each of about fifty clients.
	pace = 150 * time.Millisecond
)

func scenario(t *testing.T, c *machine.Cluster, f machine.Fault, n int) {
	t.Helper()
	s := machine.Scenario{
		Fault: f, Seed: *set.seed + uint64(n), WarmUp: 2 * time.Second, Hold: *set.hold, CoolDown: 2 * time.Second,
		Pace: pace, Name: fmt.Sprintf("s%02d", n), Canary: tenant,
	}
	r, err := c.Run(t.Context(), s)
	if *set.out != "" {
		must(t, report.Write(filepath.Join(*set.out, s.Name), r))
	}
	if err != nil {
		t.Fatalf("%s: %v", r.Name, err)
	}
	t.Logf("%s of %s: %s; %v", r.Name, r.Faults[0].Target, r.Faults[0].Evidence, r.Facts)
	if err := r.Err(); err != nil {
		t.Errorf("seed %d: %v", s.Seed, err)
	}
}

func audit(t *testing.T, c *machine.Cluster, secret string) {
	t.Helper()
	ctx, done := context.WithTimeout(t.Context(), 10*time.Minute)
	defer done()
	compared, err := c.Audit(ctx, []byte(secret))
	must(t, err)
	t.Log(compared)
}
