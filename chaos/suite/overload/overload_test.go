//go:build linux

package overload_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/workload/offer"
)

const (
	quarterCore = 0.25
	// The capacity is the rate of this many callers that wait for their answers.
	capacityCallers = 256
	// A new cluster has one leader. Within fullWarmUp, it splits its busy range and spreads the parts, which raises its capacity.
	fullWarmUp = 90 * time.Second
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

// phases returns a warm-up, the capacity and the runs. All loads and results are multiples of this one capacity, so a cluster
// that stays slow after a run gains nothing.
func (r row) phases() []offer.Phase {
	const second = time.Second
	phases := []offer.Phase{{Name: "capacity", Duration: *warmUp + min(*warmUp, 20*second), Settle: *warmUp, Callers: capacityCallers}}
	for range *runs {
		phases = append(phases,
			offer.Phase{Name: "1.3", Duration: 8 * second, Settle: second, Factor: 1.3},
			offer.Phase{Name: "2", Duration: r.deadline + 7*second, Settle: second, Factor: 2},
			offer.Phase{Name: "0.5", Duration: max(5*second, r.deadline), Settle: 2 * second, Factor: 0.5},
			offer.Phase{Name: "recovery", Duration: 5 * second, Settle: second, Callers: capacityCallers, KeepCapacity: true})
	}
	for i := range phases {
		if r.quiet {
			phases[i].QuietRate = quietRate
		}
	}
	return phases
}

// figures cover all runs of a row.
type figures struct {
	capacity float64
	// offered and served are multiples of the capacity, by the name of the phase.
	offered, served map[string]float64
	// Shares of calls: with an unknown outcome at the worse load, failed after the peak, and the quiet tenants' that failed.
	unknown, failedAfter, quietFailed float64
	p99                               time.Duration // of the served calls at twice the capacity, in the worst run
}

func loudRate(r offer.Result) float64 { return r.Loud.Served }

// shares returns which part of all calls had an unknown outcome, and which part did not succeed.
func shares(results []offer.Result, of func(offer.Result) offer.Tally) (unknown, unserved float64) {
	calls := 0.0
	for _, r := range results {
		n := of(r)
		calls, unknown, unserved = calls+float64(n.Calls), unknown+float64(n.Unknown), unserved+float64(n.Shed+n.Unknown+n.Failed)
	}
	return unknown / max(1, calls), unserved / max(1, calls)
}

func summarize(results map[string][]offer.Result) figures {
	f := figures{capacity: results["capacity"][0].Loud.Served, offered: map[string]float64{}, served: map[string]float64{}}
	loud := func(r offer.Result) offer.Tally { return r.Loud }
	for name, at := range results {
		f.offered[name] = measure.Mean(at, func(r offer.Result) float64 { return r.Loud.Offered }) / f.capacity
		f.served[name] = measure.Mean(at, loudRate) / f.capacity
		unknown, _ := shares(at, loud)
		f.unknown = max(f.unknown, unknown)
	}
	_, f.failedAfter = shares(results["0.5"], loud)
	_, f.quietFailed = shares(slices.Concat(results["1.3"], results["2"]), func(r offer.Result) offer.Tally { return r.Quiet })
	for _, r := range results["2"] {
		f.p99 = max(f.p99, r.Loud.P99)
	}
	return f
}

func (r row) measure(t *testing.T, p *programs) figures {
	program := p.sdk
	if r.through == formerSDK {
		program = buildLoad(t, "f0692d4c") // release 0.4.0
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
	table := measure.Table{{"client", "load", "tenants", "clients", "deadline", "capacity, calls/s", "served at 1.3", "served at 2",
		"recovery", "worst p99 at 2, ms", "unknown", "failed afterwards", "quiet tenants' failed"}}
	var lines []line
	for _, r := range rows() {
		if !regexp.MustCompile(*only).MatchString(r.String()) {
			continue
		}
		t.Run(strings.NewReplacer(" | ", ",", " ", "").Replace(r.String()), func(t *testing.T) {
			f, quiet := r.measure(t, p), ""
			if f.failedAfter > *failed {
				t.Errorf("%s of the calls failed after the overload had ended", percent(f.failedAfter))
			}
			if r.quiet {
				quiet = percent(f.quietFailed)
			}
			table.Addf("%s | %.0f | %.2f | %.2f | %.2f | %d | %s | %s | %s", r, f.capacity, f.served["1.3"], f.served["2"],
				f.served["recovery"], f.p99.Milliseconds(), percent(f.unknown), percent(f.failedAfter), quiet)
			if !slices.ContainsFunc(lines, func(l line) bool { return l.name == r.through }) {
				lines = append(lines, line{r.through, f})
			}
		})
	}
	p.report(t, "![Served against offered load](overload.svg)\n\n"+table.String()+
		"\n*Served* and *recovery* are multiples of the capacity. *Recovery* is the rate of the same waiting callers after each overload.\n", chart(lines))
}

func percent(share float64) string {
	if share == 0 {
		return "0"
	}
	return fmt.Sprintf("%.2f %%", 100*share)
}
