package gateway

import (
	"testing"
	"testing/synctest"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestLocateSaysWhetherTheNodeIsSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newOneStore(t)
		for _, slow := range []bool{true, false} {
			s.cfg.Slow = func() bool { return slow }
			if resp, err := s.Locate(s.ctx, &vipkvpb.LocateRequest{Limit: 1}); err != nil || resp.Slow != slow {
				t.Errorf("slow is %t: got %v, %v", slow, resp, err)
			}
		}
	})
}
