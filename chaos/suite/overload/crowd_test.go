//go:build linux

package overload_test

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/workload/offer"
)

// TestCrowd measures a quiet tenant beside many equally loud ones, whose callers wait. As in make bench CASE=neighbour, the nodes may use
// all cores.
func TestCrowd(t *testing.T) {
	const callers, window, settle = 768, 7 * time.Second, 3 * time.Second
	p := newPrograms(t)
	table := measure.Table{{"loud tenants", "quiet p99 alone, ms", "beside them, ms", "ratio", "their appends/s alone", "share that they keep"}}
	for _, tenants := range []int{12, 50} {
		name := fmt.Sprint("crowd of ", tenants)
		if !regexp.MustCompile(*only).MatchString(name) {
			continue
		}
		t.Run(name, func(t *testing.T) {
			_, spec := p.newCluster(t, 0, tenants, 1)
			spec.URLs, spec.Clients, spec.Workload, spec.Deadline = nil, 1, offer.Appends, 10*time.Second
			for range *runs {
				spec.Phases = append(spec.Phases,
					offer.Phase{Name: "quiet", Duration: window - settle, Settle: time.Second, QuietCaller: true},
					offer.Phase{Name: "both", Duration: window, Settle: settle, QuietCaller: true, Callers: callers},
					offer.Phase{Name: "loud", Duration: window - time.Second, Settle: settle, Callers: callers})
			}
			results := play(t, p.sdk, spec)
			p99 := func(r offer.Result) float64 { return r.Quiet.P99.Seconds() * 1000 }
			alone, beside, free := measure.Mean(results["quiet"], p99), measure.Mean(results["both"], p99), measure.Mean(results["loud"], loudRate)
			table.Addf("%d | %.1f | %.1f | %.1f | %.0f | %.2f", tenants, alone, beside, beside/alone, free, measure.Mean(results["both"], loudRate)/free)
		})
	}
	p.report(t, table.String(), "")
}
