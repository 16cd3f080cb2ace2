package compat_test

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const sampleReserved = 100

// exclusivePolicy names a pool that has no nodes yet, so the tenant's ranges stay on those of the sample.
func exclusivePolicy() *vipkvpb.PlacementPolicy {
	return &vipkvpb.PlacementPolicy{Replicas: 3, Require: map[string]string{"pool": "vip"}, Exclusive: true}
}

// addGuarantees gives the tenant shop a reservation, and the roomsTenant an exclusive pool.
func addGuarantees(t *testing.T, admin *client.Admin) {
	_, err := admin.SetQuota(t.Context(), "shop", client.QuotaChange{ReservedUnitsPerSecond: new(uint64(sampleReserved))})
	must(t, err)
	_, err = admin.PlaceTenant(t.Context(), roomsTenant, exclusivePolicy())
	must(t, err)
}

// checkGuarantees also checks the report, so it must precede the first call of the tenant shop. It ends the exclusive policy.
func checkGuarantees(t *testing.T, admin *client.Admin, stoppedMs int64) {
	ctx := t.Context()
	report, err := admin.TenantReport(ctx, "shop", &vipkvpb.ReportPeriod{FromMs: stoppedMs - 3_600_000})
	must(t, err)
	if report.ReservedUnitsPerSecond != sampleReserved || report.Total.Calls.GetServed() == 0 {
		t.Errorf("shop has reserved %d, and its report has %v", report.ReservedUnitsPerSecond, report.Total)
	}
	must(t, observe.WaitFor(ctx, patience, "wait until the placement driver counts the reservation", func() (string, error) {
		pools, err := admin.Capacity(ctx)
		if !slices.ContainsFunc(pools, func(p *vipkvpb.PoolCapacity) bool { return p.ReservedUnitsPerSecond == sampleReserved }) {
			return fmt.Sprint("the pools are ", pools), err
		}
		return "", nil
	}))
	placed, err := admin.TenantPlacement(ctx, roomsTenant)
	must(t, err)
	if !proto.Equal(placed.Policy, exclusivePolicy()) {
		t.Errorf("the exclusive policy has become %v", placed.Policy)
	}
	_, err = admin.PlaceTenant(ctx, roomsTenant, nil)
	must(t, err)
}
