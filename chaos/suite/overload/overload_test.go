//go:build linux

package overload_test

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/workload/offer"
)

var chartFile = flag.String("chart", "", "the file for the chart of served against offered load, as SVG")

const (
	quarterCore = 0.25
	// The capacity is the rate of this many callers that wait for their answers.
	capacityCallers = 256
	// The quiet tenants together make quietRate appends a second, so that each asks for far less than an equal share.
	quietTenants, quietRate = 10, 20
)

// The ways in which a row calls the cluster.
const (
	sdk       = "Go SDK"
	formerSDK = "Go SDK 0.4.0"
	plainHTTP = "HTTP"
)

type row struct {
	through          string
	workload         offer.Workload
	tenants, clients int
	deadline         time.Duration
	quiet            bool // quiet tenants use the same clients
}

func rows() []row {
	const short, long = time.Second, 10 * time.Second
	return []row{
		{sdk, offer.Appends, 50, 1, short, true},
		{sdk, offer.Appends, 1, 1, short, false},
		{sdk, offer.Appends, 50, 16, long, true},
		{sdk, offer.Appends, 1, 16, short, true},
		{sdk, offer.Chat, 50, 16, short, true},
		{sdk, offer.Chat, 1, 1, long, false},
		{formerSDK, offer.Appends, 50, 1, short, false},
		{formerSDK, offer.Appends, 1, 16, long, false},
		{plainHTTP, offer.Appends, 50, 1, short, false},
	}
}

func (r row) String() string {
	return fmt.Sprintf("%s | %s | %d | %d | %.0f s", r.through, r.workload, r.tenants, r.clients, r.deadline.Seconds())
}

// phases returns a warm-up and the runs. The capacity is measured before and after each run, because the machine's speed varies.
func (r row) phases() []offer.Phase {
	const second = time.Second
	peak, capacity := r.deadline+7*second, offer.Phase{Name: "capacity", Duration: 5 * second, Settle: second, Callers: capacityCallers}
	phases := []offer.Phase{{Name: "warm-up", Duration: 5 * second, Callers: capacityCallers}, capacity}
	for range *runs {
		phases = append(phases,
			offer.Phase{Name: "1.3", Duration: 8 * second, Settle: second, Factor: 1.3},
			offer.Phase{Name: "2", Duration: peak, Settle: second, Factor: 2},
			offer.Phase{Name: "0.5", Duration: max(5*second, r.deadline), Settle: 2 * second, Factor: 0.5},
			capacity)
	}
	for i := range phases {
		if r.quiet {
			phases[i].QuietRate = quietRate
		}
	}
	return phases
}

// figures are the medians of a row's runs.
type figures struct {
	capacity float64
	// offered and served are multiples of the capacity, by the name of the phase.
	offered, served map[string]float64
	// Shares of calls: with an unknown outcome at the worse load, failed after the peak, and the quiet tenants' that failed.
	unknown, failedAfter, quietFailed float64
	p99                               time.Duration // of the served calls at twice the capacity
}

// median returns the median of a figure over the runs.
func median(of func(run int) float64) float64 {
	var all []float64
	for run := range *runs {
		all = append(all, of(run))
	}
	slices.Sort(all)
	return (all[len(all)/2] + all[(len(all)-1)/2]) / 2
}

func failures(n offer.Tally) float64 { return float64(n.Shed + n.Unknown + n.Failed) }

func summarize(results map[string][]offer.Result) figures {
	capacity := func(run int) float64 {
		return (results["capacity"][run].Loud.Served + results["capacity"][run+1].Loud.Served) / 2
	}
	f := figures{capacity: median(capacity), offered: map[string]float64{}, served: map[string]float64{}}
	for _, load := range []string{"0.5", "1.3", "2"} {
		at := results[load]
		f.offered[load] = median(func(run int) float64 { return at[run].Loud.Offered / capacity(run) })
		f.served[load] = median(func(run int) float64 { return at[run].Loud.Served / capacity(run) })
		f.unknown = max(f.unknown, median(func(run int) float64 { return float64(at[run].Loud.Unknown) / float64(at[run].Loud.Calls) }))
	}
	f.failedAfter = median(func(run int) float64 {
		return failures(results["0.5"][run].Loud) / float64(results["0.5"][run].Loud.Calls)
	})
	f.quietFailed = median(func(run int) float64 {
		a, b := results["1.3"][run].Quiet, results["2"][run].Quiet
		return (failures(a) + failures(b)) / float64(max(1, a.Calls+b.Calls))
	})
	f.p99 = time.Duration(median(func(run int) float64 { return float64(results["2"][run].Loud.P99) }))
	return f
}

func (r row) measure(t *testing.T, p *programs) figures {
	program := p.sdk
	if r.through == formerSDK {
		program = p.withFormerSDK(t)
	}
	c, spec := p.newCluster(t, quarterCore, r.tenants, quietTenants)
	if r.through != plainHTTP {
		spec.URLs = nil
	}
	spec.Clients, spec.Workload, spec.Deadline, spec.Phases = r.clients, r.workload, r.deadline, r.phases()
	f := summarize(play(t, program, spec))
	ranges, err := c.Ranges(t.Context())
	must(t, err)
	t.Logf("%d ranges, with leaders on %v", len(ranges), ranges.Leaders())
	return f
}

// TestOverload offers nodes with a quarter of a core 1.3 times and twice their capacity, and then half of it.
func TestOverload(t *testing.T) {
	p := newPrograms(t)
	table := []string{"| client | load | tenants | clients | deadline | capacity, calls/s | served at 1.3 | served at 2 | p99 at 2, ms | unknown | " +
		"failed afterwards | quiet tenants' failed |", "|" + strings.Repeat("---|", 12)}
	var lines []line
	for _, r := range rows() {
		if !regexp.MustCompile(*only).MatchString(r.String()) {
			continue
		}
		t.Run(strings.NewReplacer(" | ", ",", " ", "").Replace(r.String()), func(t *testing.T) {
			f, quiet := r.measure(t, p), ""
			if r.quiet {
				quiet = percent(f.quietFailed)
			}
			table = append(table, fmt.Sprintf("| %s | %.0f | %.2f | %.2f | %d | %s | %s | %s |", r, f.capacity, f.served["1.3"], f.served["2"],
				f.p99.Milliseconds(), percent(f.unknown), percent(f.failedAfter), quiet))
			if !slices.ContainsFunc(lines, func(l line) bool { return l.name == r.through }) {
				lines = append(lines, line{r.through, f})
			}
		})
	}
	t.Log("\n" + strings.Join(table, "\n"))
	if *chartFile != "" {
		must(t, os.WriteFile(*chartFile, []byte(chart(lines)), 0o644))
	}
}

func percent(share float64) string {
	if share == 0 {
		return "0"
	}
	return fmt.Sprintf("%.2f %%", 100*share)
}
