//go:build linux

package failover_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/host/sandbox"
	"github.com/vipkv/vipkv/chaos/host/sandbox/sandboxtest"
	"github.com/vipkv/vipkv/chaos/machine"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/suite/failover"
)

type settings struct {
	trials *int
	modes  *string
	hold   *time.Duration
	doc    *string
	set    *string
}

// set is written once, before the first test.
var set settings

func TestMain(m *testing.M) {
	set = settings{
		trials: flag.Int("trials", 0, "injections of each fault; 0: nothing is measured"),
		modes:  flag.String("modes", "", "names, parted by commas; empty: all"),
		hold:   flag.Duration("hold", 15*time.Second, "how long a fault lasts at most"),
		doc:    flag.String("doc", "", "file between whose markers the table is put; empty: it is printed only"),
		set:    flag.String("set", "", "tunables of the nodes, KEY=VALUE, parted by commas"),
	}
	flag.Parse()
	os.Exit(sandbox.Main(m.Run))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Measures the write gap for each mode and prints a table. There is no limit here: docs/reference/failover.md has the figures.
func TestFailover(t *testing.T) {
	if *set.trials == 0 {
		t.Skip("needs -trials=1 or more, and half a minute for each: make failover")
	}
	modes := chosen(t)
	sandboxtest.Need(t, "machines", machine.Probe)
	ctx := t.Context()
	dir := t.TempDir()
	binary := filepath.Join(dir, "vipkv")
	must(t, proc.Build(binary))
	o := proc.Options{Binary: binary, Dir: dir}
	if *set.set != "" {
		o.Set = strings.Split(*set.set, ",")
	}
	c, err := machine.New(ctx, o, 0)
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	b, err := failover.Prepare(ctx, c, *set.hold, uint64(time.Now().UnixNano()))
	must(t, err)
	t.Cleanup(func() { must(t, b.Close()) })
	table := failover.Table{
		Host: host(), Build: build(),
		Ranges: b.Ranges(), Hold: set.hold.Milliseconds(),
	}
	for _, m := range modes {
		table.Rows = append(table.Rows, measure(t, b, m))
	}
	t.Logf("\n%s", table.Markdown())
	if *set.doc != "" {
		must(t, failover.WriteInto(*set.doc, table.Markdown()))
	}
}

// chosen returns the modes in the flag -modes.
func chosen(t *testing.T) (modes []failover.Mode) {
	t.Helper()
	if *set.modes == "" {
		return failover.Modes()
	}
	for _, name := range strings.Split(*set.modes, ",") {
		i := slices.IndexFunc(failover.Modes(), func(m failover.Mode) bool { return m.Name == name })
		if i < 0 {
			t.Fatalf("-modes: there is no mode %q", name)
		}
		modes = append(modes, failover.Modes()[i])
	}
	return modes
}

func measure(t *testing.T, b *failover.Bench, m failover.Mode) failover.Row {
	t.Helper()
	row := failover.Row{Text: m.Text}
	trials := *set.trials
	if m.Duration > 0 {
		trials = 1
	}
	for n := range trials {
		began := time.Now()
		ctx, done := context.WithTimeout(t.Context(), 4*time.Minute)
		trial, err := b.Trial(ctx, m)
		done()
		must(t, err)
		t.Logf("%-12s trial %d, %s: gap %d ms (open %v), %d before, %d after; %d acknowledged, %d failed; %s; "+
			"took %v", m.Name, n+1, trial.Target, trial.Gap, trial.Open, trial.Before, trial.After, trial.Writes,
			trial.Failed, trial.Evidence, time.Since(began).Round(time.Second))
		for text, times := range trial.Errors {
			t.Logf("  %d times: %s", times, text)
		}
		row.Trials = append(row.Trials, trial)
	}
	return row
}

func host() string {
	kernel, err := os.ReadFile("/proc/sys/kernel/osrelease")
	if err != nil {
		kernel = []byte("Linux")
	}
	return fmt.Sprintf("%d CPUs, Linux %s", runtime.NumCPU(), strings.TrimSpace(string(kernel)))
}

// build returns the commit of the measured binary.
func build() string {
	out, err := exec.Command("git", "describe", "--always", "--dirty", "--abbrev=8", "--exclude=*").Output()
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(out))
}
