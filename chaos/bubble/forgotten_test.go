package bubble_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// A coordinator is cut off after it has sent its prewrites. Other nodes commit the transaction, and garbage collection
// removes its mark. The coordinator took the missing mark for an abort. Its next attempt was refused because the request
// id had become too old, and the client sent the request again with a new id.
func TestCommitIsNotRepeatedAfterItsMarkIsCollected(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx, o := t.Context(), options(t)
		o.Tune = func(n *node.Tunables) { n.History = 3 * time.Second }
		c, err := bubble.New(ctx, 3, o)
		must(t, err)
		defer func() { must(t, c.Close()) }()
		admin, err := c.Admin(ctx)
		must(t, err)
		_, credential, err := admin.CreateTenant(ctx, "acme")
		must(t, err)
		_, err = c.Split(ctx, "acme", []byte("b"))
		must(t, err)
		must(t, c.WaitHealthy(ctx, 3))

		co := c.ClientOptions() // node 3 coordinates, and node 1 leads
		co.Credential, co.Timeout, co.AttemptTimeout = credential, time.Minute, time.Minute
		dial, third := co.Dial, co.Endpoints[2]
		co.Dial = func(ctx context.Context, _ string) (net.Conn, error) { return dial(ctx, third) }
		acme, err := client.Open(ctx, co)
		must(t, err)
		defer func() { must(t, acme.Close()) }()
		add := client.Transaction{Numbers: []client.NumberChange{
			{Key: []byte("a"), N: 1}, {Key: []byte("b"), N: 1}}}
		ranges, err := c.Ranges(ctx)
		must(t, err)
		for _, r := range ranges {
			must(t, admin.TransferLeader(ctx, r.Id, 1))
		}
		_, err = acme.Commit(ctx, add) // fills the caches of node 3
		must(t, err)
		time.Sleep(100 * time.Millisecond)

		// The start timestamp arrives after 200 ms. The answers to the prewrites would arrive after 400 ms.
		c.Net.Delay(c.Addr(1), c.Addr(3), 200*time.Millisecond)
		time.AfterFunc(300*time.Millisecond, func() { c.Isolate(3, true) })
		time.AfterFunc(8*time.Second, c.Net.HealAll)
		_, err = acme.Commit(ctx, add)
		_, unknown := errors.AsType[*rpcerr.AmbiguousError](err)
		if err != nil && !unknown {
			t.Errorf("the commit is said to have no effect: %v", err)
		}
		for _, n := range add.Numbers {
			got, err := acme.Get(ctx, n.Key)
			must(t, err)
			if sum := string(got.Value); sum != "2" && (sum != "1" || !unknown) {
				t.Errorf("after two commits that add 1, %s is %s", n.Key, sum)
			}
		}
	})
}
