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
	"github.com/vipkv/vipkv/txn/fair"
)

// A large request takes a second, and its caller allows three. The third and the fourth would begin with a third of their time or
// less, so they go on without the sole turn. The fifth would be too late even if the tenant were not held back.
func TestHeldTenantHasOneLargeRequestWhileNoneWouldFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		scheduler := fair.New(fair.Config{Clock: func() time.Duration { return time.Hour + time.Since(began) }})
		c := newControl(func(c *Config) { c.Scheduler, c.Slices = scheduler, func(t proto.TenantID) bool { return t == 1 } })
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
				if took := time.Since(began).Truncate(10 * time.Millisecond); took != want || (err != nil) != throttled ||
					throttled && rpcerr.PauseOf(rpcerr.Decode(err)) != turnRetryAfter {
					t.Errorf("%s: %v after %v, want an end after %v", tenant, err, took, want)
				}
			}()
			time.Sleep(time.Millisecond)
		}
		call("tenant 1", time.Second, false)
		call("tenant 1", 2*time.Second, false)
		call("tenant 1", 2500*time.Millisecond, false)
		call("tenant 1", 3*time.Second, false)
		call("tenant 1", 2250*time.Millisecond, true)
		call("tenant 2", time.Second, false)
		call("tenant 2", time.Second, false)
		time.Sleep(1600 * time.Millisecond)
		if scheduler.Limit(); !scheduler.Report().GetOverrun() {
			t.Error("the scheduler has not learned of the late calls")
		}
		time.Sleep(3 * time.Second)
	})
}

// Each read that waits keeps the charge for its answer, and the cleanup of a commit may ask after its call has ended.
func TestReadsStepAsideOnlyWhileOthersHaveRoomForAnswers(t *testing.T) {
	c := newControl(nil)
	var shares []*Share
	var nest func() error
	nest = func() error {
		return c.Do(t.Context(), Call{Method: vipkvpb.KV_BatchGet_FullMethodName, Credential: "tenant 1"}, func(ctx context.Context, s *Share) error {
			err := errors.Join(s.Receive(largeBytes), s.ChargeDecoding(ctx, objects(0)), s.Expect(4<<20))
			if err != nil || !s.StepAside() {
				return err
			}
			shares = append(shares, s)
			return nest()
		})
	}
	if err := nest(); err != nil || len(shares) != 4 {
		t.Fatalf("%d reads have stepped aside, want half of the quota for answers: %v", len(shares), err)
	}
	if shares[0].StepAside() || c.held(received) != 0 {
		t.Errorf("an ended call has stepped aside, or %d bytes are still charged", c.held(received))
	}
}
