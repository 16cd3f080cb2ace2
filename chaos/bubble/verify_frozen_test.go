package bubble_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The digests take three seconds. After one, a follower falls silent, and its connections stay open.
func TestComparisonOutlastsAFrozenNode(t *testing.T) {
	withLoadWorld(t, 3, func(t *testing.T, w *loadWorld) {
		ctx := t.Context()
		acme := &filler{t: t, store: sure(w.Tenant(ctx, "acme"))(t)}
		for range 6 {
			must(t, acme.put())
		}
		time.Sleep(10 * time.Second)
		key := keys.Plain(proto.TenantID(sure(w.admin.GetTenant(ctx, "acme"))(t).Id), acme.key(0))
		frozen := sure(w.LastRangeLeader(ctx))(t)%3 + 1
		time.AfterFunc(time.Second, func() { w.Isolate(frozen, true) })
		began := time.Now()
		v, err := w.admin.VerifyRange(ctx, key)
		if w.Net.HealAll(); v.GetResult() != vipkvpb.VerificationResult_VERIFICATION_RESULT_INCOMPLETE || time.Since(began) > 10*time.Second {
			t.Errorf("after %v: %v, %v", time.Since(began), v, err)
		}
	}, func(o *bubble.Options) { o.Tune = func(n *node.Tunables) { n.VerifyRateBytes = 1 << 20 } })
}
