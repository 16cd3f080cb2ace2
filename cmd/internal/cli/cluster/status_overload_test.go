package cluster

import (
	"encoding/json"
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestStatusJSONHasOverloadOnlyForNodesThatShed(t *testing.T) {
	nodes := NodesJSON([]*vipkvpb.Node{{Id: 1}, {Id: 2, Overload: &vipkvpb.Overload{ServedPerSecond: 30, ShedPerSecond: 10,
		CallsLimit: 64, AgeMs: 500, Tenants: []*vipkvpb.TenantOverload{{TenantId: 7, Tenant: "acme", ServedPerSecond: 20, ShedPerSecond: 10}}}}})
	const want = `{"age_ms":500,"calls_limit":64,"served_per_second":30,"shed_per_second":10,` +
		`"tenants":[{"served_per_second":20,"shed_per_second":10,"tenant":"acme","tenant_id":7}]}`
	if got, err := json.Marshal(nodes[1]["overload"]); err != nil || string(got) != want || nodes[0]["overload"] != nil {
		t.Errorf("node 2: %s, %v; node 1: %v", got, err, nodes[0])
	}
}
