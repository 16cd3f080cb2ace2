//go:build linux

package overload_test

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/chaos/workload/offer"
)

var (
	runs   = flag.Int("runs", 0, "runs of each row; 0: the benchmarks are skipped")
	only   = flag.String("rows", "", "regular expression: the rows to measure")
	server = flag.String("binary", "", "the vipkv to measure; empty: a build of this checkout")
	failed = flag.Float64("failed-max", 1, "TestOverload fails if a larger share of the calls fails after an overload")
	warmUp = flag.Duration("warm-up", fullWarmUp, "the time before the capacity is measured; a short one leaves all load on one leader")
	report = flag.String("report", "", "the file for bench -publish")
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// programs has the paths of the node's program, and of the load's.
type programs struct{ server, sdk string }

func newPrograms(t *testing.T) *programs {
	if *runs == 0 {
		t.Skip("needs -runs: make bench CASE=overload")
	}
	p := &programs{server: *server}
	if p.server == "" {
		p.server = proctest.Build(t)
	}
	p.sdk = buildLoad(t, "")
	return p
}

func (p *programs) report(t *testing.T, text, chart string) {
	proctest.Report(t, *report, *only == "" && *runs >= 3 && *warmUp >= fullWarmUp, measure.Report{Commit: measure.CommitOf(p.server), Text: text, Chart: chart})
}

// buildLoad builds the load program, with the SDK of a commit unless that is empty.
func buildLoad(t *testing.T, commit string) string {
	return proctest.BuildWithSDK(t, commit, "chaos/measure", "chaos/workload/offer", "chaos/suite/overload")
}

// newCluster starts three nodes with the default settings, each held to a share of a core. It returns a Spec
// that has their addresses, and the credentials of new tenants.
func (p *programs) newCluster(t *testing.T, cpu float64, loud, quiet int) (c *proc.Cluster, s offer.Spec) {
	dir := t.TempDir()
	apis, err := proc.FreeAddresses(3)
	must(t, err)
	c = proctest.NewCluster(t, proc.Options{Binary: p.server, Dir: dir, CPU: &cpu,
		Args: func(n int) []string { return []string{"--listen-api", apis[n-1]} }})
	s.Endpoints, s.CAFile = c.Endpoints(), filepath.Join(dir, "ca.crt")
	for _, api := range apis {
		s.URLs = append(s.URLs, "https://"+api)
	}
	proctest.CLI{T: t, Binary: p.server, Endpoints: s.Endpoints, Credential: "@" + c.AdminFile}.Expect(0, "", "cluster", "ca", s.CAFile)
	var credentials []string
	for i := range loud + quiet {
		credential, err := c.NewTenant(t.Context(), "tenant"+strconv.Itoa(i))
		must(t, err)
		credentials = append(credentials, credential)
	}
	half := loud / 2 // the keys of the quiet tenants lie amid those of the loud ones
	s.Loud, s.Quiet = slices.Concat(credentials[:half], credentials[half+quiet:]), credentials[half:half+quiet]
	return c, s
}

// play runs a load program, and returns the results of its phases by their names.
func play(t *testing.T, program string, s offer.Spec) map[string][]offer.Result {
	spec, err := json.Marshal(s)
	must(t, err)
	cmd := exec.CommandContext(t.Context(), program)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(spec), os.Stderr
	out, err := cmd.Output()
	must(t, err)
	var results []offer.Result
	must(t, json.Unmarshal(out, &results))
	byName := map[string][]offer.Result{}
	for _, r := range results {
		byName[r.Name] = append(byName[r.Name], r)
		t.Logf("%-9s %s; quiet: %s", r.Name, describe(r.Loud), describe(r.Quiet))
	}
	return byName
}

func describe(n offer.Tally) string {
	return fmt.Sprintf("offered %.0f/s, served %.0f/s, shed %d, unknown %d, failed %d, p50 %d ms, p99 %d ms %s",
		n.Offered, n.Served, n.Shed, n.Unknown, n.Failed, n.P50.Milliseconds(), n.P99.Milliseconds(), n.FirstError)
}
