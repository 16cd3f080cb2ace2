package node

import (
	"context"
	"runtime"
	"runtime/metrics"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/kv/activity/monitor"
	"github.com/vipkv/vipkv/kv/activity/monitor/calllog"
	"github.com/vipkv/vipkv/kv/activity/monitor/otlp"
	"github.com/vipkv/vipkv/kv/activity/report"
	"github.com/vipkv/vipkv/proto"
)

// monitoring holds the node's figures and the exporter of its traces.
type monitoring struct {
	server  *monitor.Server
	reports *report.Recorder
	loops   []func(context.Context) error
}

// openMonitor sets n.monitor. It starts nothing.
func (n *Node) openMonitor() error {
	n.metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "vipkv_build_info",
		Help: "Always 1. The labels name the node and its build.",
		ConstLabels: prometheus.Labels{"node": strconv.FormatUint(uint64(n.id.Member.Node), 10),
			"version": n.cfg.Version, "go": runtime.Version()},
	}, func() float64 { return 1 }))
	n.metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "vipkv_heap_live_bytes",
		Help: "Bytes of the Go heap that were in use at the last garbage collection."}, liveHeapBytes))
	cfg := monitor.Config{Node: n.id.Member.Node, NowMs: n.member.ClusterMs, Store: n.engine.Metrics,
		HashSecret: n.keyfile.Pepper(), Registerer: n.metrics,
		Shed:        n.shedCalls,
		InProgress:  func() int { return n.admission.InProgress() },
		OnlineUsers: func() int { return n.watches.Online.Users() }}
	cfg.Calls = calllog.New(calllog.Config{FS: n.cfg.FS, Path: n.cfg.FS.PathJoin(n.cfg.DataDir, "calls.jsonl"), NowMs: cfg.NowMs, Logger: n.log,
		Overloaded: func() bool { return n.admission.Overloaded() }})
	n.monitor.loops = append(n.monitor.loops, cfg.Calls.Run)
	if n.cfg.OTLPEndpoint != "" {
		exporter, err := otlp.New(otlp.Config{Endpoint: n.cfg.OTLPEndpoint, Getenv: n.cfg.OTLPGetenv, Node: uint64(cfg.Node),
			Version: n.cfg.Version, Logger: n.log, Registerer: n.metrics})
		if err != nil {
			return err
		}
		cfg.Export, n.monitor.loops = exporter.Export, append(n.monitor.loops, exporter.Run)
	}
	reports := n.reportConfig()
	cfg.Reports = report.NewRecorder(reports)
	cfg.Reports.ExportTenants(n.cfg.MetricsTenants.List())
	n.monitor.server = &monitor.Server{Local: monitor.New(cfg), Others: n.otherMembers}
	n.monitor.reports, n.monitor.server.Reports = cfg.Reports, report.NewReader(reports, n.monitor.server.GatherReports)
	n.monitor.loops = append(n.monitor.loops, n.monitor.server.Local.Run, n.monitor.server.KeepCopies, cfg.Reports.Run)
	return nil
}

func (n *Node) droppedLogLines() prometheus.Collector {
	return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "vipkv_log_lines_dropped_total",
		Help: "Lines that are missing from the node's log, because its reader was too slow or a write failed."}, func() float64 {
		if n.cfg.LogLinesDropped == nil {
			return 0
		}
		return float64(n.cfg.LogLinesDropped())
	})
}

func (n *Node) shedCalls() uint64 {
	counts := n.member.Scheduler().CallCounts()
	return counts.Refused + counts.Unsent
}

func liveHeapBytes() float64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return float64(sample[0].Value.Uint64())
}

func (n *Node) otherMembers() map[proto.NodeID]func() (grpc.ClientConnInterface, error) {
	others := map[proto.NodeID]func() (grpc.ClientConnInterface, error){}
	for _, to := range n.member.Peers().Others(n.id.Member.Node) {
		others[to.Node] = func() (grpc.ClientConnInterface, error) { return n.conns.dial(to) }
	}
	return others
}
