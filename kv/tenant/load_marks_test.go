package tenant_test

import (
	"testing"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestLoadMarksEndWithTheRestore(t *testing.T) {
	r, ctx := newFixture(t, nil).registry, t.Context()
	record, err := r.BeginRestore(ctx, &vipkvpb.BeginRestoreRequest{Name: "acme", Origin: &vipkvpb.TenantOrigin{Kind: "import"}})
	mark := tenant.LoadMark{Tenant: proto.TenantID(record.GetId()), Digest: []byte("rows"), Cluster: "1"}
	expect := func(step error, want bool) {
		t.Helper()
		if got, err := r.HasLoadMark(ctx, mark); step != nil || err != nil || got != want {
			t.Fatalf("marked: %v, want %v; errors: %v, %v", got, want, step, err)
		}
	}
	expect(err, false)
	expect(r.SetLoadMark(ctx, mark), true)
	_, err = r.FinishRestore(ctx, "acme", mark.Tenant, 1, nil)
	expect(err, false)
	expect(r.SetLoadMark(ctx, mark), false) // a delayed call
}
