package txn_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// gated is a bench that holds back proposals until gate opens. It takes their outcomes from faults; when these are used
// up, there are no more faults.
type gated struct {
	*bench
	gate      chan struct{}
	mu        sync.Mutex // guards proposals while writes can start
	proposals int
}

func (g *gated) count() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.proposals
}

func newGated(faults ...txntest.Fault) *gated {
	g := &gated{gate: make(chan struct{})}
	g.bench = newBench(func(proto.RangeID, *internalpb.Command) txntest.Fault {
		g.mu.Lock()
		g.proposals++
		n := g.proposals
		g.mu.Unlock()
		<-g.gate
		if n <= len(faults) {
			return faults[n-1]
		}
		return txntest.None
	}, func(c *txn.Config) { c.LatchWaitersMax = 100 })
	return g
}

func appendRequest(stream, id string) *mvcc.Request {
	req := request(1)
	req.Message = &vipkvpb.AppendRequest{
		Stream: []byte(stream), Records: []*vipkvpb.Record{{ClientId: id, Body: []byte(id)}},
	}
	return req
}

// Appends that wait for each other on one stream become one log entry. Each has its own sequence number and version.
func TestAppendsThatWaitShareAnEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGated()
		var mu sync.Mutex
		versions, last := map[uint64]bool{}, uint64(0)
		var wg sync.WaitGroup
		for i := range 60 {
			wg.Go(func() {
				resp, err := execute(t.Context(), g.exec, appendRequest("s", fmt.Sprint(i)))
				if err != nil {
					t.Error(err)
					return
				}
				mu.Lock()
				defer mu.Unlock()
				versions[mvcc.AnswerOf[*vipkvpb.AppendResponse](resp).Version] = true
				last = max(last, mvcc.AnswerOf[*vipkvpb.AppendResponse](resp).LastSeq)
			})
			synctest.Wait()
		}
		close(g.gate)
		wg.Wait()
		if g.proposals != 2 || len(versions) != 60 || last != 60 {
			t.Fatalf("%d log entries, %d versions, last record %d", g.proposals, len(versions), last)
		}
		g.checkIdle(t)
	})
}

// If a refusal rests on an earlier write of the same log entry, and that write is lost, the refusal must not be
// returned. "The value is not a number" was: an Add failed because of a value that the key never had.
func TestRefusalWaitsForTheEntry(t *testing.T) {
	condition := putRequest("k", "v")
	condition.Message.(*vipkvpb.PutRequest).IfVersion = 1 // never its version
	number := request(1)
	number.Message = &vipkvpb.AddRequest{Key: []byte("k"), By: 1}
	for name, refused := range map[string]*mvcc.Request{"condition": condition, "number": number} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGated(txntest.None, txntest.Refused)
				var wg sync.WaitGroup
				errs := make([]error, 3)
				for i, req := range []*mvcc.Request{putRequest("k", "1"), putRequest("k", "v"), refused} {
					wg.Go(func() { _, errs[i] = execute(t.Context(), g.exec, req) })
					synctest.Wait()
				}
				close(g.gate)
				wg.Wait()
				var leader *rpcerr.NotLeaderError
				if errs[0] != nil || !errors.As(errs[1], &leader) || !errors.As(errs[2], &leader) {
					t.Fatalf("%v", errs)
				}
				g.checkIdle(t)
			})
		})
	}
}

// If a caller leaves while its write waits, the write is not carried out, but the writes behind it are.
func TestWriteOfACallerThatLeftIsLeftOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGated()
		ctx, leave := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		errs := make([]error, 3)
		for i, ctx := range []context.Context{t.Context(), ctx, t.Context()} {
			wg.Go(func() { _, errs[i] = execute(ctx, g.exec, appendRequest("s", fmt.Sprint(i))) })
			synctest.Wait()
		}
		leave()
		synctest.Wait()
		close(g.gate)
		wg.Wait()
		if errs[0] != nil || !errors.Is(errs[1], context.Canceled) || errs[2] != nil {
			t.Fatalf("%v", errs)
		}
		req := request(1)
		req.Message = &vipkvpb.HeadRequest{Stream: []byte("s")}
		if resp, err := execute(t.Context(), g.exec, req); err != nil || mvcc.AnswerOf[*vipkvpb.HeadResponse](resp).LastSeq != 2 {
			t.Fatalf("%v, %v", resp, err)
		}
		g.checkIdle(t)
	})
}

// If one tenant has the greatest number of waiters on a hot key, another tenant of the range can still write.
func TestFullLatchesAreTheTenantsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGated()
		var wg sync.WaitGroup
		refused := 0
		for range 103 {
			wg.Go(func() {
				_, err := execute(t.Context(), g.exec, putRequest("hot", "v"))
				var throttled *rpcerr.ThrottledError
				if errors.As(err, &throttled) {
					refused++
				}
			})
			synctest.Wait()
		}
		other := putRequest("hot", "v")
		other.Tenant++
		done := make([]error, 2)
		for i := range done {
			wg.Go(func() { _, done[i] = execute(t.Context(), g.exec, other) })
			synctest.Wait()
		}
		close(g.gate)
		wg.Wait()
		if refused != 2 || done[0] != nil || done[1] != nil {
			t.Fatalf("%d writes of the first tenant were refused; the other one's: %v", refused, done)
		}
		g.checkIdle(t)
	})
}

// Large writes of one tenant must not fill the shared log: the next one begins only when there is room.
func TestLargeWritesLeaveRoomInTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGated()
		var wg sync.WaitGroup
		for i := range 8 {
			g.start(t, &wg, putRequest(fmt.Sprint(i), string(make([]byte, 600_000))))
		}
		if g.proposals != 2 {
			t.Errorf("%d log entries of 600,000 bytes are on their way", g.proposals)
		}
		close(g.gate)
		wg.Wait()
		if g.proposals != 8 {
			t.Errorf("%d log entries for 8 large writes", g.proposals)
		}
		g.checkIdle(t)
	})
}
