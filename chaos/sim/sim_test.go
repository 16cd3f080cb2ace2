package sim

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"go/parser"
	"go/token"

	"github.com/vipkv/vipkv/chaos/history"
	vocabulary "github.com/vipkv/vipkv/chaos/live/nemesis"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/proto/fault"
)

var (
	seeds   = flag.Int("seeds", 4, "how many seeds TestSeeds runs")
	from    = flag.Uint64("from", 1, "the first seed of TestSeeds")
	minutes = flag.Float64("minutes", 0, "begin no further seed after this time; 0: no limit")
	oneSeed = flag.Uint64("seed", 0, "run only this seed, and log its events")
	onePlan = flag.String("plan", "", "run only the plan in this file, and log its events")
	focus   = flag.String("focus", "", "narrow the runs as the focus of a mutant does")
	shrink  = flag.Bool("shrink", false, "with -seed or -plan: look for a smaller plan that fails by the same checker")
	stop    = flag.Bool("stop", false, "stop at the first seed that fails")
	out     = flag.String("out", "", "a directory for plans and for the histories of runs that fail")
	saveTo  = flag.String("json", "", "a file for the report of TestSeeds, for -merge")
	merge   = flag.String("merge", "", "TestMerge puts the reports *.json of this directory together")
)

// run carries out the run of a seed.
func run(t *testing.T, seed uint64, log func(string, ...any)) Result {
	return runOptions(t, focused(t, seed, *focus), log)
}

// focused returns the options of a seed, narrowed by the words of a mutants.Mutant.Focus.
func focused(t *testing.T, seed uint64, focus string) Options {
	o := DrawOptions(seed)
	if focus == "" {
		return o
	}
	u := &o.Upper
	o.Duration, o.Faults, o.FaultGap, o.ProbeReads = 2*sec, nil, min(o.FaultGap, 600*ms), false
	u.BusyFrom, o.Zones = 0, 0
	u.Workloads, u.Script, u.Clients, u.SplitEarly = nil, "", 4, true
	u.FinishAfterNS, u.MergeGapNS = 0, 0
	u.Feeds, o.Tables = false, false
	for word := range strings.FieldsSeq(focus) {
		switch {
		case slices.Contains(workload.Names(), word):
			u.Workloads = append(u.Workloads, word)
		case slices.Contains(scriptNames(), word):
			u.Script = word
		case word == turnsScript:
			u.Script, o.Duration = word, 15*sec
		case word == crowdScript, word == giftsScript:
			u.Script, u.SplitEarly, o.Duration = word, false, 15*sec
		case classOf(word) != nil:
			o.Faults, o.Duration = append(o.Faults, word), 15*sec
			if strings.HasSuffix(word, "-zone") {
				o.Zones = 2 + int(seed%2)
			}
		case slices.ContainsFunc(fault.Quirks(), func(q fault.QuirkRow) bool { return string(q.Name) == word }):
			o.Quirks, o.Duration = append(o.Quirks, fault.Quirk(word)), 15*sec
		case word == "short-history":
			u.HistoryNS, o.Duration = 6*sec, 15*sec
		case word == "feeds":
			u.Feeds = true
		case word == "tables":
			o.Tables, o.Duration = true, 15*sec
		case word == "probe-reads":
			o.ProbeReads = true
		case word == "fast":
			o.LatencyHi, o.Loss, o.DelayedProposals, o.SlowDisks = ms, 0, 0, false
		case word == "impatient":
			u.AttemptNS, o.LatencyHi, o.SlowDisks = 30*ms, ms, false
		case word == "merges":
			u.MergeGapNS, o.Duration = 400*ms, 15*sec
		case word == "load":
			u.BusyFrom, o.Duration = 10, 15*sec
		case word == "unsplit":
			u.SplitEarly = false
		default:
			t.Fatalf("unknown word %q in a focus", word)
		}
	}
	return o
}

// runOptions carries out a run. It seeds crypto/rand, from which raft draws its election timeouts.
func runOptions(t *testing.T, o Options, log func(string, ...any)) Result {
	cryptotest.SetGlobalRandom(t, o.Seed)
	debug.SetGCPercent(1600) // a run makes much garbage and lives for a second
	debug.SetMemoryLimit(1 << 30)
	return Run(o, log)
}

func TestSeeds(t *testing.T) {
	switch {
	case *oneSeed != 0:
		single(t, focused(t, *oneSeed, *focus))
	case *onePlan != "":
		single(t, readPlan(t, *onePlan))
	default:
		many(t)
	}
}

// The seeds up to 50 are missing here, because make sim-short runs them all.
func TestSeedsThatFoundFaults(t *testing.T) {
	if !fault.Built {
		t.Skip("needs the tag chaos, with which they were found: make sim-short")
	}
	for _, seed := range []uint64{58, 61, 185, 327, 427, 455, 530, 564, 607, 634, 802, 1358, 706571151, 953373008} {
		if r := run(t, seed, nil); r.Err != nil {
			t.Errorf("seed %d: %s: %v\nreplay: make sim SEEDS=1 SEED=%[1]d", seed, r.Checker, r.Err)
		}
	}
}

// single carries out one run and logs its events. With -shrink it then reduces a failed run.
func single(t *testing.T, o Options) {
	r := runOptions(t, o, t.Logf)
	t.Logf("%+v\n%v\ntrace %016x, %d events", r.Options, r.Counts[happened], r.Trace, r.Events)
	if r.Err == nil {
		return
	}
	save(t, &r)
	t.Errorf("seed %d: %s: %v", o.Seed, r.Checker, r.Err)
	if *shrink {
		failed := Shrink(r, 300, func(o Options) Result { return runOptions(t, o, nil) }, t.Logf)
		path := savePlan(t, &failed.Options, &failed)
		t.Logf("%d faults of %d are enough: go test ./chaos/sim -run TestSeeds -count=1 -v -plan=%s",
			len(failed.Options.Plan), len(r.Plan), path)
	}
}

func many(t *testing.T) {
	report := NewReport()
	begin, idle := time.Now(), uint64(0) // idle: runs that proved little
	for seed := *from; seed < *from+uint64(*seeds) && !(*stop && t.Failed()); seed++ {
		if *minutes > 0 && time.Since(begin).Minutes() > *minutes {
			break
		}
		r := run(t, seed, nil)
		report.AddResult(&r)
		switch {
		case r.Err != nil:
			save(t, &r)
			report.Failed = append(report.Failed, fmt.Sprintf("seed %d: %s: %v", seed, r.Checker, r.Err))
			t.Errorf("seed %d: %s: %v\n%+v\n%v\nreplay: go test %s./chaos/sim -run TestSeeds -count=1 -v -seed=%d\n"+
				"reduce it to fewer faults: the same with -shrink", seed, r.Checker, r.Err, r.Options, r.Counts[happened], tags(), seed)
		case r.Counts[happened]["operations that succeed"] < okMin:
			idle++
			t.Logf("seed %d proves little: %v", seed, r.Counts[happened])
		}
		if seed%20 == 0 {
			report.Replayed++
			if again := run(t, seed, nil); again.Trace != r.Trace {
				t.Errorf("seed %d: two runs differ: traces %016x and %016x", seed, r.Trace, again.Trace)
			}
		}
	}
	if idle*50 > uint64(min(*seeds, max(report.Seeds, 100))) { // -minutes may leave too few runs for a percentage
		t.Errorf("in %d of %d runs, fewer than %d operations succeeded", idle, report.Seeds, okMin)
	}
	t.Logf("in %v", time.Since(begin))
	if *saveTo != "" {
		writeJSON(t, *saveTo, report)
		return
	}
	t.Log(report)
	guard(t, report)
}

func tags() string {
	if fault.Built {
		return "-tags chaos "
	}
	return ""
}

// TestMerge merges the reports of several processes and checks the total.
func TestMerge(t *testing.T) {
	if *merge == "" {
		return
	}
	paths, err := filepath.Glob(filepath.Join(*merge, "*.json"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("no reports in %s: %v", *merge, err)
	}
	sum := NewReport()
	for _, path := range paths {
		var r Report
		readJSON(t, path, &r)
		sum.Add(&r)
	}
	fmt.Print(sum)
	for _, f := range sum.Failed {
		t.Error(f)
	}
	guard(t, sum)
}

// readJSON decodes a file into v. It returns false if the file does not exist.
func readJSON(t *testing.T, path string, v any) bool {
	b, err := os.ReadFile(path)
	if os.IsNotExist(err) {
		return false
	}
	if err := errors.Join(err, json.Unmarshal(b, v)); err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return true
}

// writeJSON replaces a file in one step, since the process may be interrupted.
func writeJSON(t *testing.T, path string, v any) {
	b, err := json.MarshalIndent(v, "", " ")
	if err == nil {
		err = os.WriteFile(path+".new", append(b, '\n'), 0o644)
	}
	if err == nil {
		err = os.Rename(path+".new", path)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// okMin is the number of operations that must succeed in nearly all runs: the faults of a few leave time for less.
const okMin = 60

// guard fails the test if the runs together had too few operations, faults or other events to prove anything.
func guard(t *testing.T, r *Report) {
	if r.Seeds < 20 {
		return
	}
	for name, each := range map[string]float64{ // minimum per run, on average
		"operations that succeed":      500,
		"completed rounds of scripts":  5,
		"faults":                       10,
		"crashes":                      2,
		"leaders":                      5,
		"splits":                       0.5,
		"changes of membership":        6,
		"moves":                        0.3,
		"range snapshots installed":    2,
		"replicas removed":             0.3,
		"comparisons of replicas":      100,
		"comparisons of log entries":   100,
		"commands of an earlier term":  0.2,
		"commands of an earlier epoch": 0.2,
		"ends after a failed write":    0.3,
		"stores lost for good":         0.1,
	} {
		if float64(r.Counts[happened][name]) < each*float64(r.Seeds) {
			t.Errorf("too few %s: %d in %d runs, want %v a run", name, r.Counts[happened][name], r.Seeds, each)
		}
	}
	all := 0
	for _, n := range r.Counts[verdicts] {
		all += n
	}
	if r.Counts[verdicts]["pass"]*100 < all*98 {
		t.Errorf("more than 2%% of the verdicts are no pass: %v", r.Counts[verdicts])
	}
	if r.Seeds < 200 || !fault.Built {
		return
	}
	for _, name := range r.NeverReached() {
		t.Errorf("%d runs never reached %s", r.Seeds, name)
	}
	for _, f := range faultClasses() {
		if r.Counts[injected][f.name] == 0 {
			t.Errorf("%d runs never saw %s", r.Seeds, f.name)
		}
	}
}

// save writes the history of a failed run to the directory -out, as chaos/check reads it.
func save(t *testing.T, r *Result) {
	if *out == "" {
		return
	}
	f, err := os.Create(filepath.Join(*out, fmt.Sprintf("seed-%d.ndjson", r.Options.Seed)))
	if err != nil {
		t.Fatal(err)
	}
	if err := history.WriteAll(f, r.History); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestSeedReplays: the same seed gives the same run, and another seed gives another run.
func TestSeedReplays(t *testing.T) {
	a, b, c := run(t, 3, nil), run(t, 3, nil), run(t, 4, nil)
	if a.Trace != b.Trace || a.Events != b.Events {
		t.Errorf("two runs of a seed differ: %016x and %016x, %d and %d events", a.Trace, b.Trace, a.Events, b.Events)
	}
	if a.Trace == c.Trace {
		t.Errorf("two seeds have the same trace %016x", a.Trace)
	}
}

// TestSameCore: the simulator and the product import the same packages.
func TestSameCore(t *testing.T) {
	for _, same := range []struct{ what, in string }{
		{"raftstore/replica", "raftstore"}, {"raftstore", "kv/node/member"}, {"kv/node/member", "kv/node"},
		{"placement", "kv/node/member"}, {"placement/tso", "kv/node/member"}, {"kv/gateway", "kv/node"},
		{"kv/gateway/admin", "kv/node/member"},
		{"txn/mvcc", "kv/node/member"}, {"encryption", "kv/node/member"}, {"kv/client", "cmd/internal/cli"},
	} {
		for _, dir := range []string{".", "../../" + same.in} {
			if !importsIn(t, dir, "github.com/vipkv/vipkv/"+same.what) {
				t.Errorf("%s does not import %s", dir, same.what)
			}
		}
	}
}

// importsIn tells whether the non-test files of a directory import a package.
func importsIn(t *testing.T, dir, path string) bool {
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if matched, _ := filepath.Match("*_test.go", filepath.Base(file)); matched {
			continue
		}
		f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ImportsOnly)
		if err != nil {
			t.Fatal(err)
		}
		for _, i := range f.Imports {
			if i.Path.Value == strconv.Quote(path) {
				return true
			}
		}
	}
	return false
}

// TestFaultsAreKnown: each fault class has a unique name from the vocabulary, since options refer to it.
func TestFaultsAreKnown(t *testing.T) {
	var names []string
	for _, f := range faultClasses() {
		_, known := vocabulary.Find(f.name)
		if !known || slices.Contains(names, f.name) || f.weight < 1 || f.run == nil {
			t.Errorf("fault %q is not well-formed", f.name)
		}
		names = append(names, f.name)
	}
}
