package console

import (
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/activity/keymap"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestPagesOfAReadOnlyMember(t *testing.T) {
	cluster, ctx := clienttest.Start(t, 1), t.Context()
	c, err := client.Open(ctx, client.Options{Endpoints: cluster.Endpoints(), Credential: cluster.Tenant("acme"), Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for i := range browseRows + 1 {
		changes := client.MemberChanges{Set: []client.Member{{User: "ada", ReadOnly: true}, {User: "bob"}}, Record: &client.Record{Body: []byte("hi")}}
		if _, err := c.SetMembers(ctx, fmt.Sprint("room/", i), changes); err != nil {
			t.Fatal(err)
		}
	}
	s := &source{cfg: Config{Data: c}}
	follow := func(link string) query {
		_, params, _ := strings.Cut(link, "?")
		values, _ := url.ParseQuery(params)
		return query{Values: values}
	}
	first := s.inboxPart(ctx, follow(userCell("ada").Link))[0]
	if first.Note != "51 conversations, 51 unread" || len(first.Table.Rows) != browseRows {
		t.Fatalf("the first page: %+v", first)
	}
	rest := s.inboxPart(ctx, follow(first.Turn[0].Link))[0].Table.Rows
	if len(rest) != 1 || rest[0][0].Text != "room/0" {
		t.Fatalf("the second page: %+v", rest)
	}
	if send := s.streamPart(ctx, follow(rest[0][0].Link))[3].Commands[0].Command; !strings.Contains(send, "--user bob") {
		t.Errorf("the page offers %s", send)
	}

	then := time.UnixMilli(1_400_000_000_000)
	if _, err := c.Import(ctx, "old", []client.Record{{ClientID: "1", Sender: "cy", OriginalTime: then}}, client.AppendOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.SetMembers(ctx, "old", client.MemberChanges{Set: []client.Member{{User: "cy", FirstSeq: 1}}}); err != nil {
		t.Fatal(err)
	}
	if sent := s.inboxPart(ctx, follow(userCell("cy").Link))[0].Table.Rows[0][3]; !reflect.DeepEqual(sent, timeCell(then.UnixMilli())) {
		t.Errorf("the inbox does not show an imported message's own time: %+v", sent)
	}
}

func TestReactionsAreCountedOnceForEachUser(t *testing.T) {
	got := summarise([]client.Annotation{{Value: []byte(`{"replies":2}`)}, {User: "a", Value: []byte("🎉 👍 🎉")},
		{User: "b", Value: []byte("👍")}, {User: "c", Value: []byte{0xff, ' '}}})
	if want := []string{`application: {"replies":2}`, "👍 2", "ff 20 1", "🎉 1"}; !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
}

func TestTheHeatMapNamesNoUser(t *testing.T) {
	ada, bob := keys.Index(1, keys.Joined.Entry("ada", nil)), keys.Index(1, keys.Left.Entry("bob", nil))
	resp := &vipkvpb.KeyMapResponse{Columns: []*vipkvpb.KeyMapColumn{{Keys: []*vipkvpb.KeyLoad{
		{First: ada, PrefixLength: uint32(len(ada)), Last: bob, Load: 1}, {First: bob, PrefixLength: uint32(len(bob)), Load: 2}}}}}
	tenants := tenantList{names: names{1: "acme"}}
	rows := newHeat(withoutDeleted(resp, tenants), keymap.Scales()[0], tenants.names, measures()[0], query{}).Rows
	if len(rows) != 1 || rows[0].Label != "users' inboxes" || rows[0].Values.latest() != 3 || tenants.names.key(ada) != "acme inboxes" {
		t.Errorf("%+v", rows)
	}
}

func TestAConsumerWithoutProgressIsNotActive(t *testing.T) {
	const minute = 60_000
	for i, c := range []struct {
		want string
		*vipkvpb.Consumer
	}{
		{"active", &vipkvpb.Consumer{LagMs: minute}},
		{"active", &vipkvpb.Consumer{LagMs: 60 * minute, SavedMs: 59 * minute}},
		{"active", &vipkvpb.Consumer{Records: true, PendingRecords: 1, PositionMs: 60 * minute, LagMs: 5}},
		{"stalled", &vipkvpb.Consumer{LagMs: 8 * minute}},
		{"idle", &vipkvpb.Consumer{Records: true}},
	} {
		c.State = vipkvpb.ConsumerState_CONSUMER_STATE_ACTIVE
		if got := consumerState(c.Consumer).Text; got != c.want {
			t.Errorf("consumer %d is %s, want %s", i, got, c.want)
		}
	}
}
