package tenant_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/keys"
)

func TestInternalTenantIsHiddenAndFollowsTheRootKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, both, fresh := rotated(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		created := f.registry.CreateInternal(ctx)
		first, err := f.registry.KeysOf(ctx, keys.InternalTenant)
		err = errors.Join(created, err, f.registry.CreateInternal(ctx), f.registry.ActivateRootKey(ctx, both.RootKeys()[1]))
		if listed, listErr := f.registry.List(ctx); len(listed) != 0 || err != nil || listErr != nil {
			t.Fatalf("listed %v; errors %v, %v", listed, err, listErr)
		}
		resealer := tenant.NewResealer(tenant.ResealerConfig{KV: f.kv, Service: both, Records: &records{f: f},
			IsLeader: func() bool { return true }, SkipRewrite: func(string) bool { return false },
			UseRootKey: func(string) error { return nil }})
		if err := resealer.Run(ctx); err != nil {
			t.Fatal(err)
		}
		last, err := f.registry.KeysOf(t.Context(), keys.InternalTenant)
		if err != nil || last.DomainId != first.DomainId {
			t.Fatalf("the keys were replaced, or are lost: %v", err)
		}
		if _, err := encryption.Unlock(t.Context(), fresh, last, encryption.Options{}); err != nil {
			t.Errorf("the new root key alone does not open the keys: %v", err)
		}
	})
}
