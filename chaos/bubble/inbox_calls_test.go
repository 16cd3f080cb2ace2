package bubble_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A user has a conversation in each of twelve ranges, and has left another. The Go SDK calls the node that leads the user's
// index, and other clients call any node. In a large tenant, the lists of joined and left streams have different leaders.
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
		sure(acme.SetMembers(ctx, "gone", client.MemberChanges{Set: []client.Member{{User: "ada"}}, Record: &client.Record{}}))(t)
		w.sleep(15 * time.Second) // the leaders are spread
		first, err := acme.InboxPage(ctx, "ada", client.InboxOptions{Sync: true})
		must(t, err)
		sure(acme.SetMembers(ctx, "gone", client.MemberChanges{Remove: []string{"ada"}}))(t)
		for i := range rooms / 2 {
			send(2 * i)
		}
		callsFor := func(cl *client.Client, o client.InboxOptions, want int) int {
			fewest := 2 * rooms
			for range 4 { // the first call asks again if it waits, or if it meets a new leader
				before := sumMetric(t, w.Cluster, "vipkv_gateway_forwarded_calls_total")
				page, err := cl.InboxPage(ctx, "ada", o)
				must(t, err)
				fewest = min(fewest, sumMetric(t, w.Cluster, "vipkv_gateway_forwarded_calls_total")-before)
				joined := slices.DeleteFunc(slices.Clone(page.Conversations), func(v client.Conversation) bool { return v.Left && v.Stream == "gone" })
				if len(joined) != want || page.Total != rooms || (len(joined) < len(page.Conversations)) != (o.Since != nil) {
					t.Fatalf("%+v: %+v", o, page)
				}
				for _, v := range joined {
					if o.LastRecords != (v.LastRecord != nil) || v.LastRecord != nil && string(v.LastRecord.Body) != v.Stream {
						t.Errorf("%+v: the last record of %s is %+v", o, v.Stream, v.LastRecord)
					}
				}
			}
			return fewest
		}
		var clients []*client.Client
		for _, endpoint := range w.ClientOptions().Endpoints {
			o := w.ClientOptions()
			o.Endpoints, o.Credential = []string{endpoint}, credential
			cl := sure(client.Open(ctx, o))(t)
			defer func() { must(t, cl.Close()) }()
			clients = append(clients, cl)
		}
		clients = append(clients, acme)
		cases := []struct {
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
		}
		check := func(when string) {
			for _, c := range cases {
				var calls []int
				for _, cl := range clients {
					calls = append(calls, callsFor(cl, c.options, c.want))
				}
				if slices.Min(calls) == 0 || slices.Max(calls) > c.callsEach*(nodes-1) {
					t.Errorf("%s, %+v: the clients cause %v calls to the other %d nodes", when, c.options, calls, nodes-1)
				}
			}
		}
		check("with the index in one range")

		leftList := keys.Index(proto.TenantID(tenant.Id), keys.Left.Entry("ada", nil))
		sure(admin.SplitRange(ctx, leftList))(t)
		w.sleep(5 * time.Second)
		ranges := sure(w.Ranges(ctx))(t)
		at := slices.IndexFunc(ranges, func(r *vipkvpb.RangeInfo) bool { return bytes.Equal(r.Start, leftList) })
		must(t, admin.TransferLeader(ctx, ranges[at].Id, ranges[at-1].LeaderStore%nodes+1))
		check("with the index on two nodes")
	})
}
