package compat_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// addLineage leaves a succession, past settings, and two fences: it replaces a suspended tenant.
func addLineage(t *testing.T, admin *client.Admin) {
	for _, name := range []string{"customer", "former"} {
		finishLoad(t, beginLoad(t, admin, name))
		must(t, admin.SetTenantRetention(t.Context(), name, 99*365*24*time.Hour))
	}
	_, err := admin.SuspendTenant(t.Context(), "customer")
	must(t, err)
	_, err = admin.ReplaceTenant(t.Context(), "customer", "former")
	must(t, err)
}

// checkLineage reads the succession of addLineage, and lifts the successor's fence.
func checkLineage(t *testing.T, admin *client.Admin, base *client.Client) {
	former, err := admin.GetTenant(t.Context(), "former")
	must(t, err)
	customer, err := admin.GetTenant(t.Context(), "customer")
	must(t, err)
	if s := customer.Successions; len(s) != 1 || s[0].PredecessorDomain != former.DomainId || s[0].SuccessorId != customer.Id ||
		customer.Phase != vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED {
		t.Errorf("%v has replaced %v", customer, former)
	}
	_, err = admin.ResumeTenant(t.Context(), "customer")
	must(t, err)
	made, err := admin.CreateCredential(t.Context(), client.Owner{Tenant: "customer"}, "")
	must(t, err)
	_, err = base.WithCredential(made.Credential).Put(t.Context(), []byte("k"), nil, client.PutOptions{})
	must(t, err)
}
