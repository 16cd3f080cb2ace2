package inmemory

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/gateway"
	"github.com/vipkv/vipkv/kv/gateway/admin"
	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/kv/gateway/consumer"
	"github.com/vipkv/vipkv/kv/gateway/watch"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
)

const (
	// buildName is what Status reports as the cluster's id and the nodes' version.
	buildName = "test"
	// consumerHold is how far a consumer may fall behind.
	consumerHold = 24 * time.Hour
)

func newestVersion() version.Version { return version.Newest }

// Config configures Services. All fields are required.
type Config struct {
	// Authority is the fingerprint of the certificate authority, which credentials contain.
	Authority string
	// Nodes returns the nodes that Locate and Status report.
	Nodes func() []Node
	// Logger receives the causes of internal errors.
	Logger *slog.Logger
}

// Services is the client API over one store. Safe for concurrent use.
type Services struct {
	clock    clock
	store    *store
	topology topology
	registry *tenant.Registry
	gateway  *gateway.Gateway
	watches  *gateway.Watches
	admin    *admin.Admin
	admitted *gateway.Registrar

	adminCredential string

	firstCall sync.Once  // starts the clock
	setUp     sync.Mutex // keeps the clock from starting during CreateTenant, whose request id would then be too old

	stop    context.CancelFunc
	running sync.WaitGroup
}

// Start returns services without tenants. Their goroutines end with Close.
func Start(cfg Config) (*Services, error) {
	s := &Services{}
	s.store = newStore(&s.clock)
	s.topology = topology{nodes: cfg.Nodes, desc: s.store.desc}
	auth, err := s.openRegistry(cfg.Authority)
	if err != nil {
		return nil, fmt.Errorf("open the registry of tenants: %w", err)
	}
	s.openGateway(auth, cfg.Logger)
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.running.Go(func() { _ = s.store.executor.RunPushes(ctx) }) // returns only when ctx ends
	return s, nil
}

func (s *Services) openRegistry(authority string) (*access, error) {
	keys, err := encryption.NewKeyfile()
	if err != nil {
		return nil, err
	}
	auth, err := newAccess(tenant.AuthConfig{KV: s.store.system, Pepper: keys.Pepper(), ClusterTime: s.clock.now})
	if err != nil {
		return nil, err
	}
	s.registry, err = tenant.NewRegistry(tenant.RegistryConfig{KV: auth, Service: keys, RootKey: keys.Active(), Pepper: keys.Pepper(),
		ClusterVersion: newestVersion, ClusterTime: s.clock.now, Timestamp: s.store.commits.Begin,
		Fingerprint: func(context.Context) (string, error) { return authority, nil }})
	if err != nil {
		return nil, err
	}
	credential, err := s.registry.BootstrapAdmin(context.Background())
	if err != nil {
		return nil, err
	}
	s.adminCredential = credential.Reveal()
	return auth, nil
}

func (s *Services) openGateway(auth *access, log *slog.Logger) {
	router, commits, metrics := s.store.router, s.store.commits, prometheus.NewRegistry()
	ac := admission.DefaultConfig()
	ac.Authenticator, ac.Logger, ac.Registerer = auth, log, metrics
	ac.Active = func(context.Context, proto.TenantID) error { return nil } // auth refuses other tenants, and is never stale
	control := admission.New(ac)

	hub := watch.NewHub(watch.Config{Send: router.Send, Poll: s.store.poll, Range: router.Range, Now: commits.Begin,
		ClusterID: []byte(rand.Text()), ClusterVersion: newestVersion,
		InUseSince: func(version.Version) (proto.Timestamp, bool) { return 0, true },
		DomainOf:   func(_ context.Context, t proto.TenantID) (uint64, error) { return uint64(t), nil }})
	consumers := consumer.New(consumer.Config{Router: router, System: s.store.system, Hub: hub, Tenant: s.registry.ByID,
		CheckStorage: func(proto.TenantID) error { return nil }, LeadsSystemRange: func() bool { return true },
		Now: commits.Begin, NowMs: s.clock.timestampMs, History: txn.DefaultConfig().History, Hold: consumerHold,
		ClusterVersion: newestVersion, Logger: log})
	s.watches = &gateway.Watches{Hub: hub, Consumers: consumers, Control: control}
	s.gateway = gateway.New(gateway.Config{Router: router, Commits: commits, NowMs: s.clock.timestampMs,
		ClusterVersion: newestVersion, CheckCursor: s.watches.CheckCursor, Tenant: s.registry.ByID})
	s.watches.Online = s.gateway.NewOnline(hub, metrics)
	s.admin = &admin.Admin{Registry: s.registry, Router: router, Consumers: consumers, Cluster: s.topology, Custody: s.topology,
		ID: buildName, Version: buildName, ClusterVersion: newestVersion}
	s.admitted = gateway.NewRegistrar(control, noServer{})
	s.Register(s.admitted)
}

// noServer is the server of a gateway.Registrar that is only called directly.
type noServer struct{}

// RegisterService implements grpc.ServiceRegistrar.
func (noServer) RegisterService(*grpc.ServiceDesc, any) {}

// Register adds the services to a server. Its interceptors must pass unary calls to Call instead of their handlers, and
// streaming calls through Stream.
func (s *Services) Register(server grpc.ServiceRegistrar) {
	s.gateway.Register(server)
	vipkvpb.RegisterWatchServer(server, s.watches)
	vipkvpb.RegisterConversationsServer(server, &gateway.Conversations{Gateway: s.gateway, Watches: s.watches})
	vipkvpb.RegisterAdminServer(server, s.admin)
	vipkvpb.RegisterAccountServer(server, &admin.Account{Admin: s.admin})
}

// Call admits and carries out a unary call, with the credential in ctx's metadata. It does not change request.
func (s *Services) Call(ctx context.Context, method string, request gproto.Message) (gproto.Message, error) {
	if !withoutCluster(method) {
		return nil, status.Errorf(codes.Unimplemented, "%s needs a real cluster, such as that of `vipkv demo`", method)
	}
	s.firstCall.Do(s.startClock)
	answer, err := s.admitted.CallDecoded(ctx, method, request)
	if located, ok := answer.(*vipkvpb.LocateResponse); ok {
		s.topology.addEndpoints(located)
	}
	return answer, err
}

// Stream admits a streaming call, and passes it to handle.
func (s *Services) Stream(ss grpc.ServerStream, method string, handle func(grpc.ServerStream) error) error {
	s.firstCall.Do(s.startClock)
	return s.admitted.StreamDecoded(ss, method, handle)
}

func (s *Services) startClock() {
	s.setUp.Lock()
	defer s.setUp.Unlock()
	s.clock.start()
}

// SetAhead sets how far the cluster's clock is ahead of the machine's. If that moves the clock back, the time in
// timestamps stands still until the clock has caught up.
func (s *Services) SetAhead(d time.Duration) { s.clock.setAhead(d) }

// AdminCredential returns the first admin credential.
func (s *Services) AdminCredential() string { return s.adminCredential }

// CreateTenant creates a tenant and returns its credential.
func (s *Services) CreateTenant(ctx context.Context, name string) (string, error) {
	s.setUp.Lock()
	defer s.setUp.Unlock()
	created, err := s.admin.CreateTenant(ctx, &vipkvpb.CreateTenantRequest{Name: name})
	return created.GetCredential(), err
}

// Close ends the watches and waits for the background work. All calls must have returned.
func (s *Services) Close() {
	s.watches.Online.Close()
	s.watches.Hub.Close()
	s.stop()
	s.running.Wait()
	s.store.commits.Drain()
	s.store.executor.Drain()
}
