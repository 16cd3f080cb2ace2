package admission

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A large request takes a second, and its caller allows three. The third would begin with a third of its time.
func TestHeldTenantHasOneLargeRequestAndOthersAreThrottledInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newControl(func(c *Config) { c.Slices = func(t proto.TenantID) bool { return t == 1 } })
		began := time.Now()
		call := func(tenant string, want time.Duration, throttled bool) {
			go func() {
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				defer cancel()
				err := c.Do(ctx, Call{Method: vipkvpb.KV_Commit_FullMethodName, Credential: tenant},
					func(ctx context.Context, s *Share) error {
						err := errors.Join(s.Receive(largeBytes), s.ChargeDecoding(ctx, objects(0)))
						if err == nil {
							time.Sleep(time.Second)
						}
						return err
					})
				if took := time.Since(began); took != want || (err != nil) != throttled ||
					throttled && rpcerr.PauseOf(rpcerr.Decode(err)) != turnRetryAfter {
					t.Errorf("%s: %v after %v, want an end after %v", tenant, err, took, want)
				}
			}()
			synctest.Wait()
		}
		call("tenant 1", time.Second, false)
		call("tenant 1", 2*time.Second, false)
		call("tenant 1", 1500*time.Millisecond, true)
		call("tenant 2", time.Second, false)
		call("tenant 2", time.Second, false)
		time.Sleep(3 * time.Second)
	})
}
