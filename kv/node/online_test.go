package node_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// inboxes is a call of Subscribe without the SDK.
type inboxes struct {
	*chatter
	call   vipkvpb.Watch_SubscribeClient
	events []*vipkvpb.WatchEvent // received, and not yet expected
}

func (c *chatter) subscribe(ctx context.Context) *inboxes {
	ctx, cancel := context.WithTimeout(ctx, patience)
	c.t.Cleanup(cancel)
	return &inboxes{chatter: c, call: outcomeOf(vipkvpb.NewWatchClient(c.conn).Subscribe(ctx)).must(c.t)}
}

func inboxOf(id uint64, user string) *vipkvpb.WatchStart {
	return &vipkvpb.WatchStart{Id: id, Target: &vipkvpb.WatchTarget{Kind: &vipkvpb.WatchTarget_Inbox{Inbox: user}}}
}

func (s *inboxes) begin(want string, start *vipkvpb.WatchStart) {
	s.t.Helper()
	s.must(s.call.Send(&vipkvpb.SubscribeRequest{Start: []*vipkvpb.WatchStart{start}}))
	s.expect(fmt.Sprintf("[%d] %s", start.Id, want))
}

// expect compares the next events, apart from those that only have a token.
func (s *inboxes) expect(want ...string) {
	s.t.Helper()
	for len(want) > 0 {
		for len(s.events) == 0 {
			s.events = outcomeOf(s.call.Recv()).must(s.t).Events
		}
		e, got := s.events[0], ""
		switch s.events = s.events[1:]; {
		case e.Sync:
			got = "sync"
		case e.Error != nil:
			got = codes.Code(e.Error.Code).String()
		case len(e.Changes) == 0:
			continue
		default:
			c := e.Changes[0]
			got = strings.TrimSpace(fmt.Sprintf("%s %s %s", client.ChangeKind(c.Kind), c.Key, c.Record.GetBody()))
		}
		if got = fmt.Sprint(slices.Sorted(slices.Values(e.Ids)), " ", got); got != want[0] {
			s.t.Fatalf("got %q, want %q: %v", got, want[0], e)
		}
		want = want[1:]
	}
}

func TestOnlineUsersShareEvents(t *testing.T) {
	c := newChatter(t, 1)
	c.join("room", "ann", "bob", "eve")
	s := c.subscribe(c.ctx)
	for i, user := range []string{"ann", "bob", "cy", "ann"} {
		s.begin("sync", inboxOf(uint64(i+1), user))
	}
	c.post("room", "eve", "hello")
	s.expect("[1 2 4] append room hello")
	c.join("room", "cy")
	s.expect("[3] member room", "[1 2 3 4] append room joined")
	c.leave("room", "ann")
	c.post("room", "bob", "bye")
	s.expect("[1 4] member room", "[2 3] append room bye", "[2] cursor room")
	c.awaitMetric("vipkv_online_users", 3)
	c.awaitMetric("vipkv_inbox_watches", 4)
	c.awaitMetric("vipkv_inbox_deliveries_total", 13)

	withToken, withMembers := inboxOf(5, "ann"), inboxOf(5, "ann")
	withToken.Token, withMembers.Target.Members = []byte("x"), true
	for _, start := range []*vipkvpb.WatchStart{withToken, withMembers, inboxOf(5, "")} {
		s.begin("InvalidArgument", start)
	}
	_, err := vipkvpb.NewWatchClient(c.conn).Changes(c.ctx, &vipkvpb.ChangesRequest{Target: inboxOf(0, "ann").Target})
	c.refuses(err, &rpcerr.InvalidArgumentError{})

	keys := &vipkvpb.WatchStart{Id: 1, Target: &vipkvpb.WatchTarget{Kind: &vipkvpb.WatchTarget_KeyPrefix{}}}
	c.must(s.call.Send(&vipkvpb.SubscribeRequest{Start: []*vipkvpb.WatchStart{keys}}))
	for err = nil; err == nil; {
		_, err = s.call.Recv()
	}
	c.refuses(err, &rpcerr.InvalidArgumentError{}) // the id is taken
	c.awaitMetric("vipkv_online_users", 0)
	c.awaitMetric("vipkv_watches", 0)
}

func TestOnlineUsersSeeWhatTheirRolesAllow(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: a node notices two changes of a role")
	}
	c := newChatter(t, 1)
	const member, read, watch = vipkvpb.Action_ACTION_MEMBER, vipkvpb.Action_ACTION_READ, vipkvpb.Action_ACTION_WATCH
	setRole := func(name string, allow ...[]*vipkvpb.Grant) {
		c.must(c.admin.Admin().SetRole(t.Context(), "acme", &vipkvpb.Role{Name: name, Allow: slices.Concat(allow...)}))
	}
	setRole("user", grants("room/", member))
	setRole("reader", grants("", read))
	setRole("gateway", grants("", read), grants("team/", watch))
	c.join("room/a", "ann", "bob")
	c.join("team/a", "ann", "bob")
	as := func(role string) *inboxes {
		return c.subscribe(withCredential(t.Context(), c.limited(client.Owner{Tenant: "acme"}, role, 0)))
	}
	as("reader").begin("PermissionDenied", inboxOf(1, "ann"))
	gateway := as("gateway")
	gateway.begin("sync", inboxOf(1, "ann"))
	ann := c.subscribe(withCredential(t.Context(), outcomeOf(c.signer("acme").SignFor("ann", "user", time.Now(), 10*time.Minute)).must(t)))
	ann.begin("PermissionDenied", inboxOf(1, "bob"))
	ann.begin("sync", inboxOf(1, ""))
	for _, stream := range []string{"room/a", "team/a", "room/a", "team/a"} {
		c.post(stream, "bob", "hi")
	}
	ann.expect("[1] append room/a hi", "[1] append room/a hi")
	gateway.expect("[1] append team/a hi", "[1] append team/a hi")

	setRole("user", grants("team/", member))
	ann.expect("[1] sync")
	c.post("room/a", "bob", "hidden now")
	c.post("team/a", "bob", "shown now")
	ann.expect("[1] append team/a shown now")
	setRole("gateway", grants("", read))
	gateway.expect("[1] append team/a shown now", "[1] PermissionDenied") // and no sync while its role stayed the same
}

func TestOnlineUsersWhoHaveMissedNothingDoNotCatchUp(t *testing.T) {
	c := newChatter(t, 1)
	c.join("room", "ann", "bob")
	c.join("hall", "ann")
	cl, state := c.admin.WithCredential(c.limited(client.Owner{Tenant: "acme"}, "", 0)), &client.FollowState{}
	inboxCalls := regexp.MustCompile(`vipkv_gateway_request_seconds_count{code="OK",method="/vipkv.v1.Conversations/Inbox"} \d+`)
	follow := func(want string, catchesUp bool) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		before, got := inboxCalls.FindString(c.scrape(1)), ""
		for u, err := range cl.FollowInbox(ctx, "ann", state, client.FollowOptions{OnLive: cancel}) {
			if err == nil {
				got += fmt.Sprint(u.Stream, ":", len(u.Records), ":", u.Left, " ")
			} else if !errors.Is(err, context.Canceled) {
				t.Fatal(err)
			}
		}
		if after := inboxCalls.FindString(c.scrape(1)); got != want || (after != before) != catchesUp {
			t.Fatalf("got %q, want %q; the calls went from %q to %q", got, want, before, after)
		}
	}
	follow("hall:1:false room:1:false ", true)
	follow("", false)
	c.post("room", "bob", "hello")
	follow("room:1:false ", true)
	follow("", false)
	c.leave("hall", "ann")
	follow("hall:0:true ", true)
}
