package pairs_test

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// One tenant's backlog and another's first copy take 20 s on the link. Meanwhile the bank, which has the least bound, keeps
// writing, and a quiet tenant without a bound stays up to date.
func TestPairLagDoesNotDependOnNeighbours(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		write := func(tenant string, values, size int) {
			for i := range values {
				value := make([]byte, size)
				sure(rand.Read(value))(t)
				sure(sure(p.east.Tenant(ctx, tenant))(t).Put(ctx, fmt.Append(nil, i), value, client.PutOptions{}))(t)
			}
		}
		lag := func(tenant string) time.Duration {
			return time.Since(time.UnixMilli(proto.Timestamp(p.west.await(tenant, "standby").Position).Physical()))
		}
		for _, tenant := range []string{"shop", "photos"} {
			write(tenant, 1, 10)
			must(t, p.east.add(tenant))
			p.west.await(tenant, "standby following;")
		}
		sure(p.east.admin.AddStandby(ctx, &vipkvpb.AddStandbyRequest{Tenants: choice("bank"), MaxLagMs: new(int64(5000))}))(t)
		p.east.until("true", func() string { return fmt.Sprint(p.east.await("bank", "primary").MaxLagEnforced) })
		p.between(func(from, to string) { p.east.Net.Narrow(from, to, 100_000) })
		write("archive", 2, 500_000)
		must(t, p.east.add("archive"))
		write("photos", 2, 500_000)
		var quiet, loud, slowest time.Duration
		for range 30 {
			began := time.Now()
			p.put("k", "accepted")
			slowest = max(slowest, time.Since(began))
			write("shop", 1, 10)
			quiet, loud = max(quiet, lag("bank"), lag("shop")), max(loud, lag("photos"))
			time.Sleep(430 * time.Millisecond)
		}
		t.Logf("the longest lag is %v for the quiet tenants, and %v for the loud one; the bank's slowest write took %v", quiet, loud, slowest)
		if quiet > 1500*time.Millisecond || slowest > 500*time.Millisecond || loud < 8*time.Second {
			t.Error("only the loud tenant may fall behind, and it must")
		}
		p.west.await("archive", "standby following;")
		p.west.until("true", func() string { return fmt.Sprint(lag("photos") < time.Second) })
	})
}
