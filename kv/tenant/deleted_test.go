package tenant_test

import (
	"context"
	"testing"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
)

type scanCounter struct {
	tenant.SystemKV
	scans int
}

func (c *scanCounter) Scan(ctx context.Context, prefix string) ([]tenant.Item, error) {
	c.scans++
	return c.SystemKV.Scan(ctx, prefix)
}

func TestDeletionsListTenantsOnlyAfterAChange(t *testing.T) {
	f := newFixture(t, nil)
	record, _ := f.create(t, "acme")
	kv := &scanCounter{SystemKV: f.kv}
	var deletions tenant.Deletions
	expect := func(want bool, scans int) {
		t.Helper()
		deleted, err := deletions.Read(t.Context(), kv)
		if err != nil {
			t.Fatal(err)
		}
		if got := deleted(proto.TenantID(record.Id)); got != want || kv.scans != scans {
			t.Fatalf("deleted is %v after %d scans, want %v after %d", got, kv.scans, want, scans)
		}
	}
	expect(false, 1)
	expect(false, 1)
	if _, err := f.registry.Delete(t.Context(), "acme"); err != nil {
		t.Fatal(err)
	}
	expect(true, 2)
}
