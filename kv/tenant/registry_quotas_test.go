package tenant_test

import (
	"errors"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestQuotaChangesOnlyWhatIsNamed(t *testing.T) {
	f, keys, _ := rotated(t)
	type change = vipkvpb.SetQuotaRequest
	set := func(c *change) error {
		_, err := f.registry.SetQuota(t.Context(), c, nil)
		return err
	}
	f.create(t, "old")
	if err := set(&change{ForNewTenants: true, UnitsPerSecond: new(uint64(5)), StorageBytes: new(uint64(900))}); err != nil {
		t.Fatal(err)
	}
	created, _ := f.create(t, "new")
	if err := set(&change{Tenant: "new", Weight: new(uint32(4))}); err != nil {
		t.Fatal(err)
	}
	before, err := f.registry.ChangesSince(t.Context(), 0)
	if err := errors.Join(err, set(&change{Tenant: "new", StorageBytes: new(uint64(0))})); err != nil {
		t.Fatal(err)
	}
	changes, err := f.registry.ChangesSince(t.Context(), before.Revision)
	if err != nil || changes.All || len(changes.Tenants) != 1 || uint32(changes.Tenants[0]) != created.Id {
		t.Errorf("changes: %+v, %v", changes, err)
	}
	for _, bad := range []*change{{}, {Tenant: "new", ForNewTenants: true}, {Tenant: "new", Weight: new(uint32(0))},
		{Tenant: "new", Weight: new(uint32(1001))}, {Tenant: "new", UnitsPerSecond: new(uint64(1e9 + 1))},
		{Tenant: "new", ReservedUnitsPerSecond: new(uint64(6))}, {ForNewTenants: true, ReservedUnitsPerSecond: new(uint64(1))}} {
		if _, invalid := errors.AsType[*rpcerr.InvalidArgumentError](set(bad)); !invalid {
			t.Errorf("%v was not refused as invalid", bad)
		}
	}
	gated, err := tenant.NewRegistry(tenant.RegistryConfig{ClusterVersion: version.Fixed(version.Quotas - 1),
		KV: f.kv, Service: keys, RootKey: keys.Active(), Pepper: keys.Pepper(), Fingerprint: ownAuthority})
	if err == nil {
		_, err = gated.SetQuota(t.Context(), &change{Tenant: "old", Weight: new(uint32(2))}, nil)
	}
	if _, closed := errors.AsType[*version.ClosedError](err); !closed {
		t.Errorf("behind the gate: %v", err)
	}
	var got []*vipkvpb.Quota
	for _, name := range []string{"old", "new"} {
		record, err := f.registry.Get(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, record.Quota)
	}
	want := []*vipkvpb.Quota{nil, {UnitsPerSecond: 5, Weight: 4}}
	if !slices.EqualFunc(got, want, func(a, b *vipkvpb.Quota) bool { return proto.Equal(a, b) }) {
		t.Errorf("quotas %v, want %v", got, want)
	}
}
