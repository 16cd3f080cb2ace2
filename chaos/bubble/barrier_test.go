package bubble_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// Three tenants share a range. A barrier keeps the past of its own tenant only, and only until it expires.
func TestBarrierHoldsOneTenant(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		o, ctx, key := options(t), t.Context(), []byte("k")
		o.UntrackedDisks, o.Tune = true, func(n *node.Tunables) { n.History = time.Minute }
		c, err := bubble.New(ctx, 3, o)
		must(t, err)
		var tenants [3]*client.Client
		var first [3]client.Written
		for i := range tenants {
			tenants[i], err = c.Tenant(ctx, fmt.Sprint("tenant", i))
			must(t, err)
			first[i], err = tenants[i].Put(ctx, key, nil, client.PutOptions{})
			must(t, err)
			_, err = tenants[i].Delete(ctx, key, client.DeleteOptions{})
			must(t, err)
		}
		must(t, tenants[1].SetBarrier(ctx, "export", first[1].Version, 2*time.Minute))
		for _, held := range []int{1, -1} {
			time.Sleep(90 * time.Second)
			for i, tenant := range tenants {
				list, safe, err := tenant.Barriers(ctx)
				must(t, err)
				_, err = tenant.GetAt(ctx, key, first[i].Version)
				_, refused := errors.AsType[*rpcerr.BelowSafePointError](err)
				kept := err == nil && len(list) == 1 && safe == first[i].Version
				if i == held && !kept || i != held && (!refused || len(list) > 0) {
					t.Errorf("tenant %d, while %d is held: barriers %v, safe point %d, read: %v", i, held, list, safe, err)
				}
			}
		}
		must(t, c.Close())
	})
}

func TestRaisedHistoryAdmitsNoBarrierForVersionsThatAreGone(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		o, ctx, key, history := options(t), t.Context(), []byte("k"), 15*time.Second
		o.Tune = func(n *node.Tunables) { n.History = history }
		c := sure(bubble.New(ctx, 1, o))(t)
		defer func() { must(t, c.Close()) }()
		acme, admin := sure(c.Tenant(ctx, "acme"))(t), sure(c.Admin(ctx))(t)
		gone := sure(acme.Put(ctx, key, []byte("gone"), client.PutOptions{}))(t).Version
		sure(acme.Delete(ctx, key, client.DeleteOptions{}))(t)
		time.Sleep(2 * history)
		kept := sure(acme.Put(ctx, key, []byte("kept"), client.PutOptions{}))(t).Version
		sure(acme.Delete(ctx, key, client.DeleteOptions{}))(t)
		must(t, c.Stop(1))
		history = 150 * time.Second
		must(t, c.Start(1))
		for _, then := range []func(){func() {}, func() { time.Sleep(40 * time.Second) }, func() {
			must(t, admin.SetTenantHistory(ctx, "acme", time.Hour))
		}} {
			then()
			_, err := acme.GetAt(ctx, key, gone)
			fails(t, err, "too far in the past")
			fails(t, acme.SetBarrier(ctx, "late", gone, time.Hour), "too far in the past")
		}
		must(t, acme.SetBarrier(ctx, "export", kept, time.Hour))
		if item := sure(acme.GetAt(ctx, key, kept))(t); string(item.Value) != "kept" {
			t.Errorf("got %q at the barrier", item.Value)
		}
	})
}
