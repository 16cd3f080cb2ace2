//go:build !race

package bubble_test

import (
	"maps"
	"math"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/suite/scale"
)

const scaleCostsFile = "testdata/costs_scale.json"

// costOn starts a cluster, lets window prepare it, and measures the window that it returns.
func costOn(t *testing.T, cfg scale.Config, window func(*scale.Cluster) scale.Window) scale.Cost {
	t.Helper()
	cfg.Dir = t.TempDir()
	c := sure(scale.Start(t.Context(), cfg))(t)
	defer func() { must(t, c.Close()) }()
	return sure(c.Measure(t.Context(), window(c)))(t)
}

func randomSends(c *scale.Cluster, rate float64, length time.Duration) scale.Window {
	return scale.Window{Op: c.Send, Length: length, Load: measure.Load{Rate: rate, Random: true, WarmUp: length / 2}}
}

// scaleCosts returns counts of the benchmark scale, from smaller clusters with less load.
func scaleCosts(t *testing.T) map[string]float64 {
	delivered := func(nodes int) scale.Cost {
		return costOn(t, scale.Config{Nodes: nodes, Ranges: nodes, Rooms: 20 * nodes}, func(c *scale.Cluster) scale.Window {
			must(t, c.GoOnline(t.Context()))
			return randomSends(c, 250*float64(nodes), 300*time.Millisecond)
		})
	}
	apart := func(cfg scale.Config, callers int) scale.Cost {
		cfg.Nodes, cfg.RoundTrip = 3, 40*time.Millisecond
		return costOn(t, cfg, func(c *scale.Cluster) scale.Window {
			must(t, c.LeadApart(t.Context()))
			w := scale.Window{Op: c.Commit, Length: 2 * time.Second, Load: measure.Load{Callers: callers, WarmUp: time.Second}}
			if cfg.Rooms > 0 {
				w.Op = c.Send
			}
			return w
		})
	}
	three, six := delivered(3), delivered(6)
	spread := costOn(t, scale.Config{Nodes: 3, Ranges: 250, Rooms: 250}, func(c *scale.Cluster) scale.Window {
		return randomSends(c, 600, 1800*time.Millisecond) // each store is busy enough to gather, but its ranges rest at times
	})
	return map[string]float64{
		"delivered send on six nodes: pushed changes":       six.Pushed,
		"delivered send on six nodes: bytes against three":  six.Bytes / three.Bytes,
		"send over 250 ranges: Raft messages":               spread.RaftMessages,
		"send of 32 callers between regions: round trips":   apart(scale.Config{Ranges: 1, Rooms: 300}, 32).RoundTrips,
		"commit in two ranges between regions: round trips": apart(scale.Config{Ranges: 2, Keys: 40_000}, 1).RoundTrips,
		"commit of 32 callers between regions: round trips": apart(scale.Config{Ranges: 2, Keys: 4000}, 32).RoundTrips,
	}
}

// More nodes, more ranges and longer distances must not cost more than scaleCostsFile says. make costs WRITE=1 writes that file.
func TestCostsAtScale(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: it starts six clusters")
	}
	inBubble(t, func(t *testing.T) {
		debug.SetGCPercent(400)
		runtime.GOMAXPROCS(1) // the batches must not depend on this machine's CPUs
		got := scaleCosts(t)
		for name, figure := range got {
			got[name] = math.Round(figure*100) / 100
		}
		allowed := allowedCosts(t, scaleCostsFile, got)
		for _, name := range slices.Sorted(maps.Keys(got)) {
			if t.Logf("%s: %v", name, got[name]); above(got[name], allowed[name]) {
				t.Errorf("%s is %v, but %s allows %v", name, got[name], scaleCostsFile, allowed[name])
			}
		}
	})
}
