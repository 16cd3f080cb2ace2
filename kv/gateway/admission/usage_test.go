package admission

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/proto"
)

// A hot tenant could not be found. The metrics name the largest tenants of the last minutes and hold no more than that,
// however many tenants there are.
func TestUsageNamesTheLargestTenants(t *testing.T) {
	now := time.Now().Add(time.Hour) // Collect never advances the counters
	u := newUsage()
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(u)
	for id := range proto.TenantID(3 * usageMax) {
		u.add(now, id+1, 10, 10)
	}
	const hot = proto.TenantID(7)
	for range 100 {
		u.add(now, hot, 1000, 50)
	}
	for id := range proto.TenantID(3 * usageMax) { // evictions spare the hot tenant
		u.add(now, 3*usageMax+id+1, 10, 10)
	}
	if len(u.tenants) > usageMax {
		t.Errorf("%d tenants are counted", len(u.tenants))
	}
	if first := u.busiest(now)[0]; first.tenant != hot || first.requests < 100 || first.received < 100_000 {
		t.Errorf("the largest is %+v", first)
	}
	families, err := reg.Gather()
	if err != nil || len(families) != 3 {
		t.Fatalf("%d families, %v", len(families), err)
	}
	for _, f := range families {
		if len(f.Metric) != usageShown {
			t.Errorf("%s has %d series", f.GetName(), len(f.Metric))
		}
	}
	now = now.Add(time.Minute)
	u.add(now, 9, 1, 1)
	if first := u.busiest(now)[0]; first.tenant != hot {
		t.Errorf("a minute later the largest is %+v", first)
	}
	now = now.Add(time.Minute)
	u.add(now, 9, 1, 1)
	if first := u.busiest(now)[0]; first.tenant != 9 {
		t.Errorf("two minutes later the largest is %+v", first)
	}
}
