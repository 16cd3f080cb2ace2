package conversation

import (
	"context"
	"crypto/rand"
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/reqid"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// oneStore is a route.Ranges that keeps the commands of erasures.
type oneStore struct {
	engine   *txntest.Engine
	executor *txn.Executor
	erasures []*mvcc.Command
}

func (s *oneStore) Lookup(_ context.Context, key []byte, _ int) ([]*internalpb.RangeLocation, error) {
	desc := s.engine.RangeOf(key)
	return []*internalpb.RangeLocation{{LeaderStore: 1, Desc: &internalpb.Descriptor{RangeId: desc.RangeId, Start: desc.Start,
		End: desc.End, Epoch: desc.Epoch, Replicas: []*internalpb.Replica{{StoreId: 1}}}}}, nil
}

func (s *oneStore) Execute(ctx context.Context, _ proto.StoreID, cmd *mvcc.Command) (*mvcc.Response, error) {
	switch cmd.Message.(type) {
	case *internalpb.EraseSenderRequest, *internalpb.DropIndexRequest:
		s.erasures = append(s.erasures, cmd)
	}
	return s.executor.Execute(ctx, cmd)
}

func (*oneStore) Endpoint(proto.StoreID) string { return "" }

// The router repeats a command that gets no answer, so its first attempt may arrive after EraseUser has returned.
func TestLateAttemptOfAnErasureSparesAUserWhoCameBack(t *testing.T) {
	const nowMs, tenant = 1 << 40, 7
	ctx, room, oracle := t.Context(), []byte("room"), txntest.NewOracle(nowMs)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store, cfg := &oneStore{engine: txntest.NewEngine(nil)}, txn.DefaultConfig()
	cfg.Engine, cfg.Oracle, cfg.Recover, cfg.Draw = store.engine, oracle, txntest.NoTransactions, func(b []byte) { _, _ = rand.Read(b) }
	cfg.SealerFor = func(context.Context, proto.TenantID) (mvcc.Sealer, error) { return txntest.Sealer{}, nil }
	store.executor = txn.NewExecutor(cfg)
	routes, commits := route.DefaultConfig(), coordinator.DefaultConfig()
	routes.Ranges, routes.Self = store, 1
	s := &Service{Tenant: tenant, Router: route.New(routes)}
	commits.Ranges, commits.Oracle = s.Router, oracle
	s.Commits = coordinator.New(commits)
	defer s.Commits.Drain()

	setMembers := func(ctx context.Context, r *vipkvpb.SetMembersRequest, conditions ...*vipkvpb.MemberCondition) (*vipkvpb.SetMembersResponse, error) {
		var random [reqid.Length]byte
		_, _ = rand.Read(random[:])
		id := reqid.New(nowMs, random)
		r.RequestId = &vipkvpb.RequestId{Id: id[:]}
		return s.Commits.SetMembers(ctx, tenant, r, conditions...)
	}
	joinAndSay := func(text string) {
		must(setMembers(ctx, &vipkvpb.SetMembersRequest{Stream: room, Set: []*vipkvpb.Member{{User: "ann"}}, Record: &vipkvpb.Record{}}))
		must(send[*vipkvpb.SendResponse](ctx, s, &vipkvpb.SendRequest{Stream: room, User: "ann", Body: []byte(text)}))
	}
	joinAndSay("old")
	must(s.EraseUser(ctx, &vipkvpb.EraseUserRequest{User: "ann"}, setMembers))
	joinAndSay("new")
	for _, cmd := range store.erasures {
		must(store.executor.Execute(ctx, cmd))
	}
	page, err := send[*vipkvpb.ReadResponse](ctx, s, &vipkvpb.ReadRequest{Stream: room})
	must(nil, err)
	got := ""
	for _, rec := range page.Records {
		got += fmt.Sprintf("(%s:%s)", rec.Sender, rec.Body)
	}
	if want := "(:)(:)(:)(ann:new)"; got != want || len(store.erasures) != 2 {
		t.Errorf("after %d late commands, the room has %s, want %s", len(store.erasures), got, want)
	}
}
