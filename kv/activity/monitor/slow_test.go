package monitor

import (
	"log/slog"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/activity/monitor/calllog"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/callinfo"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

func newCallLog(nowMs func() int64) *calllog.Log {
	return calllog.New(calllog.Config{FS: engine.MemFS(), Path: "calls", NowMs: nowMs, Logger: slog.New(slog.DiscardHandler),
		Overloaded: func() bool { return false }})
}

func TestSlowCallsIncludeTheClientsTime(t *testing.T) {
	n := newNode(1)
	n.cfg.Calls = newCallLog(n.cfg.NowMs)
	go func() { _ = n.cfg.Calls.Run(t.Context()) }()
	for i := range 4 {
		e := get(proto.TenantID(1+i%2), time.Duration(i)*time.Millisecond)
		e.ID, e.Elapsed, e.Request = callinfo.NewID(nil), slowThreshold-time.Millisecond, &vipkvpb.GetRequest{Key: []byte("k")}
		n.LogCall(e)
	}
	resp, err := serverOf(n).ListSlowCalls(t.Context(), &vipkvpb.ListSlowCallsRequest{})
	c := resp.GetCalls()
	if err != nil || len(c) != 3 || c[0].TotalUs != 3000 || c[0].ClientUs != 199_000 {
		t.Fatalf("%v, %v", c, err)
	}
	if c[0].KeyHash == "" || c[0].KeyHash != c[2].KeyHash || c[0].KeyHash == c[1].KeyHash {
		t.Errorf("a hash must be the same for one tenant's key, and differ between tenants: %v", c)
	}
}

func TestQuickFailureDoesNotHideASlowRetry(t *testing.T) {
	n := newNode(1)
	n.cfg.Calls = newCallLog(n.cfg.NowMs)
	for i, took := range []time.Duration{time.Millisecond, time.Millisecond, time.Second, time.Second} {
		e := get(1, took)
		e.ID, e.Code, e.Err = 1, codes.Unavailable, status.Error(codes.Unavailable, "no leader")
		if want := i%2 == 0; n.LogCall(e) != want {
			t.Errorf("attempt %d: want logged: %v", i+1, want)
		}
	}
}
