package admission

import (
	"context"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto/callinfo"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestNodeAndClientAgreeOnTheID(t *testing.T) {
	var logged Ended
	last := &lastCall{}
	c := newControl(func(c *Config) { c.Monitor, c.LogCall = last, func(e Ended) bool { logged = e; return true } })
	request := &vipkvpb.RequestId{Id: []byte("0123456789abcdef")}
	call := Call{Method: vipkvpb.Conversations_Send_FullMethodName, Credential: "tenant 1"}
	fail := func(_ context.Context, s *Share) error {
		if err := s.Authorize(&vipkvpb.SendRequest{RequestId: request}); err != nil {
			t.Error(err)
		}
		return rpcerr.NotMember()
	}
	if err := c.Do(t.Context(), call, fail); logged.ID != callinfo.NewID(request) || callinfo.Attached(err) != logged.ID {
		t.Errorf("a first attempt is logged as %v, and its error has %v", logged.ID, callinfo.Attached(err))
	}
	p, _, _ := names{}.AuthenticateCached(call.Credential)
	if id := c.recordRefusal(&call, p, rpcerr.Overloaded("busy", 0)); id == 0 || id != logged.ID {
		t.Errorf("a shed call is logged as %v, and its error has %v", logged.ID, id)
	}
	call.Describe("00000000000000ff;retries=2;elapsed=340", "")
	if _ = c.Do(t.Context(), call, fail); logged.ID != 255 || last.Retries != 2 || last.Elapsed != 340*time.Millisecond {
		t.Errorf("a retry is logged as %v, and recorded as %+v", logged.ID, last.Ended)
	}
}
