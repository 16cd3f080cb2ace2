package monitor

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestRefusalsDoNotHideATenantsLatency(t *testing.T) {
	n, refused, retried := newNode(1), get(1, time.Microsecond), get(1, time.Millisecond)
	refused.Code, retried.Elapsed = codes.ResourceExhausted, 100*time.Millisecond
	for range 10 {
		n.Record(refused)
	}
	n.Record(retried)
	n.step()
	resp, err := serverOf(n).ListTenantFigures(t.Context(), &vipkvpb.ListTenantFiguresRequest{})
	if err != nil || !near(resp.Tenants[0].Latency.P50Ms, 100, 0.25) {
		t.Error(resp, err)
	}
}
