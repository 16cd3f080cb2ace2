package node_test

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// tenantsOn returns the tenants that have rows in the engine of a stopped node.
func (c *cluster) tenantsOn(node int) (tenants []proto.TenantID) {
	c.withEngine(node-1, func(e engine.Engine) {
		lower, upper := keys.DataSpan(nil, nil)
		it, err := e.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
		c.must(err)
		for ok := it.SeekGE(lower); ok; ok = it.Next() {
			row, _ := it.Item()
			key, _, err := keys.ParseData(row)
			c.must(err)
			tenants = append(tenants, keys.TenantOf(key))
		}
		c.must(it.Close())
	})
	return slices.Compact(tenants)
}

func TestTenantMovesToItsPoolAndANodeLeaves(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: seven nodes move their ranges")
	}
	c := newCluster(t, 3)
	ctx, admin := t.Context(), c.admin.Admin()
	for _, name := range []string{"before", "acme", "after"} {
		_, err := c.tenant(name).Put(ctx, []byte("key"), []byte(name), client.PutOptions{})
		c.must(err)
	}
	if _, err := admin.DecommissionNode(ctx, 3); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("decommission one of three nodes: %v", err)
	}
	for i := 4; i <= 7; i++ {
		cfg := c.config(i)
		if i < 7 {
			cfg.Locality = map[string]string{"pool": "vip"}
		}
		c.startWith(i, cfg)
	}
	c.healthy(1, 2, 3, 4, 5, 6, 7)
	_, err := admin.PlaceTenant(ctx, "acme", &vipkvpb.PlacementPolicy{Require: map[string]string{"pool": "vip"}})
	c.must(err)
	_, err = admin.DecommissionNode(ctx, 3)
	c.must(err)
	c.wait("the decommission and the placement", func() error {
		if d, err := admin.Decommission(ctx, 3); !d.GetDone() {
			return fmt.Errorf("%v, %w", d, err)
		}
		if p, err := admin.ConfirmTenantPlacement(ctx, "acme"); !p.GetConfirmed() {
			return fmt.Errorf("%v, %w", p, err)
		}
		return nil
	})
	c.healthy(1, 2, 3, 4, 5, 6, 7)
	acme, before, after := proto.TenantID(c.tenantID("acme")), proto.TenantID(c.tenantID("before")), proto.TenantID(c.tenantID("after"))
	c.stopAll()
	for node := 1; node <= 7; node++ {
		got, ok := c.tenantsOn(node), false
		switch node {
		case 3:
			ok = len(got) == 0
		case 4, 5, 6:
			ok = slices.Equal(got, []proto.TenantID{acme})
		default:
			ok = !slices.Contains(got, acme) && slices.Contains(got, before) && slices.Contains(got, after)
		}
		if !ok {
			t.Errorf("node %d has rows of the tenants %v; the pool is for tenant %d", node, got, acme)
		}
	}
}
