package fair

import (
	"reflect"
	"testing"
	"time"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/fair/policy"
)

// Older nodes take each tenant that is marked as busy for loud.
func TestReportKeepsLoudTenantsAndPartsApart(t *testing.T) {
	sent := policy.Report{Work: 100, Loud: []policy.Demand{{Tenant: 1, Weight: 2, Done: 64, Presence: 8}},
		Parts: []policy.Demand{{Tenant: 2, Weight: 1, Done: 32, Presence: 1.5}}}
	encoded := encodeReport(&sent)
	if got := decodeReport(encoded); !reflect.DeepEqual(got, sent) || !encoded.Tenants[0].Busy || encoded.Tenants[1].Busy {
		t.Errorf("%+v is sent as %v, and arrives as %+v", sent, encoded, got)
	}
}

// Nodes of 0.6.0 also list their light tenants, but without a weight.
func TestReportWithUnweightedTenantsIsHeard(t *testing.T) {
	s := New(Config{Clock: func() time.Duration { return time.Hour }})
	s.Hear(2, &internalpb.DemandReport{Asked: 1000, Harmed: true, Tenants: []*internalpb.TenantDemand{{Tenant: 2, Done: 60}}})
	if !s.Busy() {
		t.Error("the other store's strain is ignored")
	}
}
