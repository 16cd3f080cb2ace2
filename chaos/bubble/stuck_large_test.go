package bubble_test

import (
	"context"
	"crypto/x509"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/vipkv/vipkv/chaos/bubble"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A range has no quorum for 20 s. A client without an SDK sends it more large puts than its tenant's share of the node holds.
func TestLargeRequestsWaitOutASlowFailover(t *testing.T) {
	const size, sent, fit = 1_000_000, 40, 32 << 20 / 1_000_000
	inBubble(t, func(t *testing.T) {
		c := sure(bubble.New(t.Context(), 5, options(t)))(t)
		ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+sure(c.NewTenant(t.Context(), "acme"))(t))
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		sure(c.SplitAndWait(t.Context(), "acme", []byte("m")))(t)
		stuck, o, roots := placeApart(t, c), c.ClientOptions(), x509.NewCertPool()
		other := sure(c.Tenant(t.Context(), "other"))(t)
		roots.AddCert(sure(other.Authority(t.Context()))(t))
		conn := sure(grpc.NewClient("passthrough:///"+o.Endpoints[0], grpc.WithContextDialer(o.Dial),
			grpc.WithTransportCredentials(credentials.NewClientTLSFromCert(roots, ""))))(t)
		put := func(key string) error {
			_, err := vipkvpb.NewKVClient(conn).Put(ctx, &vipkvpb.PutRequest{Key: []byte(key), Value: make([]byte, size)})
			return err
		}
		must(t, put("a"))
		must(t, put("z"))
		c.Isolate(4, false)
		c.Isolate(5, false)
		time.Sleep(time.Second) // the lease ends

		var calls sync.WaitGroup
		var served atomic.Int32
		for i := range sent {
			calls.Go(func() {
				if err := put(fmt.Sprint("z", i)); err == nil {
					served.Add(1)
				} else if !strings.Contains(err.Error(), fmt.Sprintf("range %d: no known leader", stuck)) {
					t.Errorf("a put to the stuck range: %v", err)
				}
			})
			time.Sleep(100 * time.Millisecond)
		}
		for i := range 4 {
			time.Sleep(4 * time.Second)
			began := time.Now()
			if err := put("a"); err != nil || time.Since(began) > 100*time.Millisecond {
				t.Errorf("put %d to the healthy range took %v: %v", i, time.Since(began), err)
			}
		}
		c.Net.HealAll()
		if calls.Wait(); served.Load() != fit {
			t.Errorf("%d of %d puts were served, want the %d that may wait", served.Load(), sent, fit)
		}
		must(t, conn.Close())
		if held := sure(c.Metric(t.Context(), 1, `vipkv_gateway_held_bytes{resource="request_bytes"}`))(t); held >= size {
			t.Errorf("%v bytes are still charged", held)
		}
		must(t, c.Close())
	})
}
