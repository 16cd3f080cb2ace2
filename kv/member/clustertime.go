package member

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/placement/tso"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// clusterTime estimates the cluster's time: the time in the timestamp oracle's last answer plus the time since then
// by a monotonic clock.
type clusterTime struct {
	// wallMs reads the wall clock and monotonicMs a monotonic clock, both in milliseconds.
	wallMs, monotonicMs func() int64

	mu struct {
		sync.Mutex
		ms, at  int64 // the time in the answer, and monotonicMs at its arrival; 0: no answer yet
		certain bool  // false if the answer was provisional
	}
}

// observe records the cluster's time from a heartbeat response. A time is provisional while it may still jump, and
// certain afterwards (see tso.Oracle.Time). A provisional time comes from a new oracle. If this node's estimate is
// already certain, the node keeps it and sends it to that oracle in the next heartbeat.
func (t *clusterTime) observe(resp *internalpb.HeartbeatResponse) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if resp.ClusterMs == 0 || resp.ClusterMsProvisional && t.mu.certain {
		return
	}
	t.mu.ms, t.mu.at, t.mu.certain = resp.ClusterMs, t.monotonicMs(), !resp.ClusterMsProvisional
}

// nowMs returns the cluster's time in milliseconds since 1970, or the wall clock's before the first answer.
func (t *clusterTime) nowMs() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.ms == 0 {
		return t.wallMs()
	}
	return t.estimateLocked()
}

// estimateLocked returns the time in the last answer plus the time since then.
func (t *clusterTime) estimateLocked() int64 { return t.mu.ms + t.monotonicMs() - t.mu.at }

// reading returns this node's clocks for the oracle. ClusterMs is 0 unless the estimate is certain.
func (t *clusterTime) reading(node proto.NodeID) tso.Reading {
	r := tso.Reading{Node: node, WallMs: t.wallMs()}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.certain {
		r.ClusterMs = t.estimateLocked()
	}
	return r
}

// ClusterMs returns this node's estimate of the cluster's time, in milliseconds since 1970. Request ids need it,
// because the cluster compares them with its own time. Before the placement driver's first answer it returns the wall
// clock's time.
func (m *Member) ClusterMs() int64 { return m.time.nowMs() }

// registerClock adds the metric of the clock's offset.
func (m *Member) registerClock(r prometheus.Registerer) {
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_node_clock_offset_seconds",
		Help: "How far this node's wall clock is ahead of the cluster's time; negative: behind.",
	},
		func() float64 { return float64(m.time.wallMs()-m.ClusterMs()) / 1000 }))
}
