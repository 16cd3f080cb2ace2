package pairs_test

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The bank has the least bound, and its values take 12 s on the link.
func TestKeyRotationDoesNotStopWritesWithMaxLag(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: megabytes on a narrow link")
	}
	inBubble(t, func(t *testing.T) {
		const values, valueBytes, linkBytesPerSecond = 120, 50_000, 500_000
		p, ctx := newPaired(t, 1), t.Context()
		for i := range values {
			value := make([]byte, valueBytes)
			sure(rand.Read(value))(t)
			sure(p.bank.Put(ctx, fmt.Append(nil, i), value, client.PutOptions{}))(t)
		}
		sure(p.east.admin.AddStandby(ctx, &vipkvpb.AddStandbyRequest{Tenants: choice("bank"), MaxLagMs: new(int64(5000))}))(t)
		p.east.until("true", func() string { return fmt.Sprint(p.east.await("bank", "primary").MaxLagEnforced) })
		time.Sleep(2 * time.Second) // the bound may be in force before a round has fetched the values
		p.between(func(from, to string) { p.east.Net.Narrow(from, to, linkBytesPerSecond) })
		sure(p.east.admin.RotateTenantKeys(ctx, "bank", ""))(t)
		rotating := time.Now()
		for ; sure(p.east.admin.TenantKeys(ctx, "bank"))(t).Rotation != nil; time.Sleep(230 * time.Millisecond) {
			began := time.Now()
			if p.put("k", "accepted"); time.Since(began) > 500*time.Millisecond {
				t.Fatalf("after %v of the rotation, a write took %v", began.Sub(rotating), time.Since(began))
			} else if time.Since(rotating) > time.Minute {
				t.Fatal("the rotation has not ended")
			}
		}
		t.Logf("the rotation took %v", time.Since(rotating))
	})
}

// The link is so narrow that each turn of the bank's rotation waits for seconds. The shop has no standby.
func TestLaggingStandbyDelaysNoOtherKeyRotation(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		for i := range 20 {
			value := make([]byte, 50_000)
			sure(rand.Read(value))(t)
			sure(p.bank.Put(ctx, fmt.Append(nil, i), value, client.PutOptions{}))(t)
		}
		sure(sure(p.east.Tenant(ctx, "shop"))(t).Put(ctx, []byte("k"), []byte("v"), client.PutOptions{}))(t)
		sure(p.east.admin.AddStandby(ctx, &vipkvpb.AddStandbyRequest{Tenants: choice("bank"), MaxLagMs: new(int64(60_000))}))(t)
		p.east.until("true", func() string { return fmt.Sprint(p.east.await("bank", "primary").MaxLagEnforced) })
		p.between(func(from, to string) { p.east.Net.Narrow(from, to, 30_000) })
		sure(p.east.admin.RotateTenantKeys(ctx, "bank", ""))(t)
		time.Sleep(5 * time.Second)
		sure(p.east.admin.RotateTenantKeys(ctx, "shop", ""))(t)
		time.Sleep(4 * time.Second)
		if rot := sure(p.east.admin.TenantKeys(ctx, "shop"))(t).Rotation; rot != nil {
			t.Errorf("the shop's rotation has not ended: %v", rot)
		}
		if sure(p.east.admin.TenantKeys(ctx, "bank"))(t).Rotation == nil {
			t.Error("void: the bank's rotation has ended")
		}
	})
}
