package node_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A node checks a role between messages, so not while the reader holds one up.
func TestWatchOfStoppedReaderEndsWithItsRole(t *testing.T) {
	c := newCluster(t, 1)
	acme, admin, mine := c.tenant("acme"), c.admin.Admin(), client.KeyPrefix([]byte("mine/"))
	role := &vipkvpb.Role{Name: "bot", Allow: slices.Concat(grants("", vipkvpb.Action_ACTION_READ), grants("mine/", vipkvpb.Action_ACTION_WATCH))}
	c.must(admin.SetRole(t.Context(), "acme", role))
	credential := c.limited(client.Owner{Tenant: "acme"}, "bot", 0)
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+credential), time.Minute)
	defer cancel()
	stopped, err := vipkvpb.NewWatchClient(c.dial()).Subscribe(ctx)
	c.must(err)
	c.must(stopped.Send(&vipkvpb.SubscribeRequest{Start: []*vipkvpb.WatchStart{
		{Id: 1, Target: &vipkvpb.WatchTarget{Kind: &vipkvpb.WatchTarget_KeyPrefix{KeyPrefix: []byte("mine/")}}}}}))
	_, err = stopped.Recv()
	c.must(err)
	reading := startFeed(t, acme, mine, client.WatchOptions{})
	bot := startFeed(t, c.open(credential), client.KeyPrefix([]byte("mine/idle")), client.WatchOptions{})
	for range 3 { // more than the connection takes, and less than the node queues
		c.set(acme, "mine/large", strings.Repeat("x", 300<<10))
		reading.take(1)
	}
	role.Allow = role.Allow[:1]
	c.must(admin.SetRole(t.Context(), "acme", role))
	if err := bot.failure(); status.Code(err) != codes.PermissionDenied {
		t.Fatalf("a reader that reads: %v", err)
	}
	for until := time.Now().UnixMilli() + 2500; proto.Timestamp(reading.last.Resolved).Physical() < until; { // longer than a role may lag
		reading.batch()
	}
	c.set(acme, "mine/secret", "x")
	reading.expect("put mine/secret x")
	for {
		resp, err := stopped.Recv()
		if status.Code(err) == codes.Unavailable {
			return
		}
		c.must(err)
		for _, e := range resp.Events {
			if slices.ContainsFunc(e.Changes, func(c *vipkvpb.Change) bool { return string(c.Key) == "mine/secret" }) {
				t.Fatal("the reader got a change from long after its role was narrowed")
			}
			if e.Error != nil {
				return
			}
		}
	}
}

// A consumer that began before its stream existed notices a truncation, but does not take the numbers of a deleted
// stream for one.
func TestConsumeRecordsFromBeforeTheStream(t *testing.T) {
	c := newCluster(t, 1)
	acme, errGot := c.tenant("acme"), errors.New("got records")
	consume := func(ctx context.Context, stream string) error {
		return acme.ConsumeRecords(ctx, stream, client.ConsumeOptions{Cursor: []byte(stream)},
			func(*client.Tx, []client.Record) error { return errGot })
	}
	c.say(acme, "again", "old")
	_, err := acme.DeleteStream(t.Context(), "again", nil)
	c.must(err)
	for _, stream := range []string{"again", "cut"} {
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- consume(ctx, stream) }()
		c.wait("the cursor", func() error { _, err := acme.Get(ctx, []byte(stream)); return err })
		cancel()
		<-ended
		c.say(acme, stream, "a", "b")
	}
	_, err = acme.Truncate(t.Context(), "cut", 2)
	c.must(err)
	if err := consume(t.Context(), "again"); !errors.Is(err, errGot) {
		t.Errorf("a stream that was made again: %v", err)
	}
	err = consume(t.Context(), "cut")
	if _, ok := errors.AsType[*rpcerr.BelowFloorError](err); !ok {
		t.Errorf("a stream whose first record was truncated: %v", err)
	}
}

func TestRedactReachesADeletedStream(t *testing.T) {
	c := newCluster(t, 1)
	acme, ctx := c.tenant("acme"), t.Context()
	_, start := drain(t, acme, client.Stream("room"), client.WatchOptions{})
	c.say(acme, "room", "a")
	_, err := acme.DeleteStream(ctx, "room", nil)
	c.must(err)
	_, err = acme.Redact(ctx, "room", 1)
	c.must(err)
	if _, err := acme.Redact(ctx, "room", 2); status.Code(err) != codes.NotFound && !errors.Is(err, client.ErrNotFound) {
		t.Errorf("a record that never existed: %v", err)
	}
	want := []string{"append room 1", "redact room 1", "delete_stream room 2"}
	if got, _ := drain(t, acme, client.Stream("room"), client.WatchOptions{Token: start}); !slices.Equal(got, want) {
		t.Errorf("changes %q, want %q", got, want)
	}
}

func TestConsumeNamesAWrongCursor(t *testing.T) {
	c := newCluster(t, 1)
	acme := c.tenant("acme")
	c.set(acme, "balance", "100")
	err := acme.Consume(t.Context(), client.Stream("room"), client.ConsumeOptions{Cursor: []byte("balance")}, nil)
	if bad, ok := errors.AsType[*rpcerr.InvalidArgumentError](err); !ok || bad.Field != "cursor" {
		t.Errorf("a cursor that holds other data: %v", err)
	}
}
