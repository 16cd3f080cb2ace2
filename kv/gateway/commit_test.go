package gateway

import (
	"context"
	"errors"
	"testing"

	"github.com/vipkv/vipkv/kv/gateway/route/routetest"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// A Commit may have taken effect without an answer, and then a split separated its keys. When the ranges could not tell
// whether they knew the request, it was carried out a second time under a new id.
func TestCommitIsNotRepeatedAfterASplit(t *testing.T) {
	const now = 1_800_000_000_000
	whole, settled := routetest.Range(2, "", "", 1, 1), &mvcc.Response{Message: &internalpb.SettleResponse{}}
	f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{whole}, Answer: settled}
	ids := map[string]bool{}
	f.Run = func(_ proto.StoreID, cmd *mvcc.Command) error {
		switch r := cmd.Message.(type) {
		case *vipkvpb.CommitRequest:
			ids[string(r.RequestId.Id)] = true
			if len(f.Asked) == 1 {
				return rpcerr.Ambiguous("the leader changed")
			}
			middle := string(cmd.Spans[1].Start)
			f.Locations = []*internalpb.RangeLocation{
				routetest.Range(2, "", middle, 2, 1), routetest.Range(3, middle, "", 2, 1)}
			return &rpcerr.StaleEpochError{StaleEpoch: &vipkvpb.StaleEpoch{}}
		case *internalpb.PrewriteRequest:
			if r.Part.RequestId != nil {
				ids[string(r.Part.RequestId.Id)] = true
			}
			return reqid.OutsideWindow(now, now, 0) // the key has too many new versions
		}
		return nil
	}
	router := testRouter(f)
	cc := coordinator.DefaultConfig()
	cc.Ranges, cc.Oracle = router, txntest.NewOracle(now)
	g := New(Config{Router: router, Commits: coordinator.New(cc), NowMs: func() int64 { return now }})
	p, err := authz.NewPrincipal(7, authz.RoleTenant)
	if err != nil {
		t.Fatal(err)
	}
	_, err = g.Commit(context.WithValue(t.Context(), callerKey{}, &caller{principal: p}), &vipkvpb.CommitRequest{
		Mutations: []*vipkvpb.Mutation{{Key: []byte("a")}, {Key: []byte("b")}}})
	var unknown *rpcerr.AmbiguousError
	if !errors.As(err, &unknown) || len(ids) != 1 {
		t.Errorf("%v, after attempts with %d ids", err, len(ids))
	}
}
