package member

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/placement/tso"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// A node knows the cluster's time from the first answer on, even if its wall clock jumps. It reports that time to
// the oracle only if the answer was not provisional.
func TestClusterTimeIsRemembered(t *testing.T) {
	wall, monotonic := int64(5_000_000), int64(100)
	m := &Member{time: &clusterTime{wallMs: func() int64 { return wall }, monotonicMs: func() int64 { return monotonic }}}
	registry := prometheus.NewRegistry()
	m.registerClock(registry)
	for _, step := range []struct {
		what        string
		answer      int64
		provisional bool
		now, known  int64
	}{
		{"no answer", 0, false, 5_000_000, 0},
		{"the time may still jump", 1000, true, 1000, 0},
		{"nothing new", 0, false, 1000, 0},
		{"a certain answer", 9000, false, 9000, 9000},
		{"a new oracle that does not know the time", 2000, true, 9000, 9000},
		{"a later answer", 9600, false, 9600, 9600},
	} {
		m.time.observe(&internalpb.HeartbeatResponse{ClusterMs: step.answer, ClusterMsProvisional: step.provisional})
		if now, r := m.ClusterMs(), m.time.reading(7); now != step.now ||
			r != (tso.Reading{Node: 7, WallMs: wall, ClusterMs: step.known}) {
			t.Errorf("%s: %d, reading %+v", step.what, now, r)
		}
	}
	wall, monotonic = wall+3600_000, monotonic+50
	if now := m.ClusterMs(); now != 9650 {
		t.Errorf("after 50 ms, in which the clock jumped by an hour: %d", now)
	}
	families, err := registry.Gather()
	if err != nil || len(families) != 2 || families[0].Metric[0].Gauge.GetValue() != 0 || families[1].GetName() != "vipkv_node_clock_offset_seconds" ||
		families[1].Metric[0].Gauge.GetValue() != float64(wall-9650)/1000 {
		t.Errorf("metrics %v, %v", families, err)
	}
}

// An oracle cannot say that its time is ahead if it hears too few clocks, or runs an older release.
func TestUncheckedTimeDeletesNothingAheadOfTheOwnClock(t *testing.T) {
	m := &Member{time: &clusterTime{wallMs: func() int64 { return 5000 }, monotonicMs: func() int64 { return 0 }}}
	for _, step := range []struct {
		ahead *int64
		want  int64
	}{{nil, 5000}, {new(int64), 900_000}, {nil, 5000}, {new(int64(899_000)), 1000}, {nil, 1000}} {
		m.time.observe(&internalpb.HeartbeatResponse{ClusterMs: 900_000, AheadMs: step.ahead})
		if got := m.EarliestMs(); got != step.want {
			t.Errorf("got %d, want %d", got, step.want)
		}
	}
}
