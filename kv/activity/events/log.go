// Package events keeps the record of what has happened to the cluster.
//
// Each node collects its events in a bounded buffer (Log.Record), and appends them to one stream of the internal tenant
// (Log.Run). Nothing waits for an event to be stored. While the stream is unavailable, the buffer keeps the events. A
// full buffer drops new ones, and a later event says how many. Events that are still buffered when a node stops are
// lost. A stored event is stored once, because a retry carries the same client ids.
package events

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	streamName = "events/cluster"

	bufferMax    = 8192 // events
	alarmReserve = 256  // further places in the buffer that only alarms may take
	batchMax     = 1000 // events in one append
	textBytesMax = 1024

	gatherTime    = 200 * time.Millisecond // lets the events of a burst share an append
	retryPause    = time.Second
	appendTimeout = 10 * time.Second
)

// Stream is the part of internaltenant.Store that holds the events.
type Stream interface {
	Available() bool
	Append(context.Context, *vipkvpb.AppendRequest, time.Duration) (*vipkvpb.AppendResponse, error)
	Read(context.Context, *vipkvpb.ReadRequest) (*vipkvpb.ReadResponse, error)
}

// Config configures a Log. All fields but Wait and ClusterVersion are required.
type Config struct {
	Node proto.NodeID
	// NowMs returns the cluster's time, in milliseconds since 1970. It must take no lock that a caller of Record holds.
	NowMs          func() int64
	Keep           time.Duration  // the stream's retention
	ClusterVersion version.Source // events have no severity and no tenant before version.Push
	Wait           wait.Scheduler
	Logger         *slog.Logger
	Registerer     prometheus.Registerer
}

// Log stores the events of one node. It is safe for concurrent use.
type Log struct {
	cfg          Config
	keep         atomic.Int64  // a time.Duration
	wake         chan struct{} // capacity 1
	droppedTotal prometheus.Counter

	mu struct {
		sync.Mutex
		buffer  []*vipkvpb.ClusterEvent
		dropped int // since the last event that said so
	}
}

// New returns an empty Log.
func New(cfg Config) *Log {
	cfg.Wait = wait.OrReal(cfg.Wait)
	l := &Log{cfg: cfg, wake: make(chan struct{}, 1), droppedTotal: prometheus.NewCounter(prometheus.CounterOpts{
		Name: "vipkv_events_dropped_total", Help: "Events that this node has dropped because its buffer was full."})}
	cfg.Registerer.MustRegister(l.droppedTotal)
	l.keep.Store(int64(cfg.Keep))
	return l
}

// SetKeep changes Config.Keep. The stream gets the new retention with the next event.
func (l *Log) SetKeep(d time.Duration) { l.keep.Store(int64(d)) }

// Record is an event.Sink.
func (l *Log) Record(e event.Event) {
	stored, limit := l.stamp(e), bufferMax
	if e.Kind == event.Alarm {
		limit += alarmReserve
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.mu.buffer) >= limit {
		l.mu.dropped++
		l.droppedTotal.Inc()
		return
	}
	l.mu.buffer = append(l.mu.buffer, stored)
	wait.Signal(l.wake)
}

func (l *Log) stamp(e event.Event) *vipkvpb.ClusterEvent {
	return &vipkvpb.ClusterEvent{TimeMs: l.cfg.NowMs(), Kind: string(e.Kind), RangeId: uint64(e.Range),
		NodeId: uint64(e.Node), Reporter: uint64(l.cfg.Node), Severity: string(e.Severity), Tenant: e.Tenant,
		Text: strings.ToValidUTF8(e.Text[:min(len(e.Text), textBytesMax)], "?")}
}

// take removes the next batch from the buffer.
func (l *Log) take() []*vipkvpb.ClusterEvent {
	l.mu.Lock()
	n := min(len(l.mu.buffer), batchMax)
	batch := slices.Clone(l.mu.buffer[:n])
	l.mu.buffer = slices.Delete(l.mu.buffer, 0, n)
	dropped := 0
	if len(l.mu.buffer) == 0 {
		dropped, l.mu.dropped = l.mu.dropped, 0
	}
	l.mu.Unlock()
	if dropped > 0 {
		batch = append(batch, l.stamp(event.Event{Kind: event.Cluster, Node: l.cfg.Node, Severity: event.Warning,
			Text: fmt.Sprintf("dropped %d events, because they could not be stored in time; its log has them", dropped)}))
	}
	return batch
}

// Run appends the recorded events to the stream until ctx ends.
func (l *Log) Run(ctx context.Context, s Stream) error {
	for l.cfg.Wait.Await(ctx, l.wake) == nil && l.cfg.Wait.Sleep(ctx, gatherTime) == nil {
		for batch := l.take(); len(batch) > 0 && ctx.Err() == nil; batch = l.take() {
			if err := l.store(ctx, s, batch); err != nil {
				return err
			}
		}
	}
	return nil
}

// store appends a batch. It retries until that succeeds or ctx ends.
func (l *Log) store(ctx context.Context, s Stream, batch []*vipkvpb.ClusterEvent) error {
	var records []*vipkvpb.Record
	id := rand.Text()
	for i, e := range batch {
		if !l.cfg.ClusterVersion.Open(version.Push) {
			e.Severity, e.Tenant = "", ""
		}
		body, err := gproto.Marshal(e)
		if err != nil {
			return fmt.Errorf("encode an event: %w", err)
		}
		records = append(records, &vipkvpb.Record{ClientId: fmt.Sprint(id, i), Body: body})
	}
	for logged := false; ; {
		if s.Available() {
			attempt, cancel := l.cfg.Wait.WithTimeout(ctx, appendTimeout)
			_, err := s.Append(attempt, &vipkvpb.AppendRequest{Stream: []byte(streamName), Records: records},
				time.Duration(l.keep.Load()))
			cancel()
			if err == nil {
				return nil
			}
			if !logged && ctx.Err() == nil {
				l.cfg.Logger.Info("events are not stored yet, trying again", "error", err)
				logged = true
			}
		}
		if l.cfg.Wait.Sleep(ctx, retryPause) != nil {
			return nil
		}
	}
}
