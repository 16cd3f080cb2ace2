package tenant_test

import (
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/tenanttest"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestAccessPassesToAnotherCluster(t *testing.T) {
	f, ctx := newFixture(t, nil), t.Context()
	expect := func(err error, want string) {
		t.Helper()
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Fatalf("have %v, want %q", err, want)
		}
	}
	_, _, err := f.registry.Create(ctx, "app")
	expect(err, "")
	const many = 2200
	for i := range many { // the first one expires
		_, _, err := f.registry.CreateLimitedCredential(ctx, 1, strings.Repeat("𝄞", 100), tenant.Limits{ValidMs: 1 + 2000*int64(i)})
		expect(err, "")
	}
	f.advance(t, time.Second)
	access, err := f.registry.Access(ctx, 1)
	if expect(err, ""); access.Omitted == 0 || len(access.Credentials)+int(access.Omitted) != many {
		t.Fatalf("%d credentials, and %d omitted", len(access.Credentials), access.Omitted)
	}

	cluster := func(v version.Version) *tenant.Registry {
		r, err := tenant.NewRegistry(tenant.RegistryConfig{ClusterVersion: version.Fixed(v), KV: tenanttest.New(),
			Service: f.keys, RootKey: f.keys.Active(), Pepper: f.keys.Pepper(), Fingerprint: ownAuthority})
		expect(err, "")
		return r
	}
	restore := func(r *tenant.Registry, name string, credentials []*internalpb.HashedCredential) error {
		record, err := r.BeginRestore(ctx, &vipkvpb.BeginRestoreRequest{Name: name, Origin: &vipkvpb.TenantOrigin{Kind: "restore"}})
		expect(err, "")
		_, err = r.FinishRestore(ctx, name, proto.TenantID(record.Id), 1, &internalpb.Access{Name: name, Credentials: credentials})
		return err
	}
	all, heir := access.Credentials, cluster(version.Newest)
	expect(restore(cluster(version.Succession-1), "app", all), "a restore with credentials")
	expect(restore(newFixture(t, nil).registry, "app", all), "another keyfile")
	expect(restore(heir, "app", []*internalpb.HashedCredential{{KeyId: "x"}}), "malformed")
	expect(restore(heir, "app", []*internalpb.HashedCredential{{KeyId: all[0].KeyId}}), "malformed")

	// An attempt fails after its first commits. The next one has a newer backup, which lacks the first credential.
	expect(restore(heir, "other", all[250:251]), "")
	expect(restore(heir, "app", all), "belongs to another tenant")
	expect(restore(heir, "app", all[1:250]), "")
	list, err := heir.Credentials(ctx, 1)
	if expect(err, ""); len(list) != 249 {
		t.Fatalf("the tenant has %d credentials", len(list))
	}
	for i, c := range list {
		if want := all[i+1]; c.KeyID != want.KeyId || c.Label != want.Record.Label || c.ExpiresMs != want.Record.ExpiresMs {
			t.Fatalf("have %+v, want %v", c, want)
		}
	}
}
