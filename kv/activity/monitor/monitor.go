package monitor

import (
	"context"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"

	"github.com/vipkv/vipkv/kv/activity/monitor/calllog"
	"github.com/vipkv/vipkv/kv/activity/report"
	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/callinfo"
	"github.com/vipkv/vipkv/proto/phase"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/engine"
)

const (
	// A node with more than busyCallsPerSecond times one call in sampleEvery.
	busyCallsPerSecond = 200
	sampleEvery        = 32
	// Calls are counted in shardCount shards, by tenant. Each shard counts at most shardTenantsMax tenants in a step.
	shardCount      = 16
	shardTenantsMax = 1024
)

// Config configures a Monitor. All fields are required, except Export.
type Config struct {
	Node proto.NodeID
	// NowMs returns the cluster's time, so that the steps of all nodes line up.
	NowMs func() int64
	// Store returns the statistics of the node's engine.
	Store func() engine.Metrics
	// OnlineUsers returns the number of users whose inboxes are watched on the node.
	OnlineUsers func() int
	// InProgress returns the number of tenants' calls that have not ended, except those that wait by design.
	InProgress func() int
	// Reports gets each call.
	Reports *report.Recorder
	// Shed returns the number of calls that were shed since the node started.
	Shed func() uint64
	// HashSecret is a secret that all nodes share. The hashes of keys derive from it.
	HashSecret []byte
	// Calls keeps the failed and slow calls.
	Calls *calllog.Log
	// Export receives the calls that came with a sampled header traceparent. It must not block.
	Export     func(callinfo.TraceParent, *vipkvpb.TimedCall)
	Registerer prometheus.Registerer
}

// Monitor keeps one node's figures. It implements admission.Monitor, and the service Figures for other nodes.
type Monitor struct {
	internalpb.UnimplementedFiguresServer
	cfg     Config
	rules   map[string]authz.Rule
	shards  [shardCount]shard
	started time.Time
	history history
	copies  copies
	slow    atomic.Uint64 // the number of slow calls
	metrics *metrics
}

// shard holds the tallies of the step in progress.
type shard struct {
	timeAll atomic.Bool // the node is not busy, or the shard had a slow call in this or the previous step

	sync.Mutex
	methods        tallies[string]
	tenants        tallies[uint32]
	phases         [phase.Count]tally
	received, sent uint64
	full           bool // a tenant has found no room
	slow           bool // a call was slow
}

// New returns a monitor without figures.
func New(cfg Config) *Monitor {
	m := &Monitor{cfg: cfg, rules: authz.Rules(), started: time.Now()}
	for i := range m.shards {
		m.shards[i].methods, m.shards[i].tenants = tallies[string]{}, tallies[uint32]{}
		m.shards[i].timeAll.Store(true)
	}
	for _, f := range figures() {
		m.history.values = append(m.history.values, f.name)
	}
	m.metrics = newMetrics(m)
	return m
}

// Sample implements admission.Monitor.
func (m *Monitor) Sample(t proto.TenantID) int {
	switch {
	case m.shards[t%shardCount].timeAll.Load():
		return 1
	case rand.Uint32()%sampleEvery == 0:
		return sampleEvery
	}
	return 0
}

// waits reports whether the call's duration is the caller's choice.
func waits(e *admission.Ended) bool {
	inbox, _ := e.Request.(*vipkvpb.InboxRequest)
	return e.Stream || inbox.GetWaitMs() > 0 || e.Method == vipkvpb.KV_Lock_FullMethodName || e.Method == vipkvpb.Watch_Changes_FullMethodName
}

// phasesOf returns the time of each phase of a timed call, including phase.Other.
func phasesOf(e *admission.Ended) [phase.Count]int64 {
	ns, rest := e.Times.Nanos(), int64(e.Took)
	for _, n := range ns {
		rest -= n
	}
	ns[phase.Other] += max(rest, 0)
	return ns
}

// addCall counts a call. A refusal takes next to no time, and would hide the latency of the calls that were served.
func (t *tally) addCall(e *admission.Ended, took time.Duration, timed bool) {
	t.calls++
	switch e.Code {
	case codes.Unknown, codes.Unavailable, codes.DeadlineExceeded, codes.Internal, codes.DataLoss:
		t.errors++
	case codes.ResourceExhausted:
		t.throttled++
	}
	if timed && e.Code != codes.ResourceExhausted && !e.OverQuota {
		t.Observe(took, 1)
	}
}

// Record implements admission.Monitor.
func (m *Monitor) Record(e admission.Ended) {
	timed := !waits(&e)
	m.cfg.Reports.Record(&e, !timed)
	slow := timed && e.Took >= slowThreshold
	s := &m.shards[e.Tenant%shardCount]
	s.Lock()
	s.slow = s.slow || slow
	s.received += uint64(e.Received)
	s.sent += uint64(e.Sent)
	s.methods.of(e.Method).addCall(&e, e.Took, timed)
	if len(s.tenants) < shardTenantsMax || s.tenants[uint32(e.Tenant)] != nil {
		s.tenants.of(uint32(e.Tenant)).addCall(&e, e.Latency(), timed)
	} else {
		s.full = true
	}
	if timed && e.Weight > 0 {
		for p, ns := range phasesOf(&e) {
			if ns > 0 {
				s.phases[p].calls += uint64(e.Weight)
				s.phases[p].Observe(time.Duration(ns), uint64(e.Weight))
			}
		}
	}
	s.Unlock()
	if slow {
		s.timeAll.Store(true)
		m.slow.Add(1)
	}
	if e.Trace != nil && !e.Stream {
		e.Trace.Result = m.describe(&e)
		if e.TraceParent.Sampled() && m.cfg.Export != nil {
			m.cfg.Export(e.TraceParent, e.Trace.Result)
		}
	}
}

// operationOf returns "KV/Get" for "/vipkv.v1.KV/Get".
func operationOf(method string) string { return strings.TrimPrefix(method, "/vipkv.v1.") }

// Run ends a step at each multiple of five seconds of the cluster's time, until ctx ends.
func (m *Monitor) Run(ctx context.Context) error {
	previous := m.read()
	for {
		pause := stepMs - m.cfg.NowMs()%stepMs
		if pause < stepMs/10 { // the last pause ended a little early by the cluster's clock
			pause += stepMs
		}
		if (wait.Real{}).Sleep(ctx, time.Duration(pause)*time.Millisecond) != nil {
			return nil
		}
		previous = m.endStep(previous)
	}
}

// drain adds the tallies of from to into, and empties them. It removes those that had no call.
func drain[K comparable](from tallies[K], into func(K) *tally) {
	for k, t := range from {
		if t.calls == 0 {
			delete(from, k)
			continue
		}
		into(k).add(t)
		t.reset()
	}
}

// endStep moves the tallies into the history. It takes the reading at the step's beginning, and returns that at its end.
func (m *Monitor) endStep(previous reading) reading {
	now := m.read()
	methods, tenants, latencies, partial := tallies[string]{}, tallies[uint32]{}, tallies[string]{}, false
	for i := range m.shards {
		s := &m.shards[i]
		s.Lock()
		drain(s.methods, methods.of)
		drain(s.tenants, tenants.of)
		for p := range phase.Count {
			if t := &s.phases[p]; t.calls > 0 {
				latencies.of("phase " + p.String()).add(t)
				m.metrics.addPhase(p, t)
				t.reset()
			}
		}
		now.received, now.sent, partial = now.received+s.received, now.sent+s.sent, partial || s.full
		s.received, s.sent, s.full = 0, 0, false
		s.Unlock()
	}
	for method, t := range methods {
		now.all.add(t)
		if len(t.Buckets) == 0 {
			continue
		}
		kind := "total reads"
		if m.rules[method].Writes {
			kind = "total writes"
		}
		for _, name := range []string{"operation " + operationOf(method), kind, "total all"} {
			latencies.of(name).add(t)
		}
	}
	tookMs := max(now.at.Sub(previous.at).Milliseconds(), 1)
	m.chooseTiming(int64(now.all.calls)*1000 > busyCallsPerSecond*tookMs)
	middle := m.cfg.NowMs() - min(tookMs, stepMs)/2
	m.history.add(middle-middle%stepMs, tookMs, means(&previous, &now, tookMs), latencies, tenants, partial)
	return now
}

// chooseTiming decides which calls the next step times. Slow calls change that only for their shard, so that a tenant
// whose calls are always slow does not make those of all others dearer.
func (m *Monitor) chooseTiming(busy bool) {
	for i := range m.shards {
		s := &m.shards[i]
		s.Lock()
		s.timeAll.Store(!busy || s.slow)
		s.slow = false
		s.Unlock()
	}
}
