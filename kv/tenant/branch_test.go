package tenant_test

import (
	"fmt"
	"strings"
	"testing"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// The system range refuses a Commit of more than 4 MiB, and no tenant is served until BranchAll succeeds.
func TestBranchAllBoundsItsCommits(t *testing.T) {
	f, ctx := newFixture(t, nil), t.Context()
	for id := uint32(1); id <= 100; id++ {
		value := must(gproto.Marshal(&internalpb.TenantRecord{Id: id, Name: strings.Repeat("x", 50_000)}))
		if err := f.kv.Commit(ctx, nil, []tenant.Mutation{{Key: fmt.Sprintf("tenant/id/%010d", id), Value: value}}); err != nil {
			t.Fatal(err)
		}
	}
	if err := f.registry.BranchAll(ctx, [16]byte{7: 7}, 5000); err != nil {
		t.Fatal(err)
	}
	written := map[uint64]int{} // by the commit's version
	for _, item := range must(f.kv.Scan(ctx, "tenant/id/")) {
		record := new(internalpb.TenantRecord)
		written[item.Version] += len(item.Value)
		if err := gproto.Unmarshal(item.Value, record); err != nil || record.Branch.GetId() != 7 || written[item.Version] > 4<<20 {
			t.Fatalf("%s has the branch %v, from a commit of %d bytes: %v", item.Key, record.Branch, written[item.Version], err)
		}
	}
}
