package pair

import (
	"context"
	"encoding/hex"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/standby/journal"
	"github.com/vipkv/vipkv/kv/standby/link"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/act"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/safepoint"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// termPause is the time between two looks at whether this node leads the system range.
	termPause = 250 * time.Millisecond
	// retryPause is the pause before a call to another node is repeated.
	retryPause = 50 * time.Millisecond
	// forwardedKey is the metadata of a call that must not be forwarded again.
	forwardedKey = "vipkv-forwarded"
)

// Planner gives access to the placement driver's policies.
type Planner interface {
	PlaceTenant(context.Context, *internalpb.PolicyRecord) (*internalpb.PlacementOfResponse, error)
	PlacementOf(context.Context, *internalpb.PlacementOfRequest) (*internalpb.PlacementOfResponse, error)
}

// Config has the dependencies of a Service. All are required.
type Config struct {
	Self            authority.Member
	MemberAuthority []byte // DER; has signed the nodes' certificates
	KV              tenant.SystemKV
	// EraseHistory deletes all but the newest version of a key of KV.
	EraseHistory func(ctx context.Context, key string) error
	Registry     *tenant.Registry
	Fences       *tenant.Fences
	Journal      *journal.Journal
	Dialer       link.Dialer
	Planner      Planner
	// View lists this cluster's nodes, and Dial connects to one.
	View func(context.Context, *internalpb.ClusterViewRequest) (*internalpb.ClusterViewResponse, error)
	Dial func(proto.StoreID) (grpc.ClientConnInterface, error)
	// Term returns the term in which this node leads the system range, or 0.
	Term func() uint64
	// Now returns a fresh timestamp, and NowMs the cluster's time as this node knows it.
	Now   func(context.Context) (proto.Timestamp, error)
	NowMs func() int64
	// Lead returns how far that time is ahead of the calendar, and the calendar when the lead last grew, or 0. It does not block.
	Lead func() (leadMs, sinceMs int64)
	// AdvanceClock sets the cluster's time forward. This node must lead the system range.
	AdvanceClock func(ctx context.Context, toMs int64) error
	// Backups lists the cluster's backup jobs.
	Backups func(context.Context) (*vipkvpb.ListBackupsResponse, error)
	// Authority returns the authority for clients. Adopt makes the nodes acceptable to another one's clients too.
	Authority func(context.Context) (*internalpb.ClientAuthorityRecord, error)
	Adopt     func(context.Context, *internalpb.ClientAuthorityRecord) error
	// Refresh makes this node notice changed credentials and a changed authority.
	Refresh func(context.Context) error
	// Keys unwraps keys on this node. TryKeys fails if any node cannot.
	Keys    encryption.KeyService
	Codec   *encryption.Codec
	TryKeys func(context.Context, *internalpb.TenantKeys) error
	// Restamp gives the cursors of a promoted tenant's consumers its new origin.
	Restamp func(context.Context, *internalpb.PairRecord) error
	// Eraser and Shred act on the copies that no journal reaches. Shred fails unless it is complete.
	Eraser func() Eraser
	Shred  func(context.Context, *vipkvpb.ShredTenantRequest) error
	// Split, AwaitRoom and SafePoints are those of follow.Config.
	AwaitRoom      func(ctx context.Context, key []byte, bytes, total uint64) error
	Split          func(ctx context.Context, key []byte) error
	SafePoints     func(context.Context) (safepoint.Points, error)
	ClusterVersion version.Source
	Events         event.Sink
	Audit          act.Sink
	Logger         *slog.Logger
}

// Service is one node's part in a pair of clusters. It implements vipkvpb.StandbyServer, admin.Pairs and prometheus.Collector.
type Service struct {
	vipkvpb.UnimplementedStandbyServer
	cfg     Config
	cluster string // this cluster's id
	// Rows have connections of their own, so that a large round delays no other call.
	control *link.Client
	data    lanes
	peer    internalpb.LinkClient // on control
	metrics metrics

	hasPeer   atomic.Bool            // as of the last readPeer
	unchecked atomic.Uint64          // see internalpb.UncheckedSince; it only falls
	driver    atomic.Uint64          // the node that has last answered a forwarded call; 0: unknown
	runner    atomic.Pointer[runner] // nil unless this node leads the system range

	confirmed atomic.Pointer[map[proto.TenantID]proto.Timestamp] // see watchLag
}

// New returns a Service.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, cluster: hex.EncodeToString(cfg.Self.Cluster[:]), metrics: newMetrics()}
	s.control, s.data = link.NewClient(cfg.Dialer, s.Peer), newLanes(cfg.Dialer, s.Peer)
	s.peer = internalpb.NewLinkClient(s.control)
	s.unchecked.Store(math.MaxUint64)
	s.confirmed.Store(new(map[proto.TenantID]proto.Timestamp))
	return s
}

// RegisterForMembers registers the services that the other nodes of this cluster call.
func (s *Service) RegisterForMembers(server grpc.ServiceRegistrar) {
	vipkvpb.RegisterStandbyServer(server, s)
	internalpb.RegisterLinkServer(server, s.Link())
	internalpb.RegisterPairMemberServer(server, memberServer{s: s})
}

// Run works until ctx ends, and then returns nil. Without a peer, it reads one record at the start and in each term.
func (s *Service) Run(ctx context.Context) error {
	defer s.control.Close()
	defer s.data.close()
	var checking sync.WaitGroup
	defer checking.Wait()
	checking.Go(func() { s.awaitCheck(ctx) })
	checking.Go(func() { s.watchLag(ctx) })
	for sleep(ctx, termPause) {
		if term := s.cfg.Term(); term != 0 {
			s.lead(ctx, term)
		}
	}
	return nil
}

// lead runs a runner until a term ends.
func (s *Service) lead(ctx context.Context, term uint64) {
	ctx, cancel := context.WithCancel(ctx)
	r := newRunner(ctx, s)
	var running sync.WaitGroup
	running.Go(func() { r.run(ctx) })
	s.runner.Store(r)
	for s.cfg.Term() == term && sleep(ctx, termPause) {
	}
	s.runner.Store(nil)
	cancel()
	running.Wait()
}

// onRunner calls f with the runner, or forwards the request to the node that has it. A call ends with its runner.
func onRunner[Req, Resp any](
	ctx context.Context, s *Service, method string, req *Req, f func(*runner, context.Context, *Req) (*Resp, error),
) (*Resp, error) {
	if err := s.cfg.ClusterVersion.Require(version.Standby, "a standby cluster"); err != nil {
		return nil, err
	}
	moved := status.Error(codes.Unavailable, "the placement driver is moving; repeat the command")
	for s.runner.Load() == nil && s.cfg.Term() != 0 && sleep(ctx, retryPause) {
	}
	if r := s.runner.Load(); r != nil {
		limited, cancel := context.WithCancel(ctx)
		defer cancel()
		defer r.atEnd(cancel)()
		resp, err := f(r, limited, req)
		if err != nil && limited.Err() != nil && ctx.Err() == nil {
			return nil, moved
		}
		return resp, rpcerr.Encode(err)
	}
	if len(metadata.ValueFromIncomingContext(ctx, forwardedKey)) > 0 {
		return nil, moved
	}
	resp, known := new(Resp), s.driver.Load()
	err := s.forward(ctx, known, method, req, resp)
	if known != 0 && status.Code(err) == codes.Unavailable {
		err = s.forward(ctx, 0, method, req, resp)
	}
	return resp, err
}

// forward calls a node, or that of the placement driver if node is 0. A node's id is also that of its store.
func (s *Service) forward(ctx context.Context, node uint64, method string, req, resp any) error {
	if node == 0 {
		view, err := s.view(ctx)
		if err != nil {
			return status.Errorf(codes.Unavailable, "find the placement driver: %v", err)
		}
		node = view.DriverNode
	}
	conn, err := s.cfg.Dial(proto.StoreID(node))
	if err != nil {
		err = status.Errorf(codes.Unavailable, "reach the placement driver: %v", err)
	} else {
		err = conn.Invoke(metadata.AppendToOutgoingContext(ctx, forwardedKey, "1"), method, req, resp)
	}
	if err != nil {
		node = 0
	}
	s.driver.Store(node)
	return err
}

// patient is s.peer for answers that grow with the tenants; see link.Client.Patient.
func (s *Service) patient(timeout time.Duration) internalpb.LinkClient {
	return internalpb.NewLinkClient(s.control.Patient(timeout))
}

func (s *Service) view(ctx context.Context) (*internalpb.ClusterViewResponse, error) {
	return s.cfg.View(ctx, &internalpb.ClusterViewRequest{WithoutRanges: true})
}

// sleep reports whether the time has passed before ctx has ended.
func sleep(ctx context.Context, d time.Duration) bool { return wait.Real{}.Sleep(ctx, d) == nil }

// refuse returns the error for a command that cannot be carried out.
func refuse(format string, args ...any) error {
	return status.Error(codes.FailedPrecondition, fmt.Sprintf(format, args...))
}

// textOf returns an error's text without its gRPC code.
func textOf(err error) string { return status.Convert(err).Message() }
