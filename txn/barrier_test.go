package txn_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func TestBarriers(t *testing.T) {
	const minute, day = 60_000, 24 * 3600_000
	b := newBench(nil)
	at := uint64(proto.MakeTimestamp(baseMillis, 0))
	// step lets time pass and sends a request. want is part of its error, or the number of barriers and the safe point.
	step := func(millis int64, r *internalpb.TenantBarriersRequest, want string) {
		t.Helper()
		b.oracle.Advance(millis)
		resp, err := b.call(t.Context(), &mvcc.Request{Range: proto.FirstUserRange, Epoch: 1, Message: r})
		got := fmt.Sprintf("%T: %v", err, err)
		if a := mvcc.AnswerOf[*vipkvpb.BarriersResponse](resp); err == nil {
			got = fmt.Sprintf("%d, safe at %d min", len(a.Barriers), (proto.Timestamp(a.SafePoint).Physical()-baseMillis)/minute)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%v: got %q, want %q", r, got, want)
		}
	}
	set := func(owner string, at uint64, ttl int64) *internalpb.TenantBarriersRequest {
		return &internalpb.TenantBarriersRequest{Tenant: 7, Set: &vipkvpb.SetBarrierRequest{Owner: owner, At: at, TtlMs: ttl}}
	}
	release := func(owner string, at uint64) *internalpb.TenantBarriersRequest {
		return &internalpb.TenantBarriersRequest{Tenant: 7, Release: &vipkvpb.ReleaseBarrierRequest{Owner: owner, At: at}}
	}
	step(minute, set("a", at, 30*minute), "1, safe at -14 min")
	step(1, set("b", at, minute), "Throttled")
	step(minute, set("a", at, 1), "1, safe") // does not shorten it
	step(20*minute, release("a", at+1), "1, safe at 0 min")
	step(1, &internalpb.TenantBarriersRequest{Tenant: 8}, "0, safe at 7 min")
	step(1, set("b", at-1, day), "BelowSafePoint")
	step(1, set("b", 1<<62, day), "future")
	step(1, set("b", at, 7*day), "7 days")
	step(1, set("", at, day), "owner")
	step(250, set("b", at, 2*minute), "2, safe at 0 min") // older than the history, but held by a
	step(minute, set("b", at, day), "2, safe at 0 min")
	step(10*minute, release("c", at), "1, safe at 0 min") // a has expired
	step(250, release("b", at), "0, safe at 18 min")
	step(minute, set("a", at, day), "BelowSafePoint")
	at = uint64(proto.MakeTimestamp(baseMillis+34*minute, 0))
	for i := range 16 {
		step(1000, set(fmt.Sprint(i), at, minute), "safe")
	}
	step(1000, set("more", at, minute), "TooLarge")
	step(minute, set("more", at, minute), "1, safe")

	// A delayed SetBarrier does not bring back a released barrier, even if the release has overtaken it.
	step(250, release("more", at), "0, safe")
	step(250, release("overtaken", at), "0, safe")
	for i := range 254 {
		step(250, release(fmt.Sprint(i), at), "0, safe")
	}
	step(10*minute, set("more", at, day), "already released")
	step(1, set("overtaken", at, day), "already released")
	step(1, set("more", at+1, day), "1, safe")
	step(250, release("more", at+1), "0, safe") // displaces the oldest release
	step(250, set("more", at, day), "1, safe")
}
