//go:build chaos

package sim

import (
	"bytes"
	"flag"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/mutants"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/proto/fault"
)

var (
	mutant      = flag.String("mutant", "", "run all tests with this mutant on")
	onlyMutants = flag.String("only", "", "the mutants, parted by commas, that are looked at; empty: all")
	mutantSeeds = flag.Int("mutant-seeds", 300, "how many seeds a mutant may survive")
)

func TestMain(m *testing.M) {
	flag.Parse()
	if err := fault.Enable(*mutant); err != nil {
		panic(err)
	}
	m.Run()
}

// enable turns on a mutant, or none if name is empty, until the test ends.
func enable(t *testing.T, name string) {
	t.Helper()
	if err := fault.Enable(name); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = fault.Enable(*mutant) }) // it was on before
}

// chosenMutants returns the mutants that -only names; without -only, all of them.
func chosenMutants() []mutants.Mutant {
	return slices.DeleteFunc(mutants.Simulated(), func(m mutants.Mutant) bool {
		return *onlyMutants != "" && !slices.Contains(strings.Split(*onlyMutants, ","), m.Name)
	})
}

// TestMutants proves that the simulator finds bugs: a nominated checker must find each seeded bug within
// -mutant-seeds seeds, in a run that passes without the bug.
func TestMutants(t *testing.T) {
	for i, m := range chosenMutants() {
		if i%*parts != *part {
			continue
		}
		t.Run(m.Name, func(t *testing.T) {
			begin := time.Now()
			c, r := hunt(t, m, *from)
			t.Logf("%+v in %v: %v", c, time.Since(begin), r.Err)
			if !c.Named {
				t.Fatalf("none of the checkers %v has found it", m.Killers)
			}
		})
	}
}

// family returns the name under which the registry nominates a checker. All workloads count as "history".
func family(checker string) string {
	if slices.Contains(workload.Names(), checker) {
		return "history"
	}
	return checker
}

// TestShrinkMutant: a failure that a mutant causes is reproduced with fewer faults, by the same checker, and the
// plan read back from a file gives the same run.
func TestShrinkMutant(t *testing.T) {
	enable(t, "swallow-sync-error")
	var res Result
	for seed := *from; res.Err == nil; seed++ {
		if seed == *from+50 {
			t.Fatal("no seed fails")
		}
		res = run(t, seed, nil)
	}
	failed := Shrink(res, 20, func(o Options) Result { return runOptions(t, o, nil) }, t.Logf)
	less := failed.Options
	if failed.Err == nil || failed.Checker != res.Checker || len(less.Plan) >= len(res.Plan) {
		t.Fatalf("%d faults of %d: %s: %v", len(less.Plan), len(res.Plan), failed.Checker, failed.Err)
	}
	var b bytes.Buffer
	if err := WritePlan(&b, &less, less.Plan, "of a mutant"); err != nil {
		t.Fatal(err)
	}
	o, err := ReadPlan(&b)
	if err != nil {
		t.Fatal(err)
	}
	if again := runOptions(t, o, nil); again.Trace != failed.Trace || again.Checker != failed.Checker {
		t.Errorf("the plan from its file gives another run: %s: %v", again.Checker, again.Err)
	}
	enable(t, "")
	if clean := runOptions(t, o, nil); clean.Err != nil {
		t.Errorf("the plan fails without the mutant too: %v", clean.Err)
	}
}
