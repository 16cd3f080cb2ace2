package bubble_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// Only the range with garbage records a safe point, which the longer history then leaves behind.
func TestMergeOfRangesWithDifferentHistoriesIsRefused(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx, o, history := t.Context(), options(t), holdsHistory
		o.Tune = func(n *node.Tunables) { n.History = history }
		c := sure(bubble.New(ctx, 1, o))(t)
		defer func() { must(t, c.Close()) }()
		h := &holding{Cluster: c, t: t, admin: sure(c.Admin(ctx))(t), tenants: map[string]*client.Client{"a": sure(c.Tenant(ctx, "a"))(t)}}
		for _, key := range []string{"m", "n"} {
			sure(h.admin.SplitRange(ctx, keys.Plain(proto.TenantID(h.id("a")), []byte(key))))(t)
		}
		h.collect()
		first := h.overwrite("a", 3)
		h.collect()
		h.expectKept("a", first, false)
		must(t, c.Stop(1))
		history = 2 * time.Minute
		must(t, c.Start(1))
		time.Sleep(10 * time.Second)
		ranges, _, err := h.admin.ListRanges(ctx, nil, 0)
		must(t, err)
		merge := func() (merged bool, err error) {
			for range 30 {
				if resp, err := h.admin.MergeRange(ctx, ranges[1].Id, ranges[2].Id); err != nil || resp.Merged {
					return err == nil, err
				}
				time.Sleep(time.Second)
			}
			return false, nil
		}
		if merged, err := merge(); status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "keeps history") {
			t.Fatalf("merged: %v, %v; want a refusal that names the history", merged, err)
		}
		time.Sleep(history)
		if merged, err := merge(); !merged {
			t.Fatalf("no merge after the history has moved on: %v", err)
		}
	})
}
