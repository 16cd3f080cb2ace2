package bubble_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/tenant"
)

// The node waits until its refusals have expired. A client with several endpoints must not take that for silence.
func TestResumeTenantTakesOneAttempt(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := sure(bubble.New(t.Context(), 3, options(t)))(t), t.Context()
		defer func() { must(t, c.Close()) }()
		sure(c.NewTenant(ctx, "app"))(t)
		admin := sure(c.Open(sure(c.AdminCredential())(t)))(t).Admin()
		sure(admin.SuspendTenant(ctx, "app"))(t)
		began := time.Now()
		if sure(admin.ResumeTenant(ctx, "app"))(t); time.Since(began) >= 2*tenant.DefaultNegativeTTL {
			t.Errorf("it took %v of virtual time", time.Since(began))
		}
	})
}
