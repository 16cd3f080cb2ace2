package verify

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// Two of three voters answer after some time, and the third after an hour.
func TestOnlyALoadWithAMajorityStopsWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			forLoad         bool
			majority, waits time.Duration
		}{{false, time.Second, time.Hour}, {true, time.Second, loadDigestMax}, {true, time.Minute, time.Minute}} {
			began := time.Now()
			ctx, p, stop := newPatience(t.Context(), slices.Repeat([]*vipkvpb.VerifiedReplica{{Voter: true}}, 3), c.forLoad)
			p.answered()
			time.AfterFunc(c.majority, p.answered)
			err := wait.Real{}.Sleep(ctx, time.Hour)
			if stop(); time.Since(began) != c.waits {
				t.Errorf("%+v: %v after %v", c, err, time.Since(began))
			}
		}
	})
}
