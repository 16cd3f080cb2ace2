package txn_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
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

// On a busy store, steps wait for their tenant's wave in flight, but not for long, and not for other tenants' waves.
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
		expect(5, "during the first wave")
		g.start(t, &wg, stepRequest(3, "a"))
		expect(6, "after a step of another tenant")
		time.Sleep(100 * time.Millisecond)
		expect(7, "after the first wave has stalled")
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

// A tenant's puts wait for waves only once it is busy in several ranges. A range that has stalled then holds up nobody.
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
		put(right, "r0", 5)
		put(proto.FirstUserRange, "l4", 5) // its lane is full, so its wave ends at once
		put(right, "r1", 6)
		put(right, "r2", 6)
		put(right, "r3", 6)
		time.Sleep(100 * time.Millisecond)
		if synctest.Wait(); g.count() != 7 {
			t.Errorf("after the next wave: %d log entries, expected 7", g.count())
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
