package txn_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// stepRequest returns a step of a transaction that writes an abort mark.
func stepRequest(tenant proto.TenantID, key string) *mvcc.Request {
	req := request(1)
	req.Tenant += tenant
	req.Message = &internalpb.SettleRequest{Step: internalpb.SettleRequest_STEP_ABORT, Start: 1,
		Primary: true, Keys: [][]byte{keys.Routing(keys.Plain(req.Tenant, []byte(key)))}}
	return req
}

// On a busy store, the steps of all tenants wait for a wave, but not for long.
func TestStepsStartInWaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGated()
		var wg sync.WaitGroup
		expect := func(n int, when string) {
			t.Helper()
			if synctest.Wait(); g.count() != n {
				t.Errorf("%s: %d log entries, expected %d", when, g.count(), n)
			}
		}
		g.start(t, &wg, stepRequest(1, "a"))
		g.start(t, &wg, stepRequest(1, "b"))
		expect(2, "on an idle store")
		for i := range 2 {
			g.start(t, &wg, putRequest(fmt.Sprint(i), "v"))
		}
		for _, key := range []string{"a", "b", "c"} {
			g.start(t, &wg, stepRequest(2, key))
		}
		expect(4, "while few writes wait")
		time.Sleep(5 * time.Millisecond)
		expect(5, "after the writes in flight have stalled")
		g.start(t, &wg, stepRequest(3, "a"))
		expect(6, "when the stalled writes no longer count")
		close(g.gate)
		wg.Wait()
		g.checkIdle(t)
	})
}

// The caller of a held step leaves, so the step is dropped. The wave waited for it until its time was up.
func TestWaveDoesNotWaitForADroppedStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGated()
		var wg sync.WaitGroup
		for i := range 4 {
			g.start(t, &wg, putRequest(fmt.Sprint(i), "v"))
		}
		g.start(t, &wg, stepRequest(1, "a"))
		g.start(t, &wg, stepRequest(1, "b")).leave()
		synctest.Wait()
		began := time.Now()
		close(g.gate)
		wg.Wait()
		if g.exec.Drain(); time.Since(began) > 0 {
			t.Errorf("the waves took %s", time.Since(began))
		}
	})
}

// A wave starts when twice as many puts wait as are in flight. Those in a full lane do not count, and a large one does not wait.
func TestPutsToManyRangesStartInWaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGated()
		right := g.engine.Split(proto.FirstUserRange, keys.Plain(tenant, []byte("r")))
		var wg sync.WaitGroup
		put := func(id proto.RangeID, key string, entries int) {
			t.Helper()
			r := putRequest(key, "v")
			r.Range, r.Epoch = id, 2
			g.start(t, &wg, r)
			if synctest.Wait(); g.count() != entries {
				t.Errorf("after %s: %d log entries, expected %d", key, g.count(), entries)
			}
		}
		for i := range 4 {
			put(proto.FirstUserRange, fmt.Sprint("l", i), i+1)
		}
		put(proto.FirstUserRange, "l4", 4) // its lane is full
		for i := range 7 {
			put(right, fmt.Sprint("r", i), 4)
		}
		put(right, "r7", 5)
		put(right, "r8", 5)
		large := putRequest("r9", string(make([]byte, 40<<10)))
		large.Range, large.Epoch = right, 2
		g.start(t, &wg, large)
		if synctest.Wait(); g.count() != 6 {
			t.Errorf("after a large put: %d log entries, expected 6", g.count())
		}
		close(g.gate)
		wg.Wait()
		g.exec.Drain()
	})
}

// Seven ranges replicate in 2 ms and have four writers each. The eighth is slow, and its one writer never fills its lane.
func TestSlowRangeDoesNotSlowOtherRanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(func(id proto.RangeID, _ *internalpb.Command) txntest.Fault {
			if time.Sleep(2 * time.Millisecond); id == proto.FirstUserRange {
				time.Sleep(50 * time.Millisecond)
			}
			return txntest.None
		})
		var writers sync.WaitGroup
		var puts atomic.Int32
		end := time.Now().Add(300 * time.Millisecond)
		write := func(id proto.RangeID, key string) {
			state, _ := b.engine.Begin(t.Context(), id)
			for time.Now().Before(end) {
				r := putRequest(key, "v")
				r.Range, r.Epoch = id, state.Descriptor.GetEpoch().GetVersion()
				if _, err := execute(t.Context(), b.exec, r); err != nil {
					t.Error(err)
					return
				}
				puts.Add(1)
			}
		}
		ids := []proto.RangeID{proto.FirstUserRange}
		for i := range 7 {
			ids = append(ids, b.engine.Split(ids[i], keys.Plain(tenant, []byte{byte('b' + i)})))
		}
		writers.Go(func() { write(ids[0], "a") })
		for i := range 7 * 4 {
			writers.Go(func() { write(ids[1+i/4], fmt.Sprintf("%c%d", 'b'+i/4, i)) })
		}
		writers.Wait()
		b.exec.Drain()
		if n := puts.Load(); n < 28*300/6 {
			t.Errorf("%d puts: a put to a fast range takes over 6 ms on average", n)
		}
	})
}

// counted counts the views that an executor opens and its calls to the oracle.
type counted struct {
	txn.Engine
	txn.Oracle
	views, calls atomic.Int32
}

func (c *counted) NewView() storage.View {
	c.views.Add(1)
	return c.Engine.NewView()
}

func (c *counted) Timestamps(ctx context.Context, count int) (proto.Timestamp, error) {
	c.calls.Add(1)
	return c.Oracle.Timestamps(ctx, count)
}

// twoRanges is a store with the range left, which has all keys of the first tenant and stalls until gate is closed, and
// the range right, which has the further tenants.
type twoRanges struct {
	*bench
	counted
	gate    chan struct{}
	right   proto.RangeID
	entries atomic.Int32 // of right
	wg      sync.WaitGroup
}

func newTwoRanges(t *testing.T) *twoRanges {
	s := &twoRanges{gate: make(chan struct{})}
	s.bench = newBench(func(id proto.RangeID, _ *internalpb.Command) txntest.Fault {
		if id == proto.FirstUserRange {
			<-s.gate
		} else {
			s.entries.Add(1)
		}
		return txntest.None
	}, func(c *txn.Config) {
		s.counted.Engine, s.counted.Oracle = c.Engine, c.Oracle
		c.Engine, c.Oracle, c.ClusterVersion = &s.counted, &s.counted, version.Fixed(version.SharedEntries)
	})
	s.right = s.engine.Split(proto.FirstUserRange, keys.TenantPrefix(tenant+10))
	t.Cleanup(func() {
		close(s.gate)
		s.wg.Wait()
		s.exec.Drain()
	})
	return s
}

// put starts a put of the tenant with the given offset, and returns a channel for its version.
func (s *twoRanges) put(t *testing.T, offset proto.TenantID, key string) chan uint64 {
	r, done := putRequest(key, "v"), make(chan uint64, 1)
	r.Tenant, r.Epoch = tenant+offset, 2
	if offset >= 10 {
		r.Range = s.right
	}
	s.wg.Go(func() {
		resp, err := execute(context.Background(), s.exec, r)
		if err != nil {
			t.Error(err)
		}
		done <- mvcc.AnswerOf[*vipkvpb.PutResponse](resp).GetVersion()
	})
	synctest.Wait()
	return done
}

func TestWaveSharesTheOracleAViewAndEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTwoRanges(t)
		for i := range 4 {
			s.put(t, proto.TenantID(i), "stalls")
		}
		calls, views := s.calls.Load(), s.views.Load()
		stalled := s.put(t, 0, "k")
		var answers []chan uint64
		for i := range 7 {
			answers = append(answers, s.put(t, proto.TenantID(10+i%3), fmt.Sprint(i)))
		}
		if calls, views = s.calls.Load()-calls, s.views.Load()-views; calls != 1 || views != 1 || s.entries.Load() != 1 {
			t.Errorf("%d calls to the oracle, %d views, %d entries", calls, views, s.entries.Load())
		}
		versions := map[uint64]bool{}
		for _, answer := range answers {
			if len(answer) == 0 {
				t.Fatal("a put waits for another range of its wave")
			}
			versions[<-answer] = true
		}
		if len(versions) != 7 || len(stalled) > 0 {
			t.Errorf("7 puts have the versions %v; the stalled one has %d", versions, len(stalled))
		}
	})
}

func TestStalledRangeStopsNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTwoRanges(t)
		for i := range 200 {
			s.put(t, proto.TenantID(i%10), fmt.Sprint(i))
		}
		began := time.Now()
		for i := range 100 {
			<-s.put(t, 10, fmt.Sprint(i))
		}
		if took := time.Since(began); took > 10*time.Millisecond { // virtual time
			t.Errorf("100 puts beside a stalled range have waited for %s", took)
		}
	})
}
