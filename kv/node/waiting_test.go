package node_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// sessions is more than the calls that one connection carries.
const sessions = 1100

// awaitMetric waits until a metric of node 1 has a value.
func (c *cluster) awaitMetric(name string, value int) {
	c.t.Helper()
	c.wait(fmt.Sprint(name, " ", value), func() error {
		_, rest, _ := strings.Cut(c.scrape(1), "\n"+name+" ")
		if got, _, _ := strings.Cut(rest, "\n"); got != fmt.Sprint(value) {
			return fmt.Errorf("it is %q", got)
		}
		return nil
	})
}

// inBackground runs f n times at once, until the test ends.
func inBackground(t *testing.T, n int, f func(ctx context.Context, i int)) {
	var all sync.WaitGroup
	t.Cleanup(all.Wait)
	for i := range n {
		all.Go(func() { f(t.Context(), i) })
	}
}

// putLarge makes a write that is too large for a pipe, so it needs a stream of the connection.
func (c *cluster) putLarge(cl *client.Client) {
	c.t.Helper()
	_, err := cl.Put(c.t.Context(), []byte("photo"), make([]byte, 40<<10), client.PutOptions{})
	c.must(err)
}

// A back end derives a client for each session, and each session watches its room.
func TestWatchesOfDerivedClientsLeaveRoomForCalls(t *testing.T) {
	c := newCluster(t, 1)
	_, chat, err := c.admin.Admin().CreateTenant(t.Context(), "chat")
	c.must(err)
	_, other, err := c.admin.Admin().CreateTenant(t.Context(), "other")
	c.must(err)
	root := c.open(chat)
	inBackground(t, sessions, func(ctx context.Context, i int) {
		for _, err := range root.WithCredential(chat).Watch(ctx, client.Stream(fmt.Sprint("room/", i)), client.WatchOptions{}) {
			if err != nil && ctx.Err() == nil {
				t.Error(err)
			}
		}
	})
	c.awaitMetric("vipkv_watches", sessions)
	c.awaitMetric("vipkv_gateway_waiting_calls", 1)
	c.putLarge(root.WithCredential(other))
}

func TestIdleConsumersLeaveRoomForCalls(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: 1,100 consumers start")
	}
	c := newCluster(t, 1)
	chat := c.tenant("chat")
	inBackground(t, sessions, func(ctx context.Context, i int) {
		_ = chat.Consume(ctx, client.Stream(fmt.Sprint("room/", i)), client.ConsumeOptions{Cursor: fmt.Append(nil, "cursors/", i)},
			func(*client.Tx, []client.Change) error { return nil }) // the metric shows whether it runs
	})
	c.awaitMetric("vipkv_watches", sessions)
	c.putLarge(chat)
}

// A stock client fills its connections, which a metric shows, up to the tenant's limit. The next call is refused.
func TestWaitingCallsReachTheirLimit(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: 8,192 calls subscribe")
	}
	c := newChatter(t, 1)
	const connections, each = 8, 1024
	var all errgroup.Group
	for range connections {
		conn := c.dial()
		all.Go(func() error { return subscribeIdly(c.ctx, conn, each) })
	}
	c.must(all.Wait())
	c.awaitMetric("vipkv_gateway_waiting_calls", connections*each)
	c.awaitMetric("vipkv_gateway_full_connections", connections)

	sdk := c.open(c.limited(client.Owner{Tenant: "acme"}, "", 0))
	page, err := sdk.InboxPage(t.Context(), "ada", client.InboxOptions{Sync: true})
	c.must(err)
	_, waits := sdk.InboxPage(t.Context(), "ada", client.InboxOptions{Since: page.Token, Wait: time.Second})
	refusals := []error{waits}
	for _, err := range sdk.FollowInbox(t.Context(), "ada", &client.FollowState{}, client.FollowOptions{}) {
		refusals = append(refusals, err)
	}
	for _, err := range refusals {
		if !rpcerr.IsTooManyWatches(err) || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a call beyond the limit: %v", err)
		}
	}
	c.awaitMetric(`vipkv_gateway_refusals_total{resource="watch_calls"}`, 6) // each call gives up after three attempts
	c.putLarge(sdk)
}

func subscribeIdly(ctx context.Context, conn *grpc.ClientConn, calls int) error {
	for range calls {
		if _, err := vipkvpb.NewWatchClient(conn).Subscribe(ctx); err != nil {
			return err
		}
	}
	return nil
}
