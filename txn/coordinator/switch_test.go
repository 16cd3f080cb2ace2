package coordinator_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// switchFences fences no tenant.
type switchFences struct{ since atomic.Uint64 }

func (*switchFences) Learn(context.Context) error { return nil }
func (*switchFences) Fenced(proto.TenantID) bool  { return false }

func (f *switchFences) PrimarySince(proto.TenantID) proto.Timestamp {
	return proto.Timestamp(f.since.Load())
}

// newSwitchedWorld returns a world, and a function after which the tenant has just become the primary there.
func newSwitchedWorld(t *testing.T) (w *world, switchHere func()) {
	f := &switchFences{}
	w = newWorldAt(t, version.First, func(c *txn.Config) {
		c.Fences, c.JournalShare = f, func() float64 { return 0 }
		c.Pairing = func(proto.TenantID) proto.Pairing { return proto.Pairing{} }
	})
	return w, func() {
		synctest.Wait()
		now, _ := w.clock.Timestamps(t.Context(), 1)
		f.since.Store(uint64(now))
	}
}

// fixedStart gives a coordinator one id for all attempts, and may lose its commands to settle.
type fixedStart struct {
	*world
	start   proto.Timestamp
	settles bool
}

func (f fixedStart) Timestamps(context.Context, int) (proto.Timestamp, error) { return f.start, nil }

func (f fixedStart) Send(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
	if _, ok := cmd.Message.(*internalpb.SettleRequest); ok && !f.settles {
		return nil, rpcerr.NotPrimary(0)
	}
	return f.world.Send(ctx, cmd)
}

// The first transaction stands for one that was copied from the other cluster, with its mark or with its intents.
func TestCopiedIDGivesNoFalseAcknowledgement(t *testing.T) {
	for _, settled := range []bool{true, false} {
		t.Run(fmt.Sprint("settled=", settled), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, switchHere := newSwitchedWorld(t)
				start, _ := w.clock.Timestamps(t.Context(), 1)
				commit := func(id uint64, settles bool) error {
					f, cfg := fixedStart{w, start, settles}, coordinator.DefaultConfig()
					cfg.Ranges, cfg.Oracle = f, f
					c := coordinator.New(cfg)
					defer c.Drain()
					_, err := c.Commit(t.Context(), tenant, write(id, "ab", fmt.Sprint(id)))
					return err
				}
				if err := commit(1, settled); err != nil {
					t.Fatal(err)
				}
				switchHere()
				if err := commit(2, true); !errors.As(err, new(*rpcerr.NotPrimaryError)) {
					t.Errorf("a commit with the copied id: %v", err)
				}
				if got := w.readAll(); got != "11" {
					t.Errorf("the copied transaction has left %q", got)
				}
				if w.commit(write(2, "ab", "2")); w.readAll() != "22" {
					t.Error("the retry had no effect")
				}
				w.checkClean()
			})
		})
	}
}
