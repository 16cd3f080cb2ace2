package txn_test

import (
	"encoding/binary"
	"sync/atomic"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// receiptBench has two executors on one engine, which stand for two leaders.
type receiptBench struct {
	*bench
	t     *testing.T
	other *txn.Executor
	nowMs int64
	ids   uint64
	views atomic.Int64
}

func newReceiptBench(t *testing.T) *receiptBench {
	b := &receiptBench{t: t, nowMs: baseMillis}
	b.bench = newBench(nil, func(c *txn.Config) {
		c.Engine = &watched{c.Engine.(*txntest.Engine), func([]byte) { b.views.Add(1) }}
		c.ClusterVersion = version.Fixed(version.Newest)
		b.other = txn.NewExecutor(*c)
	})
	return b
}

func (b *receiptBench) pass(millis int64) {
	b.oracle.Advance(millis)
	b.nowMs += millis
}

// id returns a request id from a clock that is as far ahead as it may be.
func (b *receiptBench) id() *vipkvpb.RequestId {
	var random [reqid.Length]byte
	b.ids++
	binary.BigEndian.PutUint64(random[8:], b.ids)
	id := reqid.New(b.nowMs+reqid.AheadMillis, random)
	return &vipkvpb.RequestId{Id: id[:]}
}

func (b *receiptBench) append(e *txn.Executor, id *vipkvpb.RequestId, clientID string) *vipkvpb.AppendResponse {
	b.t.Helper()
	req := request(1)
	req.Message = &vipkvpb.AppendRequest{Stream: []byte("s"), RequestId: id, Records: []*vipkvpb.Record{{ClientId: clientID}}}
	resp, err := execute(b.t.Context(), e, req)
	if err != nil {
		b.t.Fatal(err)
	}
	return mvcc.AnswerOf[*vipkvpb.AppendResponse](resp)
}

// A request was answered as a duplicate. Its retry comes after the client id has expired, so only the receipt keeps it from
// appending the record again.
func TestARetryFindsItsReceipt(t *testing.T) {
	for _, byOther := range []bool{false, true} {
		b := newReceiptBench(t)
		b.append(b.exec, b.id(), "once")
		b.pass(reqid.WindowMillis - 5000)
		answers, id := b.exec, b.id()
		if byOther {
			answers = b.other
			b.engine.SetLeads(proto.FirstUserRange, true)
		}
		if first := b.append(answers, id, "once"); !first.Duplicate {
			t.Fatalf("by another leader %v: the first attempt got %v", byOther, first)
		}
		if byOther {
			b.engine.SetLeads(proto.FirstUserRange, true)
		}
		b.pass(60_000)
		if again := b.append(b.exec, id, "once"); !again.Duplicate || again.FirstSeq != 1 {
			t.Errorf("by another leader %v: the retry got %v", byOther, again)
		}
	}
}

func TestANewRequestLooksForNoReceipt(t *testing.T) {
	b := newReceiptBench(t)
	b.append(b.exec, b.id(), "first")
	b.append(b.exec, nil, "second") // caches the head, but not the receipts
	b.pass(2000)
	b.views.Store(0)
	if b.append(b.exec, b.id(), "third"); b.views.Load() != 0 {
		t.Errorf("the append has opened %d iterators", b.views.Load())
	}
}
