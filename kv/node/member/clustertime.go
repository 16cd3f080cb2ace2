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
		answerMs  int64 // the cluster's time in the last answer; 0: no answer yet
		arrivedMs int64 // monotonicMs when that answer arrived
		certain   bool  // false if the answer was provisional
		leadMs    int64 // answerMs minus the calendar
		sinceMs   int64 // the calendar when that lead last grew
		aheadMs   int64 // the latest HeartbeatResponse.AheadMs that was present
		compared  bool  // the last answer had one
	}
}

// observe records the cluster's time from a heartbeat response. A newly started oracle reports a provisional time,
// which may still jump, until enough nodes have reported their clocks. After that its time is certain (see
// tso.Oracle.Time). If this node already has a certain time from an earlier oracle, observe ignores a provisional time.
// The node keeps its estimate, and sends it to the new oracle in the next heartbeat.
func (t *clusterTime) observe(resp *internalpb.HeartbeatResponse) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if resp.ClusterMs == 0 || resp.ClusterMsProvisional && t.mu.certain {
		return
	}
	t.mu.answerMs, t.mu.arrivedMs = resp.ClusterMs, t.monotonicMs()
	t.mu.certain = !resp.ClusterMsProvisional
	t.mu.leadMs, t.mu.sinceMs, t.mu.compared = resp.LeadMs, resp.LeadSinceMs, resp.AheadMs != nil
	if t.mu.compared {
		t.mu.aheadMs = *resp.AheadMs
	}
}

// read returns the cluster's time in milliseconds since 1970, or the wall clock's time if the oracle has not
// answered yet. It also returns how far that is ahead of the calendar, and of the nodes' clocks.
func (t *clusterTime) read() (nowMs, leadMs, aheadMs int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.answerMs == 0 {
		return t.wallMs(), 0, 0
	}
	nowMs, aheadMs = t.estimateLocked(), t.mu.aheadMs
	if !t.mu.compared { // the oracle has not checked its time, so this node's clock stands in for the others
		aheadMs = max(aheadMs, nowMs-t.wallMs())
	}
	return nowMs, t.mu.leadMs, aheadMs
}

// estimateLocked returns the time in the last answer plus the time since then.
func (t *clusterTime) estimateLocked() int64 {
	return t.mu.answerMs + t.monotonicMs() - t.mu.arrivedMs
}

// reading returns this node's wall clock and its estimate of the cluster's time, to be reported to the oracle.
// ClusterMs is 0 unless the estimate is certain.
func (t *clusterTime) reading(node proto.NodeID) tso.Reading {
	r := tso.Reading{Node: node, WallMs: t.wallMs()}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.certain {
		r.ClusterMs = t.estimateLocked()
	}
	return r
}

// ClusterMs returns this node's estimate of the cluster's time, in milliseconds since 1970. A request id must contain
// this time, because the cluster checks the id's age against its own time. Before the placement driver's first answer,
// ClusterMs returns the wall clock's time.
func (m *Member) ClusterMs() int64 {
	nowMs, _, _ := m.time.read()
	return nowMs
}

// CalendarMs is ClusterMs without the lead that wrong clocks have left. Use it with dates from outside, such as the expiry of a
// token. An administrator can set it back.
func (m *Member) CalendarMs() int64 {
	nowMs, leadMs, _ := m.time.read()
	return nowMs - leadMs
}

// Lead returns how far the cluster's time is ahead of the calendar, and the calendar when that lead last grew. sinceMs is 0
// without a lead, and if the placement driver is too old to know it.
func (m *Member) Lead() (leadMs, sinceMs int64) {
	m.time.mu.Lock()
	defer m.time.mu.Unlock()
	return m.time.mu.leadMs, m.time.mu.sinceMs
}

// EarliestMs returns the calendar, or the time of most nodes' clocks if that is earlier. Either may be the wrong one, so
// use it for decisions that cannot be undone.
func (m *Member) EarliestMs() int64 {
	nowMs, leadMs, aheadMs := m.time.read()
	return nowMs - max(leadMs, aheadMs)
}

// registerClock adds the metrics of the clock's offset and of the lead.
func (m *Member) registerClock(r prometheus.Registerer) {
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_node_clock_offset_seconds",
		Help: "How far this node's wall clock is ahead of the cluster's calendar (negative if behind).",
	},
		func() float64 { return float64(m.time.wallMs()-m.CalendarMs()) / 1000 }))
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_cluster_time_lead_seconds",
		Help: "How far the times of new versions and records are ahead of the calendar, after wrong clocks.",
	}, func() float64 {
		_, leadMs, _ := m.time.read()
		return float64(leadMs) / 1000
	}))
}
