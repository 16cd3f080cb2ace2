package raftstore

import (
	"fmt"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"
)

type metrics struct {
	logWrites, logSteps, applyWrites, splits, queueFull, messagesDropped prometheus.Counter
	slowDisk, entriesDropped, messagesReceived                           prometheus.Counter
	snapshotsSent, snapshotsFailed, snapshotsInstalled, snapshotBytes    prometheus.Counter
	tablesIngested, tablesLogged                                         prometheus.Counter
	logSync, apply                                                       prometheus.Histogram
}

func newMetrics(r prometheus.Registerer) *metrics {
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: "vipkv_raftstore_" + name + "_total", Help: help})
		r.MustRegister(c)
		return c
	}
	logSync := prometheus.NewHistogram(prometheus.HistogramOpts{
		Name:    "vipkv_raftstore_log_sync_seconds",
		Help:    "Time to write and sync one batch of the Raft log. Every write waits for this.",
		Buckets: prometheus.ExponentialBuckets(0.0001, 2, 17)})
	apply := prometheus.NewHistogram(prometheus.HistogramOpts{
		Name:    "vipkv_raftstore_apply_seconds",
		Help:    "Time to write one batch that needs no sync. Most such batches apply committed entries.",
		Buckets: prometheus.ExponentialBuckets(0.00001, 2, 20)})
	r.MustRegister(logSync, apply)
	return &metrics{
		logSync:            logSync,
		apply:              apply,
		logWrites:          counter("log_writes", "Batches written to the log, at most one sync each."),
		logSteps:           counter("log_steps", "Log steps that were combined into log writes."),
		applyWrites:        counter("apply_writes", "Batches written to apply committed entries."),
		splits:             counter("splits", "Ranges split by this store."),
		queueFull:          counter("queue_full", "Proposals refused because a queue was full."),
		slowDisk:           counter("slow_disk_ticks", "Ticks at which the disk lagged behind a quorum."),
		messagesReceived:   counter("messages_received", "Raft messages received from other replicas."),
		messagesDropped:    counter("messages_dropped", "Raft messages dropped because a worker was behind."),
		entriesDropped:     counter("entries_dropped", "Messages with entries dropped to limit memory."),
		snapshotsSent:      counter("snapshots_sent", "Range snapshots sent and installed by the receiver."),
		snapshotsFailed:    counter("snapshots_failed", "Range snapshots that were refused or failed."),
		snapshotsInstalled: counter("snapshots_installed", "Range snapshots installed here."),
		tablesIngested:     counter("tables_ingested", "Tables with loaded rows that have reached a replica here outside the log."),
		tablesLogged:       counter("tables_logged", "Writes of loads that this leader has sent through the log, because it could not stage a table."),
		snapshotBytes:      counter("snapshot_sent_bytes", "Bytes of tables sent in range snapshots, uncompressed."),
	}
}

// registerGauges exports the metrics that are read from the store's state.
func (s *Store) registerGauges(r prometheus.Registerer) {
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_raftstore_staged_tables",
		Help: "Tables with loaded rows that this store keeps for their log entries.",
	}, func() float64 { return float64(len(s.staged.Tables())) }))
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_raftstore_workers",
		Help: "Workers among which the store divides its replicas.",
	}, func() float64 { return float64(len(s.workers)) }))
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_raftstore_awake_workers",
		Help: "Workers with a replica that is not idle.",
	}, func() (n float64) {
		for _, w := range s.workers {
			n += float64(min(w.awake.Load(), 1))
		}
		return n
	}))
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_raftstore_unsynced_bytes",
		Help: "Bytes of log entries in memory that are not on the disk yet.",
	}, func() float64 { return float64(s.budget.usedBytes()) }))
	r.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "vipkv_raftstore_support_withdrawals_total",
		Help: "Times that this store stopped treating another as alive, which allows elections.",
	}, func() float64 { return float64(s.liveness.withdrawals.Load()) }))
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_raftstore_awake_replicas",
		Help: "Replicas of ranges that are not idle.",
	}, func() (n float64) {
		for _, w := range s.workers {
			n += float64(w.awake.Load())
		}
		return n
	}))
}

// raftLogger passes raft's messages to the store's log: warnings at level Debug, and errors at level Info. It discards
// raft's debug and info messages. Raft's fatal errors and panics cause a panic.
type raftLogger struct{ log *slog.Logger }

func (l raftLogger) Debug(...any)                {}
func (l raftLogger) Debugf(string, ...any)       {}
func (l raftLogger) Info(...any)                 {}
func (l raftLogger) Infof(string, ...any)        {}
func (l raftLogger) Warning(v ...any)            { l.log.Debug("raft", "text", fmt.Sprint(v...)) }
func (l raftLogger) Warningf(f string, v ...any) { l.log.Debug("raft", "text", fmt.Sprintf(f, v...)) }
func (l raftLogger) Error(v ...any)              { l.log.Info("raft", "text", fmt.Sprint(v...)) }
func (l raftLogger) Errorf(f string, v ...any)   { l.log.Info("raft", "text", fmt.Sprintf(f, v...)) }
func (l raftLogger) Fatal(v ...any)              { panic(fmt.Sprint(v...)) }
func (l raftLogger) Fatalf(f string, v ...any)   { panic(fmt.Sprintf(f, v...)) }
func (l raftLogger) Panic(v ...any)              { panic(fmt.Sprint(v...)) }
func (l raftLogger) Panicf(f string, v ...any)   { panic(fmt.Sprintf(f, v...)) }
