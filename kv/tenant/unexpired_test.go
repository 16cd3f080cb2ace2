package tenant_test

import (
	"context"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/version"
)

type scannedRows struct {
	tenant.SystemKV
	rows int
}

func (s *scannedRows) Scan(ctx context.Context, prefix string) ([]tenant.Item, error) {
	items, err := s.SystemKV.Scan(ctx, prefix)
	s.rows += len(items)
	return items, err
}

func TestBackupsSkipExpiredCredentialsWithoutDeletingThem(t *testing.T) {
	f, ctx := newFixture(t, nil), t.Context()
	kv := &scannedRows{SystemKV: f.kv}
	otherNode, err := tenant.NewRegistry(tenant.RegistryConfig{ClusterVersion: version.Fixed(version.Newest), KV: kv,
		Service: f.keys, RootKey: f.keys.Active(), Pepper: f.keys.Pepper(), Now: f.clock, Fingerprint: ownAuthority})
	if err != nil {
		t.Fatal(err)
	}
	create := func(n int) {
		for range n {
			if _, _, err := f.registry.CreateLimitedCredential(ctx, 0, "", tenant.Limits{ValidMs: 60_000}); err != nil {
				t.Fatal(err)
			}
		}
	}
	want := func(credentials, scanned int) {
		t.Helper()
		for range 3 {
			kv.rows = 0
			if a, err := otherNode.Access(ctx, 0); err != nil || len(a.Credentials) != credentials {
				t.Fatalf("%d credentials, want %d: %v", len(a.GetCredentials()), credentials, err)
			}
		}
		if kv.rows != scanned {
			t.Errorf("the last call has scanned %d rows, want %d", kv.rows, scanned)
		}
	}
	create(300)
	f.advance(t, time.Hour)
	want(0, 0)
	create(1)
	want(1, 0)
	f.advance(t, time.Hour)
	want(0, 0)
	f.advance(t, -2*time.Hour) // the clocks were wrong
	want(301, 301)
}
