package bubble_test

import (
	"strings"
	"sync"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// Reactions never conflict, whether their record lies in the tail range or needs a lease.
func TestFiftyReactionsTakeFiftyCalls(t *testing.T) {
	const users = 50
	inBubble(t, func(t *testing.T) {
		w, acme, _ := quiet(t, 3)
		defer func() { must(t, w.Close()) }()
		ctx, all := t.Context(), client.MemberChanges{Record: &client.Record{}}
		for i := range users {
			all.Set = append(all.Set, client.Member{User: onlineUser(i)})
		}
		must(t, failure(acme.SetMembers(ctx, "hall", all)))
		must(t, failure(acme.Append(ctx, "hall", make([]client.Record, 299), client.AppendOptions{})))
		admin, err := w.Admin(ctx)
		must(t, err)
		tenant, err := admin.GetTenant(ctx, "acme")
		must(t, err)
		must(t, failure(admin.SplitRange(ctx, keys.StreamRecord(proto.TenantID(tenant.Id), []byte("hall"), 100))))
		calls := func() (n float64) {
			metrics, err := w.Metrics(ctx)
			must(t, err)
			for name, value := range metrics {
				if strings.HasPrefix(name, "vipkv_gateway_request_seconds_count") && strings.Contains(name, "Annotate") {
					n += value
				}
			}
			return n
		}
		for _, seq := range []uint64{300, 1} {
			var reactions sync.WaitGroup
			before := calls()
			for i := range users {
				reactions.Go(func() {
					if _, err := acme.Annotate(ctx, "hall", onlineUser(i), seq, []byte("👍"), client.AnnotateOptions{}); err != nil {
						t.Error(err)
					}
				})
			}
			reactions.Wait()
			taken := calls() - before
			page, err := acme.HistoryPage(ctx, "hall", onlineUser(0), client.HistoryOptions{After: seq - 1, Limit: 1, Annotations: true})
			must(t, err)
			if n := len(page.Records[0].Annotations); taken != users || n != users || page.Member.ReadSeq != 0 {
				t.Errorf("record %d has %d reactions after %v calls, and the cursor is %d", seq, n, taken, page.Member.ReadSeq)
			}
		}
	})
}
