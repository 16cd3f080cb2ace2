package coordinator_test

import (
	"context"
	"fmt"
	"slices"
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

// slicing returns a coordinator whose tenant is held back. Each of its commands takes the given time.
func (w *world) slicing(each time.Duration, before func(*mvcc.Command)) *coordinator.Coordinator {
	cfg := coordinator.DefaultConfig()
	cfg.Ranges = intercepted{w, func(cmd *mvcc.Command) error {
		if cmd.Kind == mvcc.KindWrite {
			before(cmd)
			time.Sleep(each)
		}
		return nil
	}}
	cfg.Oracle, cfg.Slices = &w.clock, func(t proto.TenantID) bool { return t == tenant }
	c := coordinator.New(cfg)
	w.t.Cleanup(c.Drain)
	return c
}

// manyKeys returns a Commit of the key "a" and further ones in its range.
func manyKeys(n int) *vipkvpb.CommitRequest {
	r := write(1, "a", "1")
	for i := 1; i < n; i++ {
		r.Mutations = append(r.Mutations, &vipkvpb.Mutation{Key: fmt.Appendf(nil, "a%05d", i), Value: []byte("1")})
	}
	return r
}

func TestOnlyLargeCommitsOfHeldTenantsAreDivided(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newWorld(t).slicing(0, nil)
		for name, test := range map[string]struct {
			request mvcc.Request
			want    bool
		}{
			"many keys":      {mvcc.Request{Tenant: tenant, Message: manyKeys(257)}, true},
			"many bytes":     {mvcc.Request{Tenant: tenant, Message: padded(manyKeys(1), "a", 2)}, true},
			"one slice":      {mvcc.Request{Tenant: tenant, Message: manyKeys(256)}, false},
			"another tenant": {mvcc.Request{Tenant: tenant + 1, Message: manyKeys(257)}, false},
			"a put":          {mvcc.Request{Tenant: tenant, Message: &vipkvpb.PutRequest{Key: []byte("a"), Value: make([]byte, 1<<20)}}, false},
		} {
			if cmd, err := mvcc.Parse(test.request); err != nil || c.Divides(cmd) != test.want {
				t.Errorf("%s: %v, or not %v", name, err, test.want)
			}
		}
	})
}

// A retry of a sliced commit is a duplicate also if it is one command, and the other way round.
func TestSlicedCommitIsWrittenOnce(t *testing.T) {
	for _, slicedFirst := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			w, r := newWorld(t), manyKeys(600)
			var continued []bool
			c := w.slicing(0, func(cmd *mvcc.Command) {
				if len(cmd.Spans) > 256 {
					t.Errorf("a %T with %d keys", cmd.Message, len(cmd.Spans))
				}
				if _, ok := cmd.Message.(*internalpb.PrewriteRequest); ok {
					continued = append(continued, cmd.Continued)
				}
			})
			var whole *vipkvpb.CommitResponse
			if !slicedFirst {
				whole = mvcc.AnswerOf[*vipkvpb.CommitResponse](w.execute(r))
			}
			sliced, err := c.Commit(t.Context(), tenant, r)
			if slicedFirst {
				whole = mvcc.AnswerOf[*vipkvpb.CommitResponse](w.execute(r))
			}
			if err != nil || sliced.Version != whole.Version || sliced.Duplicate == slicedFirst || whole.Duplicate != slicedFirst {
				t.Fatalf("in slices: %v, %v; as one command: %v", sliced, err, whole)
			}
			if !slices.Equal(continued, []bool{false, true, true}) || w.read("a")+w.read("a00599") != "11" {
				t.Errorf("prewrites that continue: %v; values: %q", continued, w.read("a")+w.read("a00599"))
			}
			c.Drain()
			w.checkClean()
		})
	}
}

// Twelve slices take 2.4 s. With less time, the transaction gives up early, and removes only the intents that it wrote.
func TestSlicedCommitThatCannotEndInTimeIsThrottledEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, commands, began := newWorld(t), 0, time.Now()
		c := w.slicing(200*time.Millisecond, func(*mvcc.Command) { commands++ })
		ctx, cancel := context.WithTimeout(t.Context(), 2200*time.Millisecond)
		defer cancel()
		_, err := c.Commit(ctx, tenant, manyKeys(12*256))
		if rpcerr.PauseOf(err) == 0 || ctx.Err() != nil || commands != 4+1+4 {
			t.Errorf("%v after %v and %d commands", err, time.Since(began), commands)
		}
		w.checkClean()
	})
}

// At first, the twelve slices would take 2.4 s. Once the scheduler has let the tenant go, they are either fast or as slow as before.
func TestSlicedCommitThatIsLateAsksTheSchedulerFirst(t *testing.T) {
	for then, commits := range map[time.Duration]bool{20 * time.Millisecond: true, 200 * time.Millisecond: false} {
		synctest.Test(t, func(t *testing.T) {
			w, each, cfg := newWorld(t), 200*time.Millisecond, coordinator.DefaultConfig()
			cfg.Ranges = intercepted{w, func(cmd *mvcc.Command) error {
				if _, prewrite := cmd.Message.(*internalpb.PrewriteRequest); prewrite {
					time.Sleep(each)
				}
				return nil
			}}
			cfg.Oracle, cfg.Slices, cfg.Late = &w.clock, func(proto.TenantID) bool { return true }, func() { each = then }
			c := coordinator.New(cfg)
			defer c.Drain()
			ctx, cancel := context.WithTimeout(t.Context(), 2200*time.Millisecond)
			defer cancel()
			if _, err := c.Commit(ctx, tenant, manyKeys(12*256)); (err == nil) != commits || !commits && rpcerr.PauseOf(err) == 0 || ctx.Err() != nil {
				t.Errorf("with slices of %v: %v", then, err)
			}
			w.checkClean()
		})
	}
}

// Twelve slices take 1.2 s to write, and as long to settle. The caller learns of the commit before its deadline.
func TestSlicedCommitIsAnsweredBeforeItsDeadline(t *testing.T) {
	for deadline, waits := range map[time.Duration]bool{1450 * time.Millisecond: false, 2 * time.Second: false, 4 * time.Second: true} {
		synctest.Test(t, func(t *testing.T) {
			w, began := newWorld(t), time.Now()
			c := w.slicing(100*time.Millisecond, func(*mvcc.Command) {})
			ctx, cancel := context.WithTimeout(t.Context(), deadline)
			defer cancel()
			_, err := c.Commit(ctx, tenant, manyKeys(12*256))
			if took := time.Since(began); err != nil || ctx.Err() != nil || waits != (took > 2400*time.Millisecond) {
				t.Errorf("with a deadline of %v: %v after %v", deadline, err, took)
			}
			time.Sleep(2 * time.Second)
			w.checkClean()
		})
	}
}
