package compat_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
)

// rotateKeys leaves the tenant "chat" with resealed data and without its first keys.
func rotateKeys(t *testing.T, admin *client.Admin) {
	_, err := admin.RotateTenantKeys(t.Context(), "chat", "")
	must(t, err)
	observe.Poll(t.Context(), time.Minute, func() bool {
		keys, err := admin.TenantKeys(t.Context(), "chat")
		return err == nil && keys.Rotation == nil
	})
	checkRotatedKeys(t, admin)
}

func checkRotatedKeys(t *testing.T, admin *client.Admin) {
	keys, err := admin.TenantKeys(t.Context(), "chat")
	must(t, err)
	if keys.Rotation != nil || len(keys.DataKeys) != 1 || keys.DataKeys[0].Id != 2 {
		t.Errorf("the rotated keys are %v", keys)
	}
}
