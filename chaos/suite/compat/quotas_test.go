package compat_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
)

const (
	sampleUnits   = 1_000_000
	sampleStorage = 1 << 40
)

// addQuotas sets the quotas of a sample, and waits until the tenant shop has usage.
func addQuotas(t *testing.T, admin *client.Admin) {
	_, err := admin.SetQuota(t.Context(), "shop",
		client.QuotaChange{UnitsPerSecond: new(uint64(sampleUnits)), Weight: new(uint32(4))})
	must(t, err)
	_, err = admin.SetDefaultQuota(t.Context(), client.QuotaChange{StorageBytes: new(uint64(sampleStorage))})
	must(t, err)
	must(t, observe.WaitFor(t.Context(), patience, "wait for usage", func() (string, error) {
		for _, err := range admin.Usage(t.Context(), "shop", time.Time{}, time.Time{}) {
			return "", err
		}
		return "none yet", nil
	}))
}

func checkQuotas(t *testing.T, admin *client.Admin) {
	shop, err := admin.GetQuota(t.Context(), "shop")
	must(t, err)
	forNew, err := admin.GetQuota(t.Context(), "")
	must(t, err)
	if shop.Quota.UnitsPerSecond != sampleUnits || shop.Quota.Weight != 4 || forNew.Quota.StorageBytes != sampleStorage {
		t.Errorf("shop has the quota %v, and new tenants %v", shop.Quota, forNew.Quota)
	}
	info, err := admin.GetTenant(t.Context(), "shop")
	must(t, err)
	var units uint64
	for row, err := range admin.Usage(t.Context(), "shop", time.Time{}, time.Time{}) {
		must(t, err)
		units += row.Units
	}
	if expired := time.Since(time.UnixMilli(info.CreatedMs)) > 399*24*time.Hour; units == 0 && !expired {
		t.Error("the usage of shop is gone")
	}
}
