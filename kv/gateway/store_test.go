package gateway

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/kv/gateway/route/routetest"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

const storeTenant = proto.TenantID(7)

// oneStore is a gateway with a real router, coordinator and executor, over ranges in memory. It needs a bubble.
type oneStore struct {
	*Gateway
	t      *testing.T
	ctx    context.Context // of a call of the tenant
	engine *txntest.Engine
	exec   *txn.Executor
	// around, if not nil, runs in the place of each command. It may call run.
	around func(cmd *mvcc.Command, run func() error) error
	stamps atomic.Uint64
}

func newOneStore(t *testing.T) *oneStore {
	p, err := authz.NewPrincipal(storeTenant, authz.RoleTenant)
	if err != nil {
		t.Fatal(err)
	}
	s := &oneStore{t: t, engine: txntest.NewEngine(nil)}
	s.ctx = context.WithValue(t.Context(), callerKey{}, &caller{principal: p})
	rc, cc, tc := route.DefaultConfig(), coordinator.DefaultConfig(), txn.DefaultConfig()
	rc.Ranges = s
	router := route.New(rc)
	cc.Ranges, cc.Oracle = router, s
	commits := coordinator.New(cc)
	tc.Engine, tc.Oracle, tc.Draw, tc.Recover = s.engine, s, func([]byte) {}, commits.Recover
	tc.SealerFor = func(context.Context, proto.TenantID) (mvcc.Sealer, error) { return txntest.Sealer{}, nil }
	s.exec = txn.NewExecutor(tc)
	s.Gateway = New(Config{Router: router, Commits: commits, ClusterVersion: version.Fixed(version.Newest),
		NowMs: func() int64 { return time.Now().UnixMilli() }})
	t.Cleanup(commits.Drain)
	return s
}

func (s *oneStore) Timestamps(_ context.Context, count int) (proto.Timestamp, error) {
	return proto.MakeTimestamp(time.Now().UnixMilli(), 0) + proto.Timestamp(s.stamps.Add(uint64(count))-uint64(count)), nil
}

func (s *oneStore) Lookup(_ context.Context, key []byte, _ int) ([]*internalpb.RangeLocation, error) {
	d := s.engine.RangeOf(key)
	return []*internalpb.RangeLocation{routetest.Range(d.RangeId, string(d.Start), string(d.End), d.Epoch.Version, 1)}, nil
}

func (s *oneStore) Endpoint(proto.StoreID) string { return "" }

func (s *oneStore) Execute(ctx context.Context, _ proto.StoreID, cmd *mvcc.Command) (resp *mvcc.Response, err error) {
	run := func() (err error) {
		resp, err = s.exec.Execute(ctx, cmd)
		return err
	}
	if s.around == nil {
		err = run()
	} else {
		err = s.around(cmd, run)
	}
	return resp, err
}

func (s *oneStore) split(at []byte) { s.engine.Split(proto.RangeID(s.engine.RangeOf(at).RangeId), at) }

// abandon leaves the intents of a transaction whose coordinator has failed. All its keys must be in one range. It will
// be committed if oneRound is true.
func (s *oneStore) abandon(primary []byte, oneRound bool, part *vipkvpb.CommitRequest) {
	s.t.Helper()
	start, _ := s.Timestamps(s.ctx, 1)
	_, err := execute[*internalpb.PrewriteResponse](s.ctx, s.Gateway, &internalpb.PrewriteRequest{
		Start: uint64(start), Primary: keys.Routing(primary), UntilMs: start.Physical() + 3000, OneRound: oneRound, Part: part})
	if err != nil {
		s.t.Fatal(err)
	}
}
