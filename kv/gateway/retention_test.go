package gateway

import (
	"context"
	"encoding/binary"
	"errors"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/kv/gateway/route/routetest"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// oneRange executes commands on one range in memory.
type oneRange struct {
	routetest.Ranges
	exec *txn.Executor
}

func (o *oneRange) Execute(
	ctx context.Context, _ proto.StoreID, cmd *mvcc.Command,
) (*mvcc.Response, error) {
	return o.exec.Execute(ctx, cmd)
}

func oneRangeRouter() (*route.Router, *txntest.Oracle) {
	oracle := txntest.NewOracle(1_800_000_000_000)
	cfg := txn.DefaultConfig()
	cfg.Engine, cfg.Oracle, cfg.Recover = txntest.NewEngine(nil), oracle, txntest.NoTransactions
	cfg.SealerFor = func(context.Context, proto.TenantID) (mvcc.Sealer, error) { return txntest.Sealer{}, nil }
	cfg.Draw = func(p []byte) { binary.BigEndian.PutUint64(p, 1) }
	h := &oneRange{exec: txn.NewExecutor(cfg)}
	h.Locations = []*internalpb.RangeLocation{routetest.Range(uint64(proto.FirstUserRange), "", "", 1, 1)}
	return testRouter(h), oracle
}

func sendTo(t *testing.T, r *route.Router, req *mvcc.Request) (*mvcc.Response, error) {
	req.Tenant = 7
	cmd, err := mvcc.Parse(*req)
	if err != nil {
		t.Fatal(err)
	}
	return r.Send(t.Context(), cmd)
}

func appendTo(stream, body string) *mvcc.Request {
	return &mvcc.Request{Message: &vipkvpb.AppendRequest{
		Stream: []byte(stream), Records: []*vipkvpb.Record{{Body: []byte(body)}}}}
}

func retain(stream string, ms int64) *mvcc.Request {
	return &mvcc.Request{Message: &vipkvpb.RetainRequest{Stream: []byte(stream), KeepMs: ms}}
}

func floorOf(t *testing.T, r *route.Router, stream string) *vipkvpb.HeadResponse {
	t.Helper()
	resp, err := sendTo(t, r, &mvcc.Request{Message: &vipkvpb.HeadRequest{Stream: []byte(stream)}})
	if err != nil {
		t.Fatal(err)
	}
	return mvcc.AnswerOf[*vipkvpb.HeadResponse](resp)
}

// An attempt at a Retain that the network delayed does not undo a later Retain.
func TestLateRetainIsWithoutEffect(t *testing.T) {
	r, oracle := oneRangeRouter()
	if _, err := sendTo(t, r, appendTo("s", "x")); err != nil {
		t.Fatal(err)
	}
	late, newest := retain("s", 60_000), retain("s", 0)
	for i, req := range []*mvcc.Request{late, newest} {
		id := reqid.New(1_800_000_000_000+int64(i), [reqid.Length]byte{})
		req.Message.(*vipkvpb.RetainRequest).RequestId = &vipkvpb.RequestId{Id: id[:]}
	}
	oracle.Advance(10)
	if _, err := sendTo(t, r, newest); err != nil {
		t.Fatal(err)
	}
	if _, err := sendTo(t, r, late); err == nil || !strings.Contains(err.Error(), "newer id") {
		t.Errorf("the late request: %v", err)
	}
	if h := floorOf(t, r, "s"); h.KeepMs != 0 {
		t.Errorf("got %v", h)
	}
}

// A renewed id must be newer than the id that it lost to, not equally new.
func TestLateRetainDoesNotUndoARenewedOne(t *testing.T) {
	r, _ := oneRangeRouter()
	if _, err := sendTo(t, r, appendTo("s", "x")); err != nil {
		t.Fatal(err)
	}
	send := func(keep, issued int64, random byte) error {
		req, id := retain("s", keep), reqid.New(issued, [reqid.Length]byte{15: random})
		req.Message.(*vipkvpb.RetainRequest).RequestId = &vipkvpb.RequestId{Id: id[:]}
		_, err := sendTo(t, r, req)
		return err
	}
	const now = 1_800_000_000_000
	if err := send(60_000, now+500, 1); err != nil {
		t.Fatal(err)
	}
	outside, ok := errors.AsType[*rpcerr.RequestOutsideWindowError](send(0, now, 2))
	if !ok {
		t.Fatal("not refused")
	}
	if err := send(0, outside.NowMs, 3); err != nil { // as gateway.execute and the client renew the id
		t.Fatal(err)
	}
	_ = send(60_000, now+500, 1) // a delayed attempt of the first
	if h := floorOf(t, r, "s"); h.KeepMs != 0 {
		t.Errorf("the stream keeps records for %d ms, though for ever was acknowledged last", h.KeepMs)
	}
}
