package pair

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/kv/tenant"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// oneKey stores a single key.
type oneKey struct {
	tenant.SystemKV
	items []tenant.Item
}

func (k *oneKey) Scan(context.Context, string) ([]tenant.Item, error) { return k.items, nil }

func (k *oneKey) Commit(_ context.Context, _ []tenant.Condition, m []tenant.Mutation) error {
	if k.items = nil; !m[0].Delete {
		k.items = []tenant.Item{{Key: m[0].Key, Value: m[0].Value}}
	}
	return nil
}

func TestAShredIsRepeatedUntilItIsComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attempts, failure := 0, errors.New("the key service is down")
		s := &Service{cfg: Config{KV: new(oneKey), Shred: func(context.Context, *vipkvpb.ShredTenantRequest) error {
			attempts++
			return failure
		}}}
		r := &runner{Service: s}
		if err := r.orderShred(t.Context(), &vipkvpb.ShredTenantRequest{Tenant: "bank-lost", TenantId: 7}); err != nil {
			t.Fatal(err)
		}
		expect := func(want int) {
			t.Helper()
			for range 2 {
				if err := r.finishShreds(t.Context()); !errors.Is(err, failure) || attempts != want {
					t.Fatalf("got %v after %d attempts, want %d", err, attempts, want)
				}
			}
		}
		expect(1)
		time.Sleep(shredPause)
		expect(2)
		r, failure = &runner{Service: s}, nil // as after a restart
		expect(3)
	})
}
