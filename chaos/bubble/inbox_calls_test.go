package bubble_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// A user has a conversation in each of twelve ranges. The SDK calls the node that leads the user's index. A call that
// waits stays with its client's node. Only the first one there has to ask for the index before it asks for the conversations.
func TestAnInboxAsksEachNodeOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: three nodes spread the leaders of twelve ranges")
	}
	inBubble(t, func(t *testing.T) {
		const nodes, rooms = 3, 12
		w, acme, credential := quiet(t, nodes)
		defer func() { must(t, w.Close()) }()
		ctx := t.Context()
		admin, err := w.Admin(ctx)
		must(t, err)
		tenant, err := admin.GetTenant(ctx, "acme")
		must(t, err)
		room := func(i int) string { return fmt.Sprintf("room%02d", i) }
		send := func(i int) {
			_, err := acme.Send(ctx, room(i), "ada", client.Record{Body: []byte(room(i))}, client.SendOptions{})
			must(t, err)
		}
		for i := range rooms {
			_, err := acme.SetMembers(ctx, room(i), client.MemberChanges{Set: []client.Member{{User: "ada"}}, Record: &client.Record{}})
			must(t, err)
			send(i)
			_, err = admin.SplitRange(ctx, keys.StreamPrefix(proto.TenantID(tenant.Id), []byte(room(i))))
			must(t, err)
		}
		w.sleep(15 * time.Second) // the leaders are spread
		first, err := acme.InboxPage(ctx, "ada", client.InboxOptions{Sync: true})
		must(t, err)
		for i := range rooms / 2 {
			send(2 * i)
		}
		callsFor := func(cl *client.Client, o client.InboxOptions, want int) int {
			fewest := 2 * rooms
			for range 4 { // a call that meets a new leader asks again
				before := sumMetric(t, w.Cluster, "vipkv_gateway_forwarded_calls_total")
				page, err := cl.InboxPage(ctx, "ada", o)
				must(t, err)
				fewest = min(fewest, sumMetric(t, w.Cluster, "vipkv_gateway_forwarded_calls_total")-before)
				if len(page.Conversations) != want {
					t.Fatalf("%+v: %d conversations", o, len(page.Conversations))
				}
				for _, v := range page.Conversations {
					if o.LastRecords != (v.LastRecord != nil) || v.LastRecord != nil && string(v.LastRecord.Body) != v.Stream {
						t.Errorf("%+v: the last record of %s is %+v", o, v.Stream, v.LastRecord)
					}
				}
			}
			t.Logf("%d calls", fewest)
			return fewest
		}
		var atNodes []*client.Client
		for _, endpoint := range w.ClientOptions().Endpoints {
			o := w.ClientOptions()
			o.Endpoints, o.Credential = []string{endpoint}, credential
			cl := sure(client.Open(ctx, o))(t)
			defer func() { must(t, cl.Close()) }()
			atNodes = append(atNodes, cl)
		}
		for _, c := range []struct {
			options         client.InboxOptions
			want, callsEach int
		}{
			{client.InboxOptions{}, rooms, 1},
			{client.InboxOptions{LastRecords: true, Annotations: true}, rooms, 1},
			{client.InboxOptions{LastRecords: true, Limit: rooms / 2}, rooms / 2, 1},
			{client.InboxOptions{Since: first.Token}, rooms / 2, 1},
			{client.InboxOptions{Since: first.Token, LastRecords: true}, rooms / 2, 1},
			{client.InboxOptions{LastRecords: true, Limit: rooms / 3}, rooms / 3, 2}, // it reads only the previews of its page
			{client.InboxOptions{Since: first.Token, LastRecords: true, Wait: time.Second}, rooms / 2, 1},
			{client.InboxOptions{Since: first.Token, Wait: time.Second}, rooms / 2, 1}, // from the same copies
		} {
			if c.options.Wait == 0 {
				if calls := callsFor(acme, c.options, c.want); calls == 0 || calls > c.callsEach*(nodes-1) {
					t.Errorf("%+v: %d calls to the other %d nodes", c.options, calls, nodes-1)
				}
				continue
			}
			var calls []int
			for _, cl := range atNodes {
				calls = append(calls, callsFor(cl, c.options, c.want))
			}
			if slices.Min(calls) == 0 || slices.Max(calls) > nodes-1 {
				t.Errorf("%+v: the nodes make %v calls to the other %d", c.options, calls, nodes-1)
			}
		}
	})
}
