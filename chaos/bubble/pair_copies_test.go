package bubble_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestPairObeysThePolicyOfANewTenant(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		p := newPaired(t, 3, func(name string, o *bubble.Options) {
			o.Amend = func(_ int, cfg *node.Config) { cfg.Locality = map[string]string{"region": name} }
		})
		place := func(name string) error {
			return errorOf(p.east.admin.PlaceTenant(ctx, name, &vipkvpb.PlacementPolicy{Require: map[string]string{"region": "east"}}))
		}
		must(t, p.east.add(""))
		sure(p.east.NewTenant(ctx, "late"))(t)
		p.west.await("late", "standby following;")
		fails(t, place("late"), "standby remove late")
		must(t, p.west.remove("late", false))
		must(t, place("late"))

		// This policy comes while east asks west whether it can hold the tenant.
		p.between(func(from, to string) { p.east.Net.Delay(from, to, 800*time.Millisecond) })
		credential := sure(p.east.NewTenant(ctx, "resident"))(t)
		time.Sleep(1200 * time.Millisecond)
		must(t, place("resident"))
		sure(sure(p.east.Open(credential))(t).Put(ctx, []byte("k"), []byte("stays"), client.PutOptions{}))(t)
		time.Sleep(30 * time.Second)
		p.east.await("late", "unpaired")
		p.east.await("resident", "primary copying: its placement cannot be met")
		id := p.west.await("resident", "standby copying").Id
		must(t, p.west.Stop(1))
		if n := sure(p.west.CountVersions(1, proto.TenantID(id)))(t); n != 0 {
			t.Errorf("west has %d versions", n)
		}
	})
}
