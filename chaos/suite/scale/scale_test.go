package scale_test

import (
	"bytes"
	"flag"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/chaos/suite/scale"
)

var (
	rowsFlag   = flag.String("rows", "", "a regular expression for the rows, such as . for all; empty: skip the benchmark")
	small      = flag.Bool("small", false, "use few nodes and ranges, and a tenth of the load; only the checks mean something")
	binary     = flag.String("vipkv", "", "a build of the same source, from which the report takes its commit")
	reportFile = flag.String("report", "", "the file for the report")
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func sure[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		must(t, err)
		return v
	}
}

// bench is a run of the benchmark.
type bench struct {
	t       *testing.T
	outside func(func()) // see newOutside
	// byNodes has a column for each size of cluster, and single has the figures of the other rows.
	byNodes, single measure.Table
	// sendBytes is the bytes of a delivered send on the smallest cluster, or 0 if they were not measured.
	sendBytes float64
}

// TestScale prints the figures of `make bench CASE=scale`. Each row has a cluster of its own.
func TestScale(t *testing.T) {
	if *rowsFlag == "" {
		t.Skip("needs -rows: make bench runs it")
	}
	pattern, chosen := sure(regexp.Compile(*rowsFlag))(t), rows()
	var names []string
	for _, r := range chosen {
		names = append(names, r.name)
	}
	if chosen = slices.DeleteFunc(chosen, func(r row) bool { return !pattern.MatchString(r.name) }); len(chosen) == 0 {
		t.Fatalf("-rows matches none of %s", strings.Join(names, ", "))
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // the batches must not depend on this machine's CPUs
	defer debug.SetGCPercent(debug.SetGCPercent(200))
	b := &bench{outside: newOutside(t), byNodes: measure.Table{{"nodes"}}, single: measure.Table{{"on three nodes", "result"}}}
	for _, nodes := range sizes() {
		b.byNodes[0] = append(b.byNodes[0], fmt.Sprint(nodes))
	}
	synctest.Test(t, func(t *testing.T) { // one bubble, because some libraries keep channels in global state
		b.t = t
		defer time.Sleep(time.Minute) // a load of keys may outlive its node, until its timeout
		for _, r := range chosen {
			b.run(r)
		}
	})
	proctest.Report(t, *reportFile, len(chosen) == len(names) && !*small, measure.Report{Commit: measure.CommitOf(*binary),
		Text: b.byNodes.String() + "\n" + b.single.String()})
}

func (b *bench) run(r row) {
	r.Dir = b.t.TempDir()
	before := scale.CPUTime()
	c := sure(scale.Start(b.t.Context(), r.Config))(b.t)
	started := scale.CPUTime()
	defer func() {
		must(b.t, c.Close())
		b.t.Logf("%s: %.0f s of CPU time, %.0f of them for the start", r.name, (scale.CPUTime() - before).Seconds(), (started - before).Seconds())
	}()
	r.measure(b, c, r.Config)
}

// set writes a cell of the table byNodes.
func (b *bench) set(label string, nodes int, format string, args ...any) {
	i := slices.IndexFunc(b.byNodes, func(row []string) bool { return row[0] == label })
	if i < 0 {
		i, b.byNodes = len(b.byNodes), append(b.byNodes, append([]string{label}, make([]string, len(sizes()))...))
	}
	b.byNodes[i][1+slices.Index(sizes(), nodes)] = fmt.Sprintf(format, args...)
}

func (b *bench) measure(c *scale.Cluster, name string, w scale.Window) scale.Cost {
	b.t.Helper()
	if *small {
		w.Rate /= 10
	}
	cost := sure(c.Measure(b.t.Context(), w))(b.t)
	b.t.Logf("%s: %+v", name, cost)
	return cost
}

// profile is measure with a CPU profile of the window.
func (b *bench) profile(c *scale.Cluster, name string, w scale.Window) (scale.Cost, profile) {
	b.t.Helper()
	var out bytes.Buffer
	var err error
	w.Profile = func() func() {
		b.outside(func() { err = pprof.StartCPUProfile(&out) })
		return func() { b.outside(pprof.StopCPUProfile) }
	}
	cost := b.measure(c, name, w)
	must(b.t, err)
	return cost, parseProfile(b.t, &out)
}
