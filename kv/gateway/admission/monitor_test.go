package admission

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/callinfo"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

type lastCall struct{ Ended }

func (*lastCall) Sample(proto.TenantID) int { return 0 }
func (l *lastCall) Record(e Ended)          { l.Ended = e }

func TestWatcherThatLeavesIsNoErrorOfTheCluster(t *testing.T) {
	last := &lastCall{}
	c := newControl(func(c *Config) { c.Monitor = last })
	for _, test := range []struct {
		method string
		leaves bool
		want   codes.Code
	}{
		{vipkvpb.Watch_Changes_FullMethodName, true, codes.Canceled},
		{vipkvpb.Watch_Changes_FullMethodName, false, codes.Unavailable},
		{vipkvpb.KV_Get_FullMethodName, true, codes.Unavailable}, // its caller has lost patience
	} {
		ctx, cancel := context.WithCancel(t.Context())
		_ = c.Do(ctx, Call{Method: test.method, Credential: "tenant 1"}, func(context.Context, *Share) error {
			if test.leaves {
				cancel()
			}
			return status.Error(codes.Unavailable, "the range could not be reached")
		})
		if cancel(); last.Code != test.want {
			t.Errorf("%+v is counted as %v", test, last.Code)
		}
	}
}

func TestMonitorGetsWhatABackEndClaims(t *testing.T) {
	last := &lastCall{}
	call := Call{Method: vipkvpb.KV_Get_FullMethodName, Credential: "tenant 1", Piped: Piped{Unsent: 7}, Attempt: callinfo.Attempt{Elapsed: time.Hour}}
	err := newControl(func(c *Config) { c.Monitor = last }).Do(t.Context(), call, func(context.Context, *Share) error { return nil })
	if err != nil || last.Unsent != 7 || last.Latency() < time.Hour {
		t.Errorf("%+v: %v", last.Ended, err)
	}
}
