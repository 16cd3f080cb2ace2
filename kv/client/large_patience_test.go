package client_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// The node takes 3 s for a put, whose attempt has 1.2 s.
func TestOnlySilenceEndsALargeWriteAtAnOverloadedNode(t *testing.T) {
	for _, answers := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			n := behindBalancer()
			c := n.connect(t, client.Options{})
			n.fail("overloaded")
			offerGets(t, c, 1, 1)
			n.heal(t, c)
			<-time.After(2 * time.Second) // the shed get ends
			n.fail("slow")
			go func() {
				if n.fail(""); answers { // only the first attempt is slow
					offerGets(t, c, 3, 2)
				}
			}()
			began := time.Now()
			_, err := c.Put(t.Context(), []byte("k"), make([]byte, 40<<10), client.PutOptions{})
			if took := time.Since(began); err != nil || (took == 3*time.Second) != answers {
				t.Errorf("other calls are answered: %v; the put took %v: %v", answers, took, err)
			}
			<-time.After(3 * time.Second) // the gets end
		})
	}
}
