// Package verify compares the replicas of ranges in a running cluster, and gets rid of one that differs.
//
// It finds data that is wrong although its checksums are right. Damaged files are the engine's matter.
//
// The life of one check, which the range's leader runs (Verifier.check):
//
//  1. Each replica's store pins a view (Pin). That wakes no replica.
//  2. If the views have different applied indexes, or a replica is ingesting a table, the leader logs a checkpoint. Each store replaces its view by one
//     that ends at this entry.
//  3. Each store hashes the range's data and replicated state in its view, at a limited rate (Digest).
//  4. judge compares the digests. A replica that differs from a majority of the voters is marked (Quarantine), and an
//     alarm is saved in the system range. Without a majority there is only the alarm.
//  5. The store of a quarantined replica asks the leader to remove it (Evict), until it is gone. The placement driver
//     then adds a new replica, on the same store if there is no other.
//
// Invariants:
//
//	I1. Only digests of the same applied index are compared. The index comes from the view that was hashed.
//	I2. A replica that has yielded keys is not compared.
//	I3. A replica is removed only after a majority of the other voters has stored a new entry.
//	I4. All views are closed when Run returns.
//
// Run owns two goroutines: one checks the ranges that are due, the other evicts, frees old pins and counts alarms.
// pins.mu is also taken by the store's workers, so it is never held while waiting.
//
// How to test it: go test ./kv/node/verify, and go test ./kv/node -run Verif.
package verify

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/byterate"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// Config configures a Verifier. All fields are required.
type Config struct {
	Self   proto.StoreID
	Store  *raftstore.Calls
	Engine engine.Engine
	// Dial returns the connection to the node of another store.
	Dial func(proto.StoreID) (grpc.ClientConnInterface, error)
	// Lookup returns the locations of up to limit ranges, from the one that holds key on.
	Lookup func(ctx context.Context, key []byte, limit int) ([]*internalpb.RangeLocation, error)
	// System holds the alarms.
	System tenant.SystemKV
	// NowMs returns the cluster's time, in milliseconds since 1970.
	NowMs func() int64
	// Interval is the time between two checks of a range. RateBytes is the most that this store hashes in a second.
	Interval  time.Duration
	RateBytes uint64
	// Yield waits until the store's gate allows a step of background work.
	Yield func(context.Context) error

	ClusterVersion version.Source
	Events         event.Sink
	Logger         *slog.Logger
	Registerer     prometheus.Registerer
}

// Verifier is a store's part in the comparison of replicas. It serves internalpb.Verifier.
type Verifier struct {
	internalpb.UnimplementedVerifierServer
	cfg      Config
	clock    wait.Real
	interval atomic.Int64     // Config.Interval, or what SetPace has set
	pace     byterate.Limiter // of all digests together
	pins     pins
	schedule schedule
	metrics  metrics
	// wakeChecks and wakeEvictions have capacity 1. Each ends the pause of its loop.
	wakeChecks, wakeEvictions chan struct{}
}

// New returns a Verifier, and registers it for the store's checkpoints.
func New(cfg Config) *Verifier {
	v := &Verifier{cfg: cfg, metrics: newMetrics(cfg.Registerer),
		wakeChecks: make(chan struct{}, 1), wakeEvictions: make(chan struct{}, 1)}
	v.pins.byCheck, v.pins.stopped = map[uint64]*pin{}, make(chan struct{})
	v.SetPace(cfg.Interval, cfg.RateBytes)
	cfg.Store.OnCheckpoint(v.reachCheckpoint)
	return v
}

// SetPace changes Config.Interval and Config.RateBytes.
func (v *Verifier) SetPace(interval time.Duration, rateBytes uint64) {
	v.pace.Set(rateBytes)
	if v.interval.Swap(int64(interval)) != int64(interval) {
		wait.Signal(v.wakeChecks)
	}
}

// Run checks the ranges that this store leads, and has its quarantined replicas removed, until ctx ends.
func (v *Verifier) Run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, v.pins.stop)
	defer stop()
	wait.All(v.clock, func() { v.runChecks(ctx) }, func() { v.runUpkeep(ctx) })
	v.pins.stop()
	v.pins.inUse.Wait() // I4
	return nil
}

// pause waits for the time, or for a signal. It returns false if ctx has ended.
func (v *Verifier) pause(ctx context.Context, d time.Duration, wake chan struct{}) bool {
	limited, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	_ = v.clock.Await(limited, wake) // the timeout is the usual end
	return ctx.Err() == nil
}

// ask calls a method of the Verifier of a store, which may be this one.
func ask[Request, Answer any](ctx context.Context, v *Verifier, store proto.StoreID,
	remote func(internalpb.VerifierClient, context.Context, Request, ...grpc.CallOption) (Answer, error),
	local func(context.Context, Request) (Answer, error), req Request,
) (answer Answer, err error) {
	if store == v.cfg.Self {
		answer, err = local(ctx, req)
		return answer, rpcerr.Decode(err)
	}
	conn, err := v.cfg.Dial(store)
	if err != nil {
		return answer, err
	}
	answer, err = remote(internalpb.NewVerifierClient(conn), ctx, req)
	return answer, rpcerr.Decode(err)
}

type metrics struct {
	checks              *prometheus.CounterVec
	bytes               prometheus.Counter
	quarantined, alarms prometheus.Gauge
}

func newMetrics(r prometheus.Registerer) metrics {
	m := metrics{
		checks: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "vipkv_verify_checks_total",
			Help: "Comparisons of replicas that this node has led, by result."}, []string{"result"}),
		bytes: prometheus.NewCounter(prometheus.CounterOpts{Name: "vipkv_verify_read_bytes_total",
			Help: "Bytes that this node has hashed to compare replicas."}),
		quarantined: prometheus.NewGauge(prometheus.GaugeOpts{Name: "vipkv_verify_quarantined_replicas",
			Help: "Replicas on this node that differ from a majority, and wait for their replacement."}),
		alarms: prometheus.NewGauge(prometheus.GaugeOpts{Name: "vipkv_verify_alarms",
			Help: "Ranges whose replicas have differed and not been found equal since. 0 except on the driver's node."}),
	}
	r.MustRegister(m.checks, m.bytes, m.quarantined, m.alarms)
	for _, result := range []string{"equal", "incomplete", "diverged", "undecided"} {
		m.checks.WithLabelValues(result)
	}
	return m
}
