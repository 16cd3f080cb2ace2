package bubble_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
)

// With round trips of 400 ms, a connection takes more than a second to make.
func TestFarNodeConnectsAgain(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, err := bubble.New(t.Context(), 3, options(t))
		must(t, err)
		cl, err := c.Tenant(t.Context(), "acme")
		must(t, err)
		c.Isolate(3, false)
		time.Sleep(40 * time.Second) // its connections break
		c.Net.HealAll()
		for _, other := range []string{c.Addr(1), c.Addr(2), c.ClientAddr()} {
			c.Net.Delay(c.Addr(3), other, 200*time.Millisecond)
			c.Net.Delay(other, c.Addr(3), 200*time.Millisecond)
		}
		must(t, c.WaitHealthy(t.Context(), 3))
		_, err = cl.Put(t.Context(), []byte("k"), nil, client.PutOptions{})
		must(t, err)
		must(t, c.Close())
	})
}
