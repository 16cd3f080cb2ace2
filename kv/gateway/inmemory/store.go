package inmemory

import (
	"context"
	"crypto/rand"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/kv/gateway/systemkv"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

const storeID = 1

// store executes commands on the only range, which also holds the system tenant's keys.
type store struct {
	desc     *internalpb.Descriptor
	executor *txn.Executor
	router   *route.Router
	commits  *coordinator.Coordinator
	system   systemkv.KV
}

func newStore(oracle *clock) *store {
	engine, began := txntest.NewEngine(nil), time.Now()
	s := &store{desc: gproto.CloneOf(engine.RangeOf(nil))}
	s.desc.Replicas = []*internalpb.Replica{{StoreId: storeID, ReplicaId: 1}}

	rc := route.DefaultConfig()
	rc.Ranges, rc.Self = s, storeID
	rc.AttemptTimeout = rc.Timeout // there is no other store to try
	s.router = route.New(rc)
	s.system = systemkv.KV{Router: s.router, NowMs: oracle.timestampMs}

	cc := coordinator.DefaultConfig()
	cc.Ranges, cc.Oracle = s.router, oracle
	s.commits = coordinator.New(cc)

	tc := txn.DefaultConfig()
	tc.Engine, tc.Oracle, tc.Store, tc.ClusterVersion = engine, oracle, storeID, newestVersion
	tc.Recover, tc.Push, tc.Send = s.commits.Recover, s.commits.Push, s.router.Send
	tc.NewestBytes, tc.StreamBytes, tc.PageBytes = 0, 0, 0 // the rows are in memory already
	tc.Fences = tenant.NewFences(func() tenant.SystemKV { return s.system })
	tc.Clock = func() time.Duration { return time.Since(began) }
	tc.Draw = func(b []byte) { _, _ = rand.Read(b) } // never fails
	tc.SealerFor = func(context.Context, proto.TenantID) (mvcc.Sealer, error) { return txntest.Sealer{}, nil }
	s.executor = txn.NewExecutor(tc)
	return s
}

// Lookup implements route.Ranges.
func (s *store) Lookup(context.Context, []byte, int) ([]*internalpb.RangeLocation, error) {
	return []*internalpb.RangeLocation{{Desc: s.desc, LeaderStore: storeID}}, nil
}

// Execute implements route.Ranges.
func (s *store) Execute(ctx context.Context, _ proto.StoreID, cmd *mvcc.Command) (*mvcc.Response, error) {
	return s.executor.Execute(ctx, cmd)
}

// Endpoint implements route.Ranges. The store belongs to no single node; see topology.addEndpoints.
func (s *store) Endpoint(proto.StoreID) string { return "" }

func (s *store) poll(ctx context.Context, _ proto.StoreID, req *internalpb.PollRequest) (*internalpb.PollResponse, error) {
	return s.executor.Poll(ctx, req)
}
