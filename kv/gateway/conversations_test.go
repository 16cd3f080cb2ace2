package gateway

import (
	"context"
	"errors"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestConversationCallsNeedTheirGate(t *testing.T) {
	g := New(Config{ClusterVersion: version.Fixed(version.Conversations - 1)})
	_, remembered := g.AppendRemembered(t.Context(), &vipkvpb.AppendRememberedRequest{})
	_, expiring := g.AddExpiring(t.Context(), &vipkvpb.AddExpiringRequest{})
	_, last := g.BatchLast(t.Context(), &vipkvpb.BatchLastRequest{})
	for i, err := range []error{remembered, expiring, last} {
		if _, ok := errors.AsType[*version.ClosedError](err); !ok {
			t.Errorf("call %d: %v", i, err)
		}
	}
}

// A sweep by the tenant's default deletes nothing if, after it began, the default is lifted or the stream opts out.
func TestDefaultRetentionChangesDuringASweep(t *testing.T) {
	for change, want := range map[string]int{"none": 1, "default": 0, "stream": 0} {
		r, _, _ := hookedRouter()
		if _, err := sendTo(t, r, appendTo("s", "x")); err != nil {
			t.Fatal(err)
		}
		keepMs := int64(60_000)
		sweep := Retention{Router: r, DefaultKeepMs: func(context.Context, proto.TenantID) (int64, error) { return keepMs, nil }}
		sweep.NowMs = func() int64 {
			switch change {
			case "default":
				keepMs = 0
			case "stream":
				if _, err := sendTo(t, r, retain("s", 0)); err != nil {
					t.Fatal(err)
				}
			}
			return 1_800_003_600_000
		}
		if n, err := sweep.Sweep(t.Context(), 7); n != want || err != nil || floorOf(t, r, "s").FloorSeq != uint64(1+want) {
			t.Errorf("change %s: %d streams were truncated, %v", change, n, err)
		}
	}
}
