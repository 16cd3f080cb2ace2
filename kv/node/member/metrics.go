package member

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// gauge is a metric that is computed from a T at each scrape.
type gauge[T any] struct {
	desc *prometheus.Desc
	read func(T) float64
}

func newGauge[T any](name, help string, read func(T) float64) gauge[T] {
	return gauge[T]{prometheus.NewDesc("vipkv_"+name, help, nil, nil), read}
}

// gauges is a set of metrics that are all computed from the same T. It implements prometheus.Collector.
type gauges[T any] struct {
	// get returns false while no T is known. Collect then leaves the metrics out.
	get func() (T, bool)
	all []gauge[T]
	// counters are exported with the type counter.
	counters []gauge[T]
}

// Describe implements prometheus.Collector.
func (g *gauges[T]) Describe(out chan<- *prometheus.Desc) {
	for _, m := range slices.Concat(g.all, g.counters) {
		out <- m.desc
	}
}

// Collect implements prometheus.Collector.
func (g *gauges[T]) Collect(out chan<- prometheus.Metric) {
	v, ok := g.get()
	for _, m := range g.all {
		if ok {
			out <- prometheus.MustNewConstMetric(m.desc, prometheus.GaugeValue, m.read(v))
		}
	}
	for _, m := range g.counters {
		if ok {
			out <- prometheus.MustNewConstMetric(m.desc, prometheus.CounterValue, m.read(v))
		}
	}
}

// RegisterMetrics registers the metrics of this node's clock, store, garbage collection and reads. It also
// registers the metrics of the cluster's health, as last reported by the placement driver. docs/operate/monitoring.md says
// which metrics to alert on.
func (m *Member) RegisterMetrics(r prometheus.Registerer) {
	m.registerClock(r)
	m.garbage.register(r)
	m.registerCaches(r)
	m.registerTurns(r)
	m.registerFairness(r)
	m.registerOverload(r)
	r.MustRegister(newPoolMetrics(&m.load))
	m.registerFollowers(r)
	r.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "vipkv_gateway_forwarded_calls_total", Help: "Calls with which this node has sent commands to the ranges of other nodes.",
	}, func() float64 { return float64(m.rangeClient.forwarded.Load()) }))
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_cluster_version", Help: "The cluster's version, as this node knows it.",
	}, func() float64 { return float64(m.Version()) }), prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_gc_safe_point_age_seconds",
		Help: "Age of the oldest safe point in this node's last round of garbage collection; 0 before the first.",
	}, func() float64 {
		if s := m.garbage.latest.Load(); s != nil {
			return float64(m.ClusterMs()-s.Own.Min().Physical()) / 1000
		}
		return 0
	}))
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_node_slow", Help: "1 while this node leads no ranges because it was starved of CPU.",
	}, func() float64 {
		if m.Slow() {
			return 1
		}
		return 0
	}))
	type health = *internalpb.ClusterHealth
	count := func(name, help string, read func(health) uint32) gauge[health] {
		return newGauge("cluster_"+name, help, func(h health) float64 { return float64(read(h)) })
	}
	r.MustRegister(&gauges[health]{get: m.reporter.clusterHealth, all: []gauge[health]{
		count("nodes", "Members of the cluster.", health.GetNodes),
		count("live_nodes", "Nodes that report to the placement driver.", health.GetLiveNodes),
		count("ranges", "Ranges of the cluster.", health.GetRanges),
		count("ranges_without_leader", "Ranges that can be neither read nor written.",
			health.GetWithoutLeader),
		count("ranges_without_quorum", "Ranges with too few live replicas to elect a leader.",
			health.GetWithoutQuorum),
		count("ranges_under_replicated", "Ranges with fewer live replicas than they should have.",
			health.GetUnderReplicated),
	}})
	r.MustRegister(newSurvivalMetrics(m.reporter.clusterHealth))
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_cluster_report_age_seconds",
		Help: "Age of the vipkv_cluster metrics: the time since the placement driver last answered.",
	}, func() float64 {
		silence, _ := m.reporter.sinceLastAnswer()
		return silence.Seconds()
	}))
	size := func(name, help string, read func(engine.Metrics) uint64) gauge[engine.Metrics] {
		return newGauge("store_"+name, help, func(e engine.Metrics) float64 { return float64(read(e)) })
	}
	r.MustRegister(&gauges[engine.Metrics]{
		get: func() (engine.Metrics, bool) { return m.cfg.Engine.Metrics(), true },
		all: []gauge[engine.Metrics]{
			size("bytes", "Size of the store's files.",
				func(e engine.Metrics) uint64 { return e.DiskBytes }),
			size("disk_free_bytes", "Free space on the store's file system.",
				func(e engine.Metrics) uint64 { return e.DiskFreeBytes }),
			size("disk_bytes", "Size of the store's file system.",
				func(e engine.Metrics) uint64 { return e.DiskTotalBytes }),
			size("compaction_debt_bytes", "Estimate of what compactions have yet to write.",
				func(e engine.Metrics) uint64 { return e.CompactionDebtBytes }),
			size("read_amplification", "Sorted runs that a read may have to consult.",
				func(e engine.Metrics) uint64 { return e.ReadAmplification }),
			size("cache_bytes", "Memory used by the cache of blocks.",
				func(e engine.Metrics) uint64 { return e.CacheBytes }),
			size("scrub_left_bytes", "Size of the tables that the scrub has yet to verify; 0 between two scrubs.",
				func(e engine.Metrics) uint64 { return e.Scrub.GetTotalBytes() - e.Scrub.GetDoneBytes() }),
			size("scrub_left_seconds", "Estimate of the time that the scrub has left; 0 if unknown.",
				func(e engine.Metrics) uint64 { return uint64(e.Scrub.GetLeftMs() / 1000) }),
		},
		counters: []gauge[engine.Metrics]{
			size("compacted_bytes_total", "Bytes written by compactions.",
				func(e engine.Metrics) uint64 { return e.CompactedBytes }),
			size("write_stalls_total", "Times that writes were stopped to let flushes or compactions catch up.",
				func(e engine.Metrics) uint64 { return e.WriteStalls }),
			size("cache_hits_total", "Blocks that were found in the cache.",
				func(e engine.Metrics) uint64 { return e.CacheHits }),
			size("cache_misses_total", "Blocks that were read from files.",
				func(e engine.Metrics) uint64 { return e.CacheMisses }),
			size("rows_written_total", "Rows written to the engine or deleted, including those of the Raft logs.",
				func(e engine.Metrics) uint64 { return e.RowsWritten }),
			size("rows_read_total", "Rows that iterators of the engine have visited.",
				func(e engine.Metrics) uint64 { return e.RowsRead }),
			size("seeks_total", "Searches for a key in the engine.",
				func(e engine.Metrics) uint64 { return e.Seeks }),
			size("disk_waits_total", "Times that a command waited for a read from the disk, and let others run meanwhile.",
				func(e engine.Metrics) uint64 { return e.DiskWaits }),
			size("direct_syncs_total", "Syncs of the write-ahead log that bypassed the page cache. If it stays 0, the node's log says why.",
				func(e engine.Metrics) uint64 { return e.DirectSyncs }),
		}})
}

// registerFollowers adds the metrics of follower reads.
func (m *Member) registerFollowers(r prometheus.Registerer) {
	r.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "vipkv_follower_reads_total",
		Help: "Follower reads that replicas of this node have answered.",
	}, func() float64 { n, _ := m.executor.FollowerReads(); return float64(n) }))
	r.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "vipkv_follower_reads_forwarded_total",
		Help: "Follower reads sent to the leader because this node's replica could not answer.",
	}, func() float64 { _, n := m.executor.FollowerReads(); return float64(n) }))
}
