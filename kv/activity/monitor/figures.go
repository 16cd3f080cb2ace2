package monitor

import (
	"math"
	"runtime"
	"time"

	"github.com/prometheus/procfs"

	"github.com/vipkv/vipkv/raftstore/engine"
)

// reading is the state of a node at the end of a step.
type reading struct {
	at                      time.Time
	store                   engine.Metrics
	cpuSeconds, memoryBytes float64 // NaN on a system without /proc
	goroutines, onlineUsers int
	inProgress              int
	uptime                  time.Duration
	slow, shed              uint64 // slow and shed calls since the start
	// The calls of the step.
	all            tally
	received, sent uint64
}

func (m *Monitor) read() reading {
	r := reading{at: time.Now(), store: m.cfg.Store(), goroutines: runtime.NumGoroutine(), slow: m.slow.Load(),
		inProgress: m.cfg.InProgress(), uptime: time.Since(m.started), shed: m.cfg.Shed(),
		onlineUsers: m.cfg.OnlineUsers(), cpuSeconds: math.NaN(), memoryBytes: math.NaN()}
	if self, err := procfs.Self(); err == nil {
		if stat, err := self.Stat(); err == nil {
			r.cpuSeconds, r.memoryBytes = stat.CPUTime(), float64(stat.ResidentMemory())
		}
	}
	return r
}

// counting says how a figure follows from readings.
type counting int

const (
	level     counting = iota // it is the value that was read
	perStep                   // the value is an amount in the step; the figure is its rate
	fromStart                 // the value is an amount since the node started; the figure is its rate
)

// figure describes a series of GetFigures.
type figure struct {
	name, unit string
	counting   counting
	read       func(*reading) float64
}

func figures() []figure {
	return []figure{
		{"calls", "1/s", perStep, func(r *reading) float64 { return float64(r.all.calls) }},
		{"errors", "1/s", perStep, func(r *reading) float64 { return float64(r.all.errors) }},
		{"throttled", "1/s", perStep, func(r *reading) float64 { return float64(r.all.throttled) }},
		{"slow_calls", "1/s", fromStart, func(r *reading) float64 { return float64(r.slow) }},
		{"received", "bytes/s", perStep, func(r *reading) float64 { return float64(r.received) }},
		{"sent", "bytes/s", perStep, func(r *reading) float64 { return float64(r.sent) }},
		{"cpu", "cores", fromStart, func(r *reading) float64 { return r.cpuSeconds }},
		{"memory", "bytes", level, func(r *reading) float64 { return r.memoryBytes }},
		{"goroutines", "count", level, func(r *reading) float64 { return float64(r.goroutines) }},
		{"store", "bytes", level, func(r *reading) float64 { return float64(r.store.DiskBytes) }},
		{"disk_free", "bytes", level, func(r *reading) float64 { return float64(r.store.DiskFreeBytes) }},
		{"disk_total", "bytes", level, func(r *reading) float64 { return float64(r.store.DiskTotalBytes) }},
		{"compaction_debt", "bytes", level, func(r *reading) float64 { return float64(r.store.CompactionDebtBytes) }},
		{"compacted", "bytes/s", fromStart, func(r *reading) float64 { return float64(r.store.CompactedBytes) }},
		{"write_stalls", "1/s", fromStart, func(r *reading) float64 { return float64(r.store.WriteStalls) }},
		{"cache_hits", "1/s", fromStart, func(r *reading) float64 { return float64(r.store.CacheHits) }},
		{"cache_misses", "1/s", fromStart, func(r *reading) float64 { return float64(r.store.CacheMisses) }},
		{"online_users", "count", level, func(r *reading) float64 { return float64(r.onlineUsers) }},
		{"in_progress", "count", level, func(r *reading) float64 { return float64(r.inProgress) }},
		{"uptime", "seconds", level, func(r *reading) float64 { return r.uptime.Seconds() }},
		{"shed", "1/s", fromStart, func(r *reading) float64 { return float64(r.shed) }},
	}
}

// means returns the figures of the step between two readings.
func means(before, after *reading, tookMs int64) (out []float32) {
	for _, f := range figures() {
		v := f.read(after)
		if f.counting == fromStart {
			v = max(v-f.read(before), 0)
		}
		if f.counting != level {
			v *= 1000 / float64(tookMs)
		}
		out = append(out, float32(v))
	}
	return out
}
