package custody

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/wait"
)

func TestRotationsWaitForStandbysTogetherButReadInTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reading atomic.Int32
		k := &Keeper{turns: wait.NewTurns[struct{}](turnsMax, nil)}
		k.cfg.AwaitStandby = func(_ context.Context, id proto.TenantID, waits func()) error {
			if n := reading.Add(1); n > turnsMax {
				t.Errorf("%d rotations read at once", n)
			}
			time.Sleep(time.Second)
			if reading.Add(-1); id%2 == 0 { // the others have no standby
				waits()
				time.Sleep(time.Minute)
			}
			return nil
		}
		var all sync.WaitGroup
		began := time.Now()
		for id := range proto.TenantID(5 * turnsMax) {
			all.Go(func() {
				_ = k.turns.Acquire(t.Context(), struct{}{})
				defer k.turns.Release(struct{}{})
				_ = (&rotator{Keeper: k}).awaitStandby(t.Context(), id)
			})
		}
		if all.Wait(); time.Since(began) > time.Minute+5*time.Second {
			t.Errorf("the waits took %v", time.Since(began))
		}
	})
}
