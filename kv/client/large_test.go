package client_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

func TestExcessOfLargeValuesStaysInTheClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := behindBalancer()
		c := n.connect(t, client.Options{AttemptTimeout: time.Minute})
		n.fail("full")
		var served atomic.Int32
		var puts sync.WaitGroup
		for i := range 600 {
			if i == 200 { // the window has settled
				n.fail("full")
				served.Store(0)
			}
			puts.Go(func() {
				if _, err := c.Put(t.Context(), []byte("k"), make([]byte, 40<<10), client.PutOptions{}); err == nil {
					served.Add(1)
				}
			})
			<-time.After(200 * time.Millisecond)
		}
		if puts.Wait(); served.Load() < 160 || n.attempts.Load() > served.Load()*5/4 {
			t.Errorf("%d puts were served, in %d attempts", served.Load(), n.attempts.Load())
		}
	})
}
