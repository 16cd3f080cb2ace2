package gateway

import (
	"errors"
	"testing"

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
