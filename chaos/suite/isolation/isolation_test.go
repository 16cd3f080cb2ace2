//go:build linux

package isolation_test

import (
	"flag"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
)

var (
	binary   = flag.String("vipkv", "", "absolute path of the vipkv to measure; empty: the benchmark is skipped")
	base     = flag.String("base", "", "absolute path of another vipkv, which is measured in alternating windows")
	only     = flag.String("rows", "", "regular expression: the rows to measure; empty: all but the extra ones")
	duration = flag.Duration("duration", time.Minute, "the measured time behind each figure; the long rows take ten times as long")
	runs     = flag.Int("runs", 3, "the number of windows into which -duration is divided")
	nodeCPUs = flag.Int("node-cpus", 1, "the CPUs that the nodes share, while the clients have the others; 0: all share all")
	metrics  = flag.String("metrics", "", "regular expression: the nodes' metrics to print after each row")
	report   = flag.String("report", "", "the file for bench -publish")
)

// settle is the time for which a load runs before each of its windows.
const settle = 2 * time.Second

func window() time.Duration { return *duration / time.Duration(*runs) }

// row is a line of a table, which is measured on a cluster of its own.
type row struct {
	name, title string
	layout      layout
	prepare     func(*cluster) trial
}

// trial is a row's measurement on one cluster. After its steps have run, cells returns the results.
type trial struct {
	steps []func()
	cells func() string
}

func latencyRows() []row {
	quiet := group{work: smallPuts, tenants: 4, rate: 100}
	few, chat := group{work: smallPuts, tenants: 4, rate: 20}, group{work: liveChat, tenants: 4, rate: 100}
	distant := layout{roundTrip: 40 * time.Millisecond}
	return []row{
		{"default-1", "one tenant's puts", defaults, beside(quiet, puts(1, 768))},
		{"default-12", "12 tenants' puts", defaults, beside(quiet, puts(12, 768))},
		{"splits", "12 tenants' puts, while ranges split at 8 MiB", layout{splitBytes: "8MiB"}, beside(quiet, puts(12, 768))},
		{"few", "127 callers, beside 20 puts a second", layout{unchanged: true, unpinned: true}, beside(few, puts(1, 127))},
		{"puts-1", "one tenant's puts", layout{}, beside(quiet, puts(1, 768))},
		{"puts-12", "12 tenants' puts", layout{}, beside(quiet, puts(12, 768))},
		{"puts-50", "50 tenants' puts", layout{}, beside(quiet, puts(50, 768))},
		{"scans", "scans of 20,000 keys", layout{}, beside(quiet, one(scans, 32))},
		{"commits", "commits of 20,000 keys", layout{}, beside(quiet, one(commits, 4))},
		{"values", "values of 256 KiB", layout{}, beside(quiet, one(largeValues, 32))},
		{"chat", "12 tenants' puts, beside a live chat", layout{}, beside(chat, puts(12, 768))},
		{"distant", "512 callers, with 40 ms between nodes", distant, beside(quiet, puts(12, 512))},
		{"long-puts", "12 tenants' puts, ten times as long", layout{}, besideLong(quiet, puts(12, 768))},
		{"long-commits", "commits, ten times as long", layout{}, besideLong(quiet, one(commits, 4))},
		{"extra-few", "12 tenants' puts, beside 20 puts a second", layout{}, beside(few, puts(12, 768))},
		{"extra-distant", "128 callers, with 40 ms between nodes", distant, beside(quiet, puts(12, 128))},
		{"extra-steady", "2,000 puts a second", layout{}, beside(quiet, group{work: smallPuts, tenants: 12, rate: 2000})},
		{"extra-quota", "puts beyond a quota", layout{}, beside(quiet, group{work: smallPuts, tenants: 1, callers: 512, quota: 2000})},
		{"extra-mix", "the chat mix of 200 tenants", layout{}, beside(quiet, mixOf200())},
		{"extra-hot-key", "a hot key", layout{}, beside(quiet, one(hotKey, 32))},
		{"extra-hot-value", "one value of 1 MiB", layout{}, beside(quiet, one(hotValue, 32))},
		{"extra-new-keys", "commits of 20,000 of a million keys", layout{}, beside(quiet, one(wideCommits, 4))},
		{"extra-records", "appends of 1,000 records under a long name", layout{}, beside(quiet, one(longAppends, 32))},
		{"extra-unread", "pages that are not read", layout{}, beside(quiet, group{work: unreadPages, tenants: 1, rate: 1600})},
	}
}

func rateRows() []row {
	heavy := group{work: smallPuts, tenants: 1, callers: 256, weight: 4}
	return []row{
		{"alone", "one tenant's puts | `admission-control off`", layout{}, againstNoControl(puts(1, 256))},
		{"mix", "the chat mix of 200 tenants | `admission-control off`", layout{}, againstNoControl(mixOf200())},
		{"weights", "a tenant with weight 4 | one beside it with weight 1", layout{}, together(heavy, puts(1, 256))},
		{"callers", "a tenant with 640 callers | one beside it with 128", layout{}, together(puts(1, 640), puts(1, 128))},
		{"reserved-unused", "an overload beside an unused reservation | no reservation", layout{}, unusedReservation},
	}
}

func puts(tenants, callers int) group {
	return group{work: smallPuts, tenants: tenants, callers: callers}
}
func one(w work, callers int) group { return group{work: w, tenants: 1, callers: callers} }
func mixOf200() group               { return group{work: chatMix, tenants: 200, callers: 256} }

// TestIsolation prints how much loud tenants slow quiet ones down, what they keep of their own rate, and how they share it.
func TestIsolation(t *testing.T) {
	if *binary == "" {
		t.Skip("needs -vipkv: make bench CASE=isolation")
	}
	if *runs < 1 || *duration <= 0 || *nodeCPUs < 0 {
		t.Fatal("-runs and -duration must be positive, and -node-cpus must not be negative")
	}
	selected, err := regexp.Compile(*only)
	must(t, err)
	printed, err := regexp.Compile(*metrics)
	must(t, err)
	complete := *only == "" && *base == "" && *duration >= time.Minute && *nodeCPUs == 1
	commit, kept := measure.CommitOf(*binary), &keptRows{}
	if complete && *report != "" {
		kept = readKeptRows(t, *report+".rows", commit)
	}
	var tables, names []string
	measureRows := func(head string, rows []row) {
		table := measure.Table{strings.Split(head, " | ")}
		for _, r := range rows {
			names = append(names, r.name)
			if line, ok := kept.Lines[r.name]; ok {
				t.Logf("%s is taken from %s", r.name, kept.file)
				table = append(table, line)
			} else if selected.MatchString(r.name) && (*only != "" || !strings.HasPrefix(r.name, "extra-")) {
				lines := len(table)
				if t.Run(r.name, func(t *testing.T) { r.measure(t, &table, printed) }) && len(table) > lines {
					kept.add(t, r.name, table[lines])
				}
			}
		}
		if len(table) > 1 {
			tables = append(tables, table.String())
		}
	}
	measureRows(mixHead, mixRows())
	measureRows(latencyHead, latencyRows())
	measureRows(reservedHead, []row{{"reserved-used", "a quarter of the capacity", layout{}, usedReservation}})
	measureRows(rateHead, rateRows())
	if len(tables) == 0 && !t.Failed() {
		t.Fatalf("-rows matches none of %s", strings.Join(names, ", "))
	}
	proctest.Report(t, *report, complete, measure.Report{Commit: commit, Text: strings.Join(tables, "\n")})
	if kept.file != "" && !t.Failed() {
		must(t, os.Remove(kept.file))
	}
}

// measure adds a line for each build to the table. Each build gets a new cluster, and they take turns.
func (r row) measure(t *testing.T, table *measure.Table, printed *regexp.Regexp) {
	type side struct {
		*cluster
		trial
	}
	var sides []side
	for _, path := range []string{*binary, *base} {
		if path != "" {
			c := newCluster(t, path, r.layout)
			sides = append(sides, side{c, r.prepare(c)})
			c.awaitIdle()
		}
	}
	for step, s := range measure.Alternate(len(sides[0].steps), sides...) {
		s.steps[step]()
	}
	for i, s := range sides {
		table.Addf("%s%s | %s", []string{"", "base: "}[i], r.title, s.cells())
		t.Log(strings.Join((*table)[len(*table)-1], " | "))
		s.logState(printed)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
