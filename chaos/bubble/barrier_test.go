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
