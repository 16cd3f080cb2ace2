package byterate_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto/byterate"
	"github.com/vipkv/vipkv/proto/wait"
)

func TestAStallSavesUpOnlyTheCredit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l byterate.Limiter
		if pause := l.Charge(1 << 40); pause != 0 {
			t.Errorf("without a limit, the pause is %v", pause)
		}
		l.Set(1000)
		_ = wait.Real{}.Sleep(t.Context(), time.Hour)
		began := time.Now()
		if err := l.Wait(t.Context(), 3000); err != nil || time.Since(began) != 3*time.Second-byterate.Credit {
			t.Errorf("3000 bytes took %v: %v", time.Since(began), err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := l.Wait(ctx, 5000); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a pause beyond the deadline returned %v", err)
		}
	})
}
