//go:build linux

package overload_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/workload/offer"
)

// TestCrowd measures a quiet tenant beside many equally loud ones, whose callers wait. As in make neighbour, the nodes may use
// all cores.
func TestCrowd(t *testing.T) {
	const callers, window, settle = 768, 7 * time.Second, 3 * time.Second
	p := newPrograms(t)
	table := []string{"| loud tenants | quiet p99 alone, ms | beside them, ms | ratio | their appends/s alone | share that they keep |", "|" + strings.Repeat("---|", 6)}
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
			alone := func(run int) float64 { return results["quiet"][run].Quiet.P99.Seconds() * 1000 }
			beside := func(run int) float64 { return results["both"][run].Quiet.P99.Seconds() * 1000 }
			free := func(run int) float64 { return results["loud"][run].Loud.Served }
			table = append(table, fmt.Sprintf("| %d | %.1f | %.1f | %.1f | %.0f | %.2f |", tenants, median(alone), median(beside),
				median(func(run int) float64 { return beside(run) / alone(run) }), median(free),
				median(func(run int) float64 { return results["both"][run].Loud.Served / free(run) })))
		})
	}
	t.Log("\n" + strings.Join(table, "\n"))
}
