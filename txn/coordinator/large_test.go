package coordinator_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// padded adds mutations of about so many MiB to a request. Their keys have a prefix.
func padded(r *vipkvpb.CommitRequest, prefix string, mib int) *vipkvpb.CommitRequest {
	value := make([]byte, 128<<10)
	for i := range 8 * mib {
		r.Mutations = append(r.Mutations, &vipkvpb.Mutation{Key: fmt.Appendf(nil, "%s%03d", prefix, i), Value: value})
	}
	return r
}

// Wherever its coordinator fails, a large transaction is atomic, and its log entries stay small.
func TestLargeTransactionHasSmallEntries(t *testing.T) {
	outcomes := map[string]int{}
	for last, survived := 1, false; !survived && !t.Failed(); last++ {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			w.counting.Engine = watchedLog{w.engine, func(cmd *internalpb.Command) {
				if n := len(cmd.GetWrite().GetBatch()); n > 1200<<10 {
					t.Errorf("a log entry of %d bytes", n)
				}
			}}
			was := w.commit(write(1, "abc", "1")).Version
			synctest.Wait()
			r := padded(given(write(2, "bac", "2"), "c", was), "A", 3) // "a" is settled after these
			survived = w.die(&dying{world: w, answered: true, left: last}, r, outcomes)
		})
	}
	if len(outcomes) != 3 {
		t.Errorf("outcomes: %v", outcomes)
	}
}

// A large transaction stops after the batch in which it is cancelled or refused, and leaves no intent.
func TestLargeTransactionStopsEarly(t *testing.T) {
	for _, cancelled := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			w, r := newWorld(t), padded(write(1, "abc", "1"), "b", 10)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var prewrites atomic.Int32
			c := w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
				if cmd.AddsData && prewrites.Add(1) == 3 && cancelled {
					cancel()
				}
				return nil
			}})
			if !cancelled {
				given(r, "b020", 5)
			}
			_, err := c.Commit(ctx, tenant, r)
			_, refused := errors.AsType[*rpcerr.ConditionFailedError](err)
			w.checkClean()
			if err == nil || refused == cancelled || prewrites.Load() > 4 || w.readAll() != "" {
				t.Errorf("%v after %d prewrites", err, prewrites.Load())
			}
		})
	}
}

// Reads pass a large transaction until its primary key has an intent. Later reads must wait and see the new value.
func TestReadsPushALargeTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.commit(write(1, "abc", "1"))
		synctest.Wait()
		c := w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
			if writesPrimary(cmd) || cmd.Settles {
				time.Sleep(400 * time.Millisecond)
			}
			return nil
		}})
		var reads [6]string // before the primary key's intent, before its commit, and after its commit
		for i := range 3 {
			after := time.Duration(200+400*i) * time.Millisecond
			time.AfterFunc(after, func() { reads[2*i] = w.read("c") })
			time.AfterFunc(after, func() { reads[2*i+1] = string(w.snapshot([]string{"c"})[0].Value) })
		}
		_, err := c.Commit(t.Context(), tenant, padded(write(2, "abc", "2"), "b", 2))
		time.Sleep(2 * time.Second) // such slow ranges are settled after the answer
		synctest.Wait()
		if got := strings.Join(reads[:], ""); err != nil || got != "112222" {
			t.Errorf("read %q, %v", got, err)
		}
		w.checkClean()
	})
}

// A Get pushes a transaction that renews a value in time. The push is answered after the old value's expiry.
func TestGetMissesNoRenewedValueAfterAPush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, first := newWorld(t), write(1, "cab", "1")
		first.Mutations[0].TtlMs = 600
		was := w.commit(first).Version
		synctest.Wait()
		w.pushDelay = 500 * time.Millisecond
		c := w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
			if writesPrimary(cmd) || cmd.Settles {
				time.Sleep(400 * time.Millisecond)
			}
			return nil
		}})
		read := make(chan string, 1)
		time.AfterFunc(200*time.Millisecond, func() { read <- w.read("c") })
		resp, err := c.Commit(t.Context(), tenant, padded(write(2, "abc", "2"), "b", 2))
		time.Sleep(2 * time.Second) // such slow ranges are settled after the answer
		after := proto.Timestamp(resp.GetVersion()).Physical() - proto.Timestamp(was).Physical()
		if got := <-read; err != nil || got == "" {
			t.Errorf("read %q from a key that was renewed after %d of 600 ms: %v", got, after, err)
		}
		w.checkClean()
	})
}

// A range becomes unavailable just after the commit. The caller waited for it, and the intents in the following ranges
// stayed until readers met them.
func TestUnavailableRangeDoesNotHoldUpALargeCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, r := newWorld(t), write(1, "abc", "1")
		for i := range 2100 { // "c" is not in the first batch
			r.Mutations = append(r.Mutations, &vipkvpb.Mutation{Key: fmt.Appendf(nil, "b%04d", i)})
		}
		c := w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
			if s, ok := cmd.Message.(*internalpb.SettleRequest); ok && s.Keys[0][1] == 'b' {
				time.Sleep(10 * time.Second)
				return errDead
			}
			return nil
		}})
		began := time.Now()
		_, err := c.Commit(t.Context(), tenant, r)
		if got := w.read("c"); err != nil || got != "1" || time.Since(began) > time.Second/2 {
			t.Errorf("read %q after %s: %v", got, time.Since(began), err)
		}
		time.Sleep(10 * time.Second)
		if got := w.read("b"); got != "1" { // one reader resolves all that are left
			t.Errorf("read %q from the range that is back", got)
		}
		w.checkClean()
	})
}

// Progress counts the batches of a large transaction, for its own tenant and until the call returns.
func TestLargeTransactionReportsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, r := newWorld(t), padded(write(1, "", ""), "a", 3)
		var c *coordinator.Coordinator
		var seen []string
		look := func(*mvcc.Command) error {
			p := c.Progress(tenant, r.RequestId)
			seen = append(seen, fmt.Sprintf("%d+%d/%d", p.Prepared, p.Committed, p.Total))
			if c.Progress(tenant+1, r.RequestId).Total != 0 {
				t.Error("another tenant sees the transaction")
			}
			return nil
		}
		c = w.coordinator(intercepted{w, look})
		_, err := c.Commit(t.Context(), tenant, r)
		_ = look(nil)
		const want = "0+0/24 8+0/24 16+0/24 24+0/24 24+1/24 24+9/24 24+17/24 0+0/0"
		if got := strings.Join(seen, " "); err != nil || got != want {
			t.Errorf("%s, %v", got, err)
		}
	})
}

// The answer to the commit of the primary key is lost, and another range becomes unavailable. The coordinator learned of
// the commit when it tried to abort, but told the caller only after waiting for that range.
func TestUnavailableRangeDoesNotHideALargeCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
			switch s, _ := cmd.Message.(*internalpb.SettleRequest); {
			case s.GetStep() != internalpb.SettleRequest_STEP_COMMIT:
				return nil
			case s.Primary:
				_, _ = w.Send(t.Context(), cmd)
			default:
				time.Sleep(10 * time.Second)
			}
			return errDead
		}})
		began := time.Now()
		_, err := c.Commit(t.Context(), tenant, padded(write(1, "abc", "1"), "b", 2))
		if took := time.Since(began); err != nil || took > time.Second/2 {
			t.Errorf("answered after %s: %v", took, err)
		}
		time.Sleep(10 * time.Second)
		if got := w.readAll(); got != "111" {
			t.Errorf("read %q", got)
		}
		w.checkClean()
	})
}
