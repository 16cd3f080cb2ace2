package proc_test

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/live"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/chaos/workload/load"
)

// Six nodes lose each of three zones in turn, under load, until the zone's replicas are replaced. Each time the zone
// returns, every range gets a replica there again, and so survives the loss of the next. No acknowledged write is lost.
func TestEachZoneIsLostInTurn(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: three outages, each longer than lost-after")
	}
	const zones = "abcabc"
	ctx := t.Context()
	c := newCluster(t, proc.Options{Nodes: len(zones), Set: []string{"lost-after=10s"},
		Args: func(n int) []string { return []string{"--locality", "zone=" + zones[n-1:n]} }})
	credential, err := c.AdminCredential()
	must(t, err)
	cli := proctest.CLI{T: t, Binary: bin.release, Endpoints: c.Endpoints(), Credential: credential}
	_, err = c.Tenant(ctx, "zones")
	must(t, err)
	_, err = c.SplitAndWait(ctx, "zones", workload.SplitKeys("zones/")...)
	must(t, err)
	cli.Expect(0, "placed, on", "cluster", "place", "--leaders", "zone=a", "--wait-max", smokePatience.String())
	awaitSpread := func() {
		t.Helper()
		must(t, c.WaitHealthy(ctx, len(zones)))
		must(t, c.WaitRanges(ctx, smokePatience, "wait for a replica in each zone", func(ranges observe.Ranges) string {
			for _, r := range ranges {
				var in []string
				for _, rep := range r.Replicas {
					in = append(in, zones[rep.StoreId-1:rep.StoreId])
				}
				if slices.Sort(in); strings.Join(in, "") != "abc" {
					return fmt.Sprintf("range %d is in the zones %v: %s", r.Id, in, r.Note)
				}
			}
			return ""
		}))
	}
	awaitStatus := func(text string) {
		t.Helper()
		must(t, observe.WaitFor(ctx, smokePatience, "wait for the status to say "+text, func() (string, error) {
			if _, out, _ := cli.Run("status"); !strings.Contains(out, text) {
				return out, nil
			}
			return "", nil
		}))
	}
	awaitSpread()
	run, err := live.StartSession(ctx, live.SessionConfig{
		Name: "zones", Tenant: c.Tenant, Timeout: smokePatience, Audit: true, Load: load.Config{Pace: 2 * smokePace},
		Workloads: []string{"register", "streams", "set", "bank"}, Options: workload.Options{Prefix: "zones/", Clients: 3},
	})
	must(t, err)
	defer run.Stop()
	for first := 1; first <= 3; first++ {
		awaitStatus("the cluster survives the loss of any node or any zone")
		nodes, from := []int{first, first + 3}, run.Now()
		must(t, c.Signal(syscall.SIGKILL, nodes...))
		must(t, c.WaitEnded(-1, nodes...))
		for _, n := range nodes {
			must(t, c.WaitReplaced(ctx, n, smokePatience))
		}
		awaitStatus("the loss of zone ")
		must(t, run.Await(ctx, run.Now(), 0, smokeInFault))
		gap := check.LongestGap(check.Gaps(run.Ops(), func(o *history.Op) string {
			if o.Writes() {
				return "writes"
			}
			return ""
		}), from, run.Now())
		t.Logf("zone %s was lost for %v: %v; writes paused for %v", zones[first-1:first],
			time.Duration(run.Now()-from).Round(time.Second), run.Since(from), gap.Round(time.Millisecond))
		startAll(t, c)
		awaitSpread()
	}
	must(t, run.Await(ctx, 0, smokeOps, smokeWrites))
	must(t, run.Finish(ctx).Err())
	t.Logf("in all: %v", run.Since(0))
	for _, line := range failuresByKind(run.Ops()) {
		t.Log(line)
	}
}

// failuresByKind counts the operations that did not succeed, by workload, kind, outcome and error without its numbers. Some
// transfers of the workload bank fail in any run, because they conflict or would overdraw an account.
func failuresByKind(ops []history.Op) (lines []string) {
	number, counts := regexp.MustCompile(`\d+`), map[string]int{}
	for _, o := range ops {
		if o.Type != history.OK {
			counts[fmt.Sprintf("%s %s, %s: %s", o.Workload, o.Kind, o.Type, number.ReplaceAllString(o.Err, "N"))]++
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		lines = append(lines, fmt.Sprintf("%5d %s", counts[kind], kind))
	}
	return lines
}
