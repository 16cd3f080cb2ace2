//go:build linux

package salesday_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/judge"
	"github.com/vipkv/vipkv/chaos/live"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/chaos/report"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/chaos/workload/load"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The flags are written once, before the first test.
var (
	out          = flag.String("out", "", "the directory for the report; without it, the day is not played")
	peakFlag     = flag.Float64("peak", 0, "the shop's operations a second at its peak; 0: half of what the machine is measured to carry")
	interval     = flag.Duration("load-interval", 4*time.Second, "the setting load-interval")
	quiet        = flag.Duration("quiet", 45*time.Second, "how long six balanced nodes are watched for further moves")
	overloadOnly = flag.Bool("overload-only", false, "play only the overload")
)

const (
	patience = 3 * time.Minute // for each state that the cluster has to reach
	balanced = 1.25            // the load of the busiest node, as a multiple of the mean
	victim   = 2               // the node that is killed among six
)

// day is a cluster with its tenants and its operator.
type day struct {
	t          *testing.T
	binary     string
	credential string // the operator's
	c          *proc.Cluster
	peak       float64
	shop       *client.Client
	load       *load.Load // the shop's; its clock is that of the report
	neighbour  *live.Session
	watcher    *watcher
	report     *report.Run
}

func TestSalesDay(t *testing.T) {
	if *out == "" {
		t.Skip("needs -out=DIR, which make sales-day gives")
	}
	d := open(t)
	defer d.writeReport()
	if *overloadOnly {
		d.load.SetRate(d.peak / 1000) // as growAndShrink leaves it
	} else {
		d.growAndShrink()
	}
	d.overload()
	d.judge()
}

// growAndShrink plays the shop's part of the day, which begins and ends with three nodes.
func (d *day) growAndShrink() {
	d.phase("morning")
	d.sleep(4 * *interval)
	_, calm := d.last().busiest()

	burst := d.phase("tenfold load")
	d.load.SetRate(d.peak)
	d.awaitBalance("three nodes, from the start of the burst", burst, 3, 3*calm)
	three := d.watch("three nodes", min(*quiet, 20*time.Second))

	joined := d.phase("three nodes join")
	d.join(3)
	d.awaitBalance("six nodes, from the first join", joined, 6, 3*calm)
	six := d.watch("six nodes", *quiet)
	d.figure("processor time of the busiest node for each operation, six nodes against three", "%.2f", six/three)

	d.visitPool()
	d.loseNode()
	d.phase("the load ends")
	// Only cold ranges merge: those under 0.5 % of load-capacity, which is 1/600 of the peak. A merge adds
	// up the loads of both ranges.
	d.load.SetRate(d.peak / 1000)
	d.awaitMerges()
	d.phase("shrink")
	d.retire(6, 5)
	must(d.t, d.c.WaitHealthy(d.t.Context(), 3))
}

// open starts three nodes, and the shop and its neighbour at their morning rates.
func open(t *testing.T) *day {
	ctx, dir := t.Context(), t.TempDir()
	d := &day{t: t, binary: filepath.Join(t.TempDir(), "vipkv"), peak: *peakFlag}
	must(t, proc.Build(d.binary))
	d.report = &report.Run{Name: "a sales day", Began: time.Now().UTC(), Reproduce: []string{fmt.Sprintf(
		"make sales-day DAY='-peak=%v -load-interval=%v -quiet=%v -overload-only=%v'", *peakFlag, *interval, *quiet, *overloadOnly)}}
	if d.peak == 0 {
		d.peak = measureMachine(t, d.binary) / 2
	}
	d.figure("peak", "%.0f operations a second, on %d processors", d.peak, runtime.NumCPU())
	var err error
	d.c, err = proc.New(ctx, proc.Options{Binary: d.binary, Dir: dir, CPU: new(0.0), Args: func(node int) []string {
		if node >= 7 && node <= 9 {
			return []string{"--locality", "pool=vip"}
		}
		return nil
	}})
	must(t, err)
	t.Cleanup(func() {
		must(t, d.c.Close())
		logs, _ := filepath.Glob(filepath.Join(dir, "node*.log"))
		for _, path := range logs {
			text, err := os.ReadFile(path)
			must(t, err)
			must(t, os.WriteFile(filepath.Join(*out, filepath.Base(path)), text, 0o644))
		}
	})
	d.credential, err = d.c.AdminCredential()
	must(t, err)
	// Six nodes share the machine, which carries twice the peak. With 40 %, the morning's load moves nothing.
	settings := []string{"load-interval", interval.String(), "load-capacity", fmt.Sprintf("%.0f", 2*d.peak/6),
		"load-balance-percent", "40", "merge-after", (2 * *interval).String()}
	for i := 0; i < len(settings); i += 2 {
		d.vipkv("config", "set", settings[i], settings[i+1])
	}
	d.figure("settings", "%s", strings.Join(settings, " "))

	tenant := func(ctx context.Context, name string) (*client.Client, error) {
		c, err := d.c.NewTenantClient(ctx, name)
		if err == nil {
			t.Cleanup(func() { must(t, c.Close()) })
		}
		return c, err
	}
	d.shop, err = tenant(ctx, "shop")
	must(t, err)
	d.neighbour, err = live.StartSession(ctx, live.SessionConfig{Name: "neighbour", Tenant: tenant, Timeout: patience,
		Audit: true, Workloads: []string{"messenger"}, Load: load.Config{Rate: d.peak / 50}})
	must(t, err)
	t.Cleanup(d.neighbour.Stop)
	d.load = openShop(t, d.shop, load.Config{Rate: d.peak / 10})

	admin, err := d.c.Admin(ctx)
	must(t, err)
	d.watcher = &watcher{admin: admin, now: d.load.Now, http: map[int]string{1: d.c.HTTP(1), 2: d.c.HTTP(2), 3: d.c.HTTP(3)}}
	var watching sync.WaitGroup
	watching.Go(func() { d.watcher.run(ctx) })
	t.Cleanup(watching.Wait)
	return d
}

// running returns the nodes whose processes run.
func (d *day) running() (nodes []int) {
	for n := 1; n <= d.c.Len(); n++ {
		if d.c.Running(n) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// awaitBalance waits until so many nodes have carried at least the given load evenly for two intervals, in which no
// range changed.
func (d *day) awaitBalance(what string, from int64, nodes int, loadMin float64) {
	d.report.AddProblem(observe.WaitFor(d.t.Context(), 25**interval, "balance "+what, func() (string, error) {
		var even, still *sample // the first of the last samples that are all even, and that are also unchanged
		why := "no sample yet"
		for _, s := range d.watcher.since(from) {
			ratio, total := s.busiest()
			why = fmt.Sprintf("the busiest of %d nodes has %.2f times the mean, and all have %.0f", len(s.load), ratio, total)
			switch {
			case len(s.load) != nodes || total < loadMin || ratio > balanced:
				even, still = nil, nil
			case even == nil:
				even, still = &s, &s
			case s.changes != still.changes:
				still = &s
			case time.Duration(s.at-still.at) >= 2**interval:
				d.figure("time until no node has over 1.25 times the mean load, "+what, "%v; the last move after %v",
					time.Duration(even.at-from).Round(time.Second), time.Duration(still.at-from).Round(time.Second))
				return "", nil
			}
		}
		return why, nil
	}))
}

// watch lets the cluster work for a while, and returns the processor time of its busiest node for each operation.
func (d *day) watch(what string, long time.Duration) (seconds float64) {
	first := d.last()
	d.sleep(long)
	last, worst, most := d.last(), 0.0, 0.0
	ops := d.load.Since(first.at).OK - d.load.Since(last.at).OK
	for _, s := range d.watcher.since(first.at) {
		ratio, _ := s.busiest()
		worst = max(worst, ratio)
	}
	for n, used := range first.processor {
		most = max(most, last.processor[n]-used)
	}
	took := time.Duration(last.at - first.at)
	d.figure(fmt.Sprintf("the next %v on %s", took.Round(time.Second), what),
		"%d moves or splits; at most %.2f times the mean load; %.0f operations a second; %.0f µs of the busiest node for each",
		last.changes-first.changes, worst, float64(ops)/took.Seconds(), 1e6*most/float64(ops))
	return most / float64(ops)
}

// visitPool moves the shop to three nodes of its own and back, after which they leave.
func (d *day) visitPool() {
	shared, pool := []int{1, 2, 3, 4, 5, 6}, []int{7, 8, 9}
	d.phase("to a pool")
	d.join(3)
	d.vipkv("tenant", "place", "shop", "--require", "pool=vip", "--wait")
	d.checkResidency("in the pool", pool, shared)
	d.sleep(2 * *interval)
	d.phase("and back")
	d.vipkv("tenant", "place", "shop", "--reset", "--wait")
	d.checkResidency("back from the pool", nil, pool)
	d.retire(pool...)
}

// loseNode kills a node, and has its replicas replaced.
func (d *day) loseNode() {
	d.replace(victim, d.kill(victim, d.phase("a node dies")))
	d.sleep(2 * *interval)
}

// kill kills a node, and returns the fault for replace.
func (d *day) kill(node int, at int64) history.Fault {
	held := d.ranges().Replicas()[node]
	must(d.t, d.c.Kill(node))
	return history.Fault{Name: "kill", Target: fmt.Sprint("node ", node), Nodes: []uint64{uint64(node)},
		Start: at, Effective: held > 0, Evidence: fmt.Sprintf("it had %d replicas", held)}
}

// replace has the replicas of a killed node replaced, removes the node, and reports the fault.
func (d *day) replace(node int, fault history.Fault) {
	d.awaitDown(node)
	for _, command := range []string{"dead", "decommission", "remove"} {
		d.vipkv("node", command, strconv.Itoa(node))
	}
	fault.End = d.load.Now()
	d.report.Faults = append(d.report.Faults, fault)
}

// awaitMerges waits until at least half of the ranges have merged away.
func (d *day) awaitMerges() {
	before := len(d.ranges())
	d.report.AddProblem(observe.WaitFor(d.t.Context(), patience, "wait for merges", func() (string, error) {
		if now := d.last().ranges; now > before/2 {
			return fmt.Sprintf("%d of %d ranges are left", now, before), nil
		}
		return "", nil
	}))
	d.figure("ranges when the load ended", "%d", before)
}

func (d *day) join(nodes int) {
	for range nodes {
		n, err := d.c.AddNode(d.t.Context())
		must(d.t, err)
		d.watcher.add(n, d.c.HTTP(n))
	}
}

// retire empties nodes, stops them, and removes them from the cluster.
func (d *day) retire(nodes ...int) {
	for _, n := range nodes {
		d.vipkv("node", "decommission", strconv.Itoa(n), "--no-wait")
	}
	for _, n := range nodes {
		d.vipkv("node", "decommission", strconv.Itoa(n))
	}
	must(d.t, d.c.Stop(nodes...))
	d.awaitDown(nodes...)
	for _, n := range nodes {
		d.vipkv("node", "remove", strconv.Itoa(n))
	}
}

// awaitDown waits until the cluster counts none of the nodes as live.
func (d *day) awaitDown(nodes ...int) {
	must(d.t, d.c.WaitStatus(d.t.Context(), patience, "wait for nodes to be down", func(s *vipkvpb.StatusResponse) string {
		for _, n := range s.Nodes {
			down := n.State == vipkvpb.NodeState_NODE_STATE_UNREACHABLE || n.State == vipkvpb.NodeState_NODE_STATE_LOST
			if slices.Contains(nodes, int(n.Id)) && !down {
				return fmt.Sprintf("node %d is %s", n.Id, proto.Word(n.State))
			}
		}
		return ""
	}))
}

// judge stops the shop and the neighbour, reads everything back, and runs the checkers.
func (d *day) judge() {
	ctx, cancel := context.WithTimeout(d.t.Context(), patience)
	defer cancel()
	r := d.report
	d.figure("at the end", "%d ranges on %d nodes", d.last().ranges, d.last().nodes)
	d.load.Stop()
	neighbour := d.neighbour.Finish(ctx)
	must(d.t, d.load.Final(ctx))
	r.Ops = d.load.Ops()
	dump, err := judge.ReadDump(ctx, map[string]workload.Store{"": d.shop}, r.Ops, keyPrefix)
	must(d.t, err)
	minOK := int(d.peak)
	if *overloadOnly {
		minOK = 1
	}
	r.Verdicts = judge.All(r.Ops, r.Faults, judge.Options{Dump: dump, MinOK: minOK})
	r.Problems = append(r.Problems, neighbour.Problems...)
	for _, v := range neighbour.Verdicts {
		v.Workload = "the neighbour"
		r.Verdicts = append(r.Verdicts, v)
	}
	for i, ops := range [][]history.Op{r.Ops, neighbour.Ops} {
		tenant := []string{"shop", "neighbour"}[i]
		failed, conflicts := unanswered(ops)
		d.figure("requests of the "+tenant, "%d, of which %d failed and %d lost a conflict", len(ops), len(failed), conflicts)
		r.Budgets = append(r.Budgets, report.Budget{
			Name: "failed requests of the " + tenant, Limit: "0", Value: strconv.Itoa(len(failed)), OK: len(failed) == 0})
		for _, op := range failed[:min(len(failed), 5)] {
			r.AddProblem(fmt.Errorf("a request of the %s failed: %v", tenant, &op))
		}
	}
}

// writeReport writes the report, also of a day that has ended early.
func (d *day) writeReport() {
	r := d.report
	if r.Ended = time.Now().UTC(); d.t.Failed() {
		r.Ops, r.Aborted = d.load.Ops(), "a step of the day failed"
	}
	r.Plots = d.watcher.plots(d.c.Len())
	r.Group = func(*history.Op) string { return "shop" }
	must(d.t, report.Write(*out, r))
	d.t.Logf("after %v: %s", r.Ended.Sub(r.Began).Round(time.Second), filepath.Join(*out, "index.html"))
	must(d.t, r.Err())
}

// vipkv runs a command as the operator.
func (d *day) vipkv(args ...string) {
	d.t.Helper()
	cli := proctest.CLI{T: d.t, Binary: d.binary, Endpoints: []string{d.c.Endpoint(d.running()[0])}, Credential: d.credential, Timeout: patience}
	cli.Expect(0, "", append([]string{"--timeout", "1m"}, args...)...)
	if d.load != nil {
		d.report.Events = append(d.report.Events, report.Event{At: d.load.Now(), Text: "done: vipkv " + strings.Join(args, " ")})
	}
}

// phase marks the beginning of a phase, and returns its time.
func (d *day) phase(name string) int64 {
	now := d.load.Now()
	d.t.Logf("%4.0f s: %s", time.Duration(now).Seconds(), name)
	d.report.Phases = append(d.report.Phases, report.Event{At: now, Text: name})
	return now
}

func (d *day) figure(name, format string, args ...any) {
	d.t.Logf("%s: "+format, append([]any{name}, args...)...)
	d.report.AddFact(name, format, args...)
}

func (d *day) sleep(long time.Duration) { must(d.t, observe.Sleep(d.t.Context(), long)) }

// last returns the newest sample.
func (d *day) last() sample {
	samples := d.watcher.since(0)
	if len(samples) == 0 {
		d.t.Fatal("the cluster has not answered any question about its load")
	}
	return samples[len(samples)-1]
}

func (d *day) ranges() observe.Ranges {
	ranges, err := d.c.Ranges(d.t.Context())
	must(d.t, err)
	return ranges
}

func tenantID(t *testing.T, admin *client.Admin, name string) proto.TenantID {
	tenant, err := admin.GetTenant(t.Context(), name)
	must(t, err)
	return proto.TenantID(tenant.Id)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
