package verify

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/wait"
)

// The digest takes ten minutes.
func TestOnlyAFrozenStoreIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			silentFor time.Duration
			forLoad   bool
			lacking   int32
			want      error
			after     time.Duration
		}{
			{0, false, 0, nil, 10 * time.Minute},
			{3 * time.Second, false, 0, nil, 10 * time.Minute},
			{time.Hour, false, 1, errSilent, silenceMax},
			{0, true, 1, nil, 10 * time.Minute},
			{0, true, 0, errLate, loadDigestMax},
		} {
			began := time.Now()
			p := &patience{forLoad: c.forLoad, silent: func(proto.StoreID) bool { return time.Since(began) < c.silentFor }}
			p.lacking.Store(c.lacking)
			err := p.await(t.Context(), 2, true, func(ctx context.Context) error { return wait.Real{}.Sleep(ctx, 10*time.Minute) })
			if !errors.Is(err, c.want) || time.Since(began) != c.after || err == nil && p.lacking.Load() != c.lacking-1 {
				t.Errorf("%+v: %v after %v", c, err, time.Since(began))
			}
		}
	})
}
