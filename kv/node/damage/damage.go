// Package damage lets a cluster say which of its nodes have exited because their stores are damaged.
//
// A node that finds damage can no longer write or replicate. So before it exits, it calls Tell. Each node that it
// reaches stores the report in the system range, as soon as that has a leader. The report is a problem in the cluster's
// status, and a metric, until the node starts again or is removed.
//
// A node that finds damage while it starts knows no other nodes yet, and tells nobody. It is reported as down.
//
// How to test it: go test ./kv/node -run BadSector.
package damage

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/problem"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	prefix        = "alarm/node/"
	causeBytesMax = 500
	tellTimeout   = time.Second      // delays the exit of a damaged node
	upkeepEvery   = 10 * time.Second // also the timeout of one round
	retryAfter    = 500 * time.Millisecond
)

// Tell sends a node's report to other nodes. It is best effort.
func Tell(others []grpc.ClientConnInterface, node proto.NodeID, bootEpoch uint64, cause error) {
	ctx, cancel := context.WithTimeout(context.Background(), tellTimeout)
	defer cancel()
	text := cause.Error()
	report := &internalpb.DamageReport{NodeId: uint64(node), BootEpoch: bootEpoch,
		Cause: strings.ToValidUTF8(text[:min(len(text), causeBytesMax)], "?")}
	var calls sync.WaitGroup
	for _, conn := range others {
		calls.Go(func() { _, _ = internalpb.NewDamageClient(conn).Report(ctx, report) })
	}
	calls.Wait()
}

// Config configures Reports. All fields are required.
type Config struct {
	System tenant.SystemKV
	// Member returns the newest known description of a member, or nil if the node was removed or is not known.
	Member func(proto.NodeID) *internalpb.NodeInfo
	// Leads reports whether this node leads the system range.
	Leads func() bool

	ClusterVersion version.Source
	Events         event.Sink
	Logger         *slog.Logger
	Registerer     prometheus.Registerer
}

// Reports receives, stores and shows the reports of damaged nodes. It serves internalpb.Damage.
type Reports struct {
	internalpb.UnimplementedDamageServer
	cfg     Config
	damaged *prometheus.GaugeVec
	wake    chan struct{} // capacity 1: a report has arrived

	mu      sync.Mutex
	pending map[uint64]*internalpb.DamageReport // by node; not yet stored
}

// New returns Reports, which store nothing until Run.
func New(cfg Config) *Reports {
	r := &Reports{cfg: cfg, wake: make(chan struct{}, 1), pending: map[uint64]*internalpb.DamageReport{},
		damaged: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "vipkv_cluster_node_damaged",
			Help: "1 for each node that has exited because its store is damaged. Only the driver's node exports it."},
			[]string{"node", "address"})}
	cfg.Registerer.MustRegister(r.damaged)
	return r
}

// Report implements internalpb.DamageServer.
func (r *Reports) Report(ctx context.Context, report *internalpb.DamageReport) (*internalpb.Empty, error) {
	if from, ok := peering.PeerOf(ctx); !ok || uint64(from.Member.Node) != report.NodeId || len(report.Cause) > causeBytesMax {
		return nil, status.Error(codes.PermissionDenied, "a node may report only its own damage")
	}
	r.cfg.Logger.Error("another node exits because its store is damaged", "node", report.NodeId, "cause", report.Cause)
	if r.cfg.ClusterVersion.Open(version.Lifecycle) {
		r.mu.Lock()
		r.pending[report.NodeId] = report
		r.mu.Unlock()
		wait.Signal(r.wake)
	}
	return &internalpb.Empty{}, nil
}

// Run stores the reports that arrive, keeps the metric current, and deletes outdated reports, until ctx ends.
func (r *Reports) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		round, cancel := context.WithTimeout(ctx, upkeepEvery)
		pause := upkeepEvery
		if !r.storePending(round) {
			pause = retryAfter
		}
		r.review(round)
		cancel()
		paused, cancel := context.WithTimeout(ctx, pause)
		_ = wait.Real{}.Await(paused, r.wake) // the timeout is the usual end
		cancel()
	}
	return nil
}

// storePending reports whether all reports that had arrived are stored.
func (r *Reports) storePending(ctx context.Context) bool {
	r.mu.Lock()
	pending := maps.Clone(r.pending)
	r.mu.Unlock()
	for node, report := range pending {
		if r.store(ctx, report) != nil {
			return false
		}
		r.mu.Lock()
		if r.pending[node] == report {
			delete(r.pending, node)
		}
		r.mu.Unlock()
	}
	return true
}

// store saves a report and emits its event, unless another node has done so.
func (r *Reports) store(ctx context.Context, report *internalpb.DamageReport) error {
	key, stored := fmt.Sprintf("%s%020d", prefix, report.NodeId), new(internalpb.DamageReport)
	value, storedVersion, _, err := r.cfg.System.Get(ctx, key)
	if err != nil || gproto.Unmarshal(value, stored) == nil && stored.BootEpoch >= report.BootEpoch {
		return err
	}
	if value, err = gproto.Marshal(report); err != nil {
		return err
	}
	err = r.cfg.System.Commit(ctx, []tenant.Condition{{Key: key, Version: storedVersion}}, []tenant.Mutation{{Key: key, Value: value}})
	if err == nil {
		r.cfg.Events.Emit(event.Event{Kind: event.Alarm, Node: proto.NodeID(report.NodeId)}, "the node has exited: %s", report.Cause)
	}
	return err
}

// damagedNode is a member whose newest run has ended with a report.
type damagedNode struct {
	*internalpb.NodeInfo
	cause string
}

// read returns the damaged nodes, and the records that are out of date.
func (r *Reports) read(ctx context.Context) (nodes []damagedNode, outdated []tenant.Item, err error) {
	if !r.cfg.ClusterVersion.Open(version.Lifecycle) {
		return nil, nil, nil
	}
	items, err := r.cfg.System.Scan(ctx, prefix)
	if err != nil {
		return nil, nil, fmt.Errorf("read the reports of damage: %w", err)
	}
	for _, item := range items {
		report := new(internalpb.DamageReport)
		if err := gproto.Unmarshal(item.Value, report); err != nil {
			return nil, nil, fmt.Errorf("read %s: %w", item.Key, err)
		}
		if info := r.cfg.Member(proto.NodeID(report.NodeId)); info == nil || info.BootEpoch > report.BootEpoch {
			outdated = append(outdated, item)
		} else {
			nodes = append(nodes, damagedNode{info, report.Cause})
		}
	}
	return nodes, outdated, nil
}

// review sets the metric and deletes outdated reports, if this node leads the system range.
func (r *Reports) review(ctx context.Context) {
	if !r.cfg.Leads() {
		r.damaged.Reset()
		return
	}
	nodes, outdated, err := r.read(ctx)
	if err != nil {
		return // the metric keeps its values until the next round
	}
	r.damaged.Reset()
	for _, n := range nodes {
		r.damaged.WithLabelValues(strconv.FormatUint(n.NodeId, 10), strings.ToValidUTF8(n.ClientAddress, "?")).Set(1)
	}
	for _, item := range outdated {
		_ = r.cfg.System.Commit(ctx, []tenant.Condition{{Key: item.Key, Version: item.Version}}, // the next round tries again
			[]tenant.Mutation{{Key: item.Key, Delete: true}})
	}
}

// Problems describes the damaged nodes for the cluster's status.
func (r *Reports) Problems(ctx context.Context) (problems []*vipkvpb.Problem, err error) {
	nodes, _, err := r.read(ctx)
	for _, n := range nodes {
		problems = append(problems, problem.New(problem.NodeDamaged, n.NodeId, fmt.Sprintf("node %d (%s) has exited because its "+
			"store is damaged (%s); replace it, and then run vipkv node remove %[1]d", n.NodeId, n.ClientAddress, n.cause)))
	}
	return problems, err
}
