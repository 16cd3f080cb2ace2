package txn_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// call is a write in flight with a caller that can leave.
type call struct {
	leave context.CancelFunc
	resp  *mvcc.Response
	err   error
}

// start begins a write and returns when it waits or is done.
func (g *gated) start(t *testing.T, wg *sync.WaitGroup, req *mvcc.Request) *call {
	ctx, leave := context.WithCancel(t.Context())
	c := &call{leave: leave}
	wg.Go(func() { c.resp, c.err = execute(ctx, g.exec, req) })
	synctest.Wait()
	return c
}

func appendWithID(body string, id uint64) *mvcc.Request {
	req := appendRequest("s", "")
	req.Message.(*vipkvpb.AppendRequest).RequestId = requestID(id)
	req.Message.(*vipkvpb.AppendRequest).Records[0].Body = []byte(body)
	return req
}

// If a write waits for longer than its caller, it keeps its place and the caller's retry joins it.
func TestAnotherAttemptKeepsItsPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGated()
		var wg sync.WaitGroup
		g.start(t, &wg, appendWithID("first", 1))
		early := g.start(t, &wg, appendWithID("second", 2))
		early.leave()
		synctest.Wait()
		third := g.start(t, &wg, appendWithID("third", 3))
		again := g.start(t, &wg, appendWithID("second", 2))
		beside := g.start(t, &wg, appendWithID("second", 2))
		close(g.gate)
		wg.Wait()
		var unknown *rpcerr.AmbiguousError
		if !errors.As(early.err, &unknown) || again.err != nil || beside.err != nil || third.err != nil {
			t.Fatalf("%v, %v, %v, %v", early.err, again.err, beside.err, third.err)
		}
		var got []uint64
		for _, r := range []*mvcc.Response{again.resp, beside.resp, third.resp} {
			got = append(got, mvcc.AnswerOf[*vipkvpb.AppendResponse](r).LastSeq)
		}
		if fmt.Sprint(got) != "[2 2 3]" || g.proposals != 2 {
			t.Fatalf("the numbers are %d, in %d log entries", got, g.proposals)
		}
		g.checkIdle(t)
	})
}

// slowOracle hands out timestamps only while its gate is open.
type slowOracle struct {
	txn.Oracle
	gate chan struct{}
}

func (o *slowOracle) Timestamps(ctx context.Context, n int) (proto.Timestamp, error) {
	<-o.gate
	return o.Oracle.Timestamps(ctx, n)
}

// A SetMax waited on a leader until its caller left. Another leader answered the retry, which changed nothing, and a Put
// lowered the number. When the range came back, the first attempt raised the number again.
func TestWaitingWriteEndsWithItsTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &slowOracle{gate: make(chan struct{})}
		var other *txn.Executor // on another store
		g := &gated{bench: newBench(nil, func(c *txn.Config) {
			other = txn.NewExecutor(*c)
			o.Oracle, c.Oracle = c.Oracle, o
		})}
		moves := func() {
			g.engine.SetLeads(proto.FirstUserRange, false)
			g.engine.SetLeads(proto.FirstUserRange, true)
		}
		raise := request(1)
		raise.Message = &vipkvpb.SetMaxRequest{Key: []byte("k"), Value: 5, RequestId: requestID(1)}
		elsewhere := func(req *mvcc.Request) *mvcc.Response {
			resp, err := execute(t.Context(), other, req)
			if err != nil {
				t.Fatal(err)
			}
			return resp
		}
		elsewhere(putRequest("k", "7"))
		moves()
		var wg sync.WaitGroup
		g.start(t, &wg, putRequest("x", "")) // waits for its timestamp
		g.start(t, &wg, raise).leave()
		moves()
		elsewhere(raise)
		elsewhere(putRequest("k", "3"))
		moves()
		close(o.gate)
		wg.Wait()
		g.exec.Drain()
		got := mvcc.AnswerOf[*vipkvpb.GetResponse](elsewhere(getRequest("k", 0)))
		if string(got.Value) != "3" {
			t.Errorf("the number is %s after 3 was written", got.Value)
		}
		g.checkIdle(t)
	})
}

// A write waited for the tenant's key until its caller had gone, and was carried out nevertheless.
func TestNothingIsWrittenForACallerThatHasGone(t *testing.T) {
	ctx, leave := context.WithCancel(t.Context())
	b := newBench(nil, func(c *txn.Config) {
		c.SealerFor = func(context.Context, proto.TenantID) (mvcc.Sealer, error) {
			leave()
			return txntest.Sealer{}, nil
		}
	})
	_, err := execute(ctx, b.exec, appendWithID("late", 1))
	b.checkIdle(t)
	if n := b.engine.Store().Bytes(nil, nil); !errors.Is(err, context.Canceled) || n != 0 {
		t.Errorf("%v, and %d bytes were written", err, n)
	}
}

// If a request has the id of another one in flight, it must not get that request's response.
func TestReusedIDIsRefusedWhileTheFirstWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGated()
		var wg sync.WaitGroup
		first := g.start(t, &wg, appendWithID("first", 1))
		other := g.start(t, &wg, appendWithID("other", 1))
		close(g.gate)
		wg.Wait()
		var reused *rpcerr.RequestReusedError
		if first.err != nil || !errors.As(other.err, &reused) {
			t.Fatalf("%v, %v", first.err, other.err)
		}
		g.checkIdle(t)
	})
}

// Writes without callers keep their places only up to a limit, so that callers that send large writes and leave do not
// fill the node's memory.
func TestWritesWithoutCallersAreFew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGated()
		var wg sync.WaitGroup
		large := string(bytes.Repeat([]byte("x"), 500_000))
		g.start(t, &wg, appendWithID("first", 1))
		calls := make([]*call, 10)
		for i := range calls {
			calls[i] = g.start(t, &wg, appendWithID(large, uint64(i+2)))
			calls[i].leave()
			synctest.Wait()
		}
		close(g.gate)
		wg.Wait()
		kept := 0
		for _, c := range calls {
			var unknown *rpcerr.AmbiguousError
			if errors.As(c.err, &unknown) {
				kept++
			}
		}
		last := g.start(t, &wg, appendWithID("last", 100))
		wg.Wait()
		if kept != 2 || mvcc.AnswerOf[*vipkvpb.AppendResponse](last.resp).GetLastSeq() != 4 {
			t.Fatalf("%d writes kept their places; the last record is %v", kept, last.resp)
		}
		g.checkIdle(t)
	})
}

// Commits with many conditions count by the memory that these take, however little the commits write.
func TestConditionsWithoutCallersAreFew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGated()
		var wg sync.WaitGroup
		g.start(t, &wg, putRequest("hot", "v"))
		kept := 0
		for i := range 10 {
			commit := &vipkvpb.CommitRequest{RequestId: requestID(uint64(i + 2)),
				Mutations: []*vipkvpb.Mutation{{Key: []byte("hot")}}}
			for k := range 3000 {
				commit.Conditions = append(commit.Conditions, &vipkvpb.Condition{Key: fmt.Append(nil, k)})
			}
			req := request(1)
			req.Message = commit
			c := g.start(t, &wg, req)
			c.leave()
			synctest.Wait()
			var unknown *rpcerr.AmbiguousError
			if errors.As(c.err, &unknown) {
				kept++
			}
		}
		close(g.gate)
		wg.Wait()
		if kept != 1 {
			t.Errorf("%d commits without callers kept their places", kept)
		}
		g.checkIdle(t)
	})
}
