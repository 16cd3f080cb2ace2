package node_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// feed is a watch that has begun.
type feed struct {
	t    *testing.T
	next func() (client.Batch, error, bool)
	last client.Batch
}

func startFeed(t *testing.T, cl *client.Client, target client.Target, o client.WatchOptions) *feed {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	next, stop := iter.Pull2(cl.Watch(ctx, target, o))
	t.Cleanup(func() { cancel(); stop() })
	f := &feed{t: t, next: next}
	f.batch()
	return f
}

func (f *feed) batch() []client.Change {
	f.t.Helper()
	b, err, _ := f.next()
	if err != nil {
		f.t.Fatal(err)
	}
	for _, c := range b.Changes {
		if c.Version <= f.last.Resolved {
			f.t.Errorf("%s lies at or below the resolved timestamp", describe(c))
		}
	}
	f.last = b
	return b.Changes
}

func (f *feed) take(n int) (out []string) {
	f.t.Helper()
	for len(out) < n {
		for _, c := range f.batch() {
			out = append(out, describe(c))
		}
	}
	return out
}

func (f *feed) expect(want ...string) {
	f.t.Helper()
	if got := f.take(len(want)); !slices.Equal(got, want) {
		f.t.Fatalf("changes %q, want %q", got, want)
	}
}

// failure returns the error that ends the watch, and fails the test if a change comes first.
func (f *feed) failure() error {
	for {
		b, err, _ := f.next()
		if err != nil || len(b.Changes) > 0 {
			return err
		}
	}
}

func describe(c client.Change) string {
	if c.Stream == "" {
		return strings.TrimSpace(fmt.Sprintf("%s %s %.12s", c.Kind, c.Key, c.Value))
	}
	return strings.TrimSpace(fmt.Sprintf("%s %s %d %.12s", c.Kind, c.Stream, c.Record.Seq+c.FloorSeq, c.Record.Body))
}

// drain reads pages of two changes up to the present.
func drain(t *testing.T, cl *client.Client, target client.Target, o client.WatchOptions) (out []string, token []byte) {
	t.Helper()
	for {
		b, err := cl.Changes(t.Context(), target, client.ChangesOptions{WatchOptions: o, Limit: 2})
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range b.Changes {
			out = append(out, describe(c))
		}
		if o.Token = b.Token; !b.More {
			return out, b.Token
		}
	}
}

func (c *cluster) set(cl *client.Client, key, value string) {
	c.t.Helper()
	_, err := cl.Put(c.t.Context(), []byte(key), []byte(value), client.PutOptions{})
	c.must(err)
}

func (c *cluster) say(cl *client.Client, stream string, bodies ...string) client.Appended {
	c.t.Helper()
	var records []client.Record
	for _, body := range bodies {
		records = append(records, client.Record{Body: []byte(body)})
	}
	a, err := cl.Append(c.t.Context(), stream, records, client.AppendOptions{})
	c.must(err)
	return a
}

func TestWatchKeysThroughSplitsAndRestarts(t *testing.T) {
	c := newCluster(t, 3)
	acme, ctx, target := c.tenant("acme"), t.Context(), client.KeyPrefix([]byte("u/"))
	c.waitReplicated()
	c.set(acme, "u/old", "0")
	f := startFeed(t, acme, target, client.WatchOptions{InitialState: true})
	f.expect("put u/old 0")
	start := f.last.Token
	c.set(acme, "other", "x")
	c.set(acme, "u/a", "1")
	c.set(acme, "u/a", "2")
	c.set(acme, "u/a", "3")
	f.expect("put u/a 1", "put u/a 2", "put u/a 3")
	c.splitAt("acme", "u/m")
	_, err := acme.Commit(ctx, client.Transaction{Mutations: []client.Mutation{
		{Key: []byte("u/a"), Delete: true}, {Key: []byte("u/z"), Value: []byte("4")}}})
	c.must(err)
	if got := slices.Sorted(slices.Values(f.take(2))); !slices.Equal(got, []string{"delete u/a", "put u/z 4"}) {
		t.Fatalf("a transaction over two ranges: %q", got)
	}
	want := []string{"put u/a 1", "put u/a 2", "put u/a 3", "delete u/a", "put u/z 4"}
	if got, _ := drain(t, acme, target, client.WatchOptions{Token: start}); !slices.Equal(got, want) {
		t.Fatalf("pages %q, want %q", got, want)
	}
	for i := range 3 {
		c.stop(i + 1)
		c.start(i + 1)
		c.set(acme, "u/z", fmt.Sprint("after ", i))
		for want := fmt.Sprint("put u/z after ", i); !slices.Contains(f.take(1), want); {
		}
	}
}

func TestWatchStreams(t *testing.T) {
	c := newCluster(t, 1)
	acme, ctx, room := c.tenant("acme"), t.Context(), client.Stream("room")
	f := startFeed(t, acme, client.StreamPrefix("ro"), client.WatchOptions{})
	_, start := drain(t, acme, room, client.WatchOptions{})
	c.say(acme, "elsewhere", "x")
	first := c.say(acme, "room", "a", "b", strings.Repeat("c", 20<<10))
	f.expect("append room 1 a", "append room 2 b", "append room 3 cccccccccccc")
	_, err := c.admin.Admin().SplitRange(ctx, keys.StreamRecord(proto.TenantID(c.tenantID("acme")), []byte("room"), 3))
	c.must(err)
	_, err = acme.Replace(ctx, "room", client.Record{Seq: 2, Version: first.Version, Body: []byte("B")})
	c.must(err)
	c.say(acme, "room", "d")
	f.expect("replace room 2 B", "append room 4 d")
	if page, err := acme.Read(ctx, "room", client.ReadOptions{Reverse: true}); err != nil || len(page.Records) != 4 ||
		string(page.Records[2].Body) != "B" {
		t.Fatalf("a reverse read after an edit: %d records, %v", len(page.Records), err)
	}
	_, err = acme.Redact(ctx, "room", 2)
	c.must(err)
	_, err = acme.Truncate(ctx, "room", 2)
	c.must(err)
	f.expect("redact room 2", "truncate room 2")
	want := []string{"append room 1", "append room 2", "redact room 2", "append room 3 cccccccccccc", "append room 4 d", "truncate room 2"}
	if got, _ := drain(t, acme, room, client.WatchOptions{Token: start}); !slices.Equal(got, want) {
		t.Fatalf("a later watcher gets %q, want %q", got, want)
	}
	if got, _ := drain(t, acme, room, client.WatchOptions{InitialState: true}); !slices.Equal(got, []string{want[1], want[3], want[4]}) {
		t.Fatalf("the initial state is %q", got)
	}

	_, err = acme.DeleteStream(ctx, "room", first.Epoch)
	c.must(err)
	if h, err := acme.Head(ctx, "room"); err != nil || h.Exists {
		t.Fatalf("the head of a deleted stream: %+v, %v", h, err)
	}
	if _, err := acme.DeleteStream(ctx, "room", nil); !errors.Is(err, client.ErrNotFound) {
		t.Fatalf("a second deletion: %v", err)
	}
	if again := c.say(acme, "room", "new"); bytes.Equal(again.Epoch, first.Epoch) {
		t.Fatal("the new stream has the old epoch")
	}
	f.expect("delete_stream room 5", "append room 5 new")
	want = []string{"append room 1", "append room 2", "redact room 2", "append room 3", "append room 4",
		"delete_stream room 5", "append room 5 new", "truncate room 2"}
	if got, _ := drain(t, acme, room, client.WatchOptions{Token: start}); !slices.Equal(got, want) {
		t.Fatalf("after the deletion, a later watcher gets %q, want %q", got, want)
	}
}

// Without a longer history, an old token gets a gap, and a deleted stream leaves nothing behind.
func TestWatchAfterHistory(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: waits for garbage collection")
	}
	c := newCluster(t, 1, func(o *node.Tunables) { o.History = 6 * time.Second })
	acme, patient, ctx := c.tenant("acme"), c.tenant("patient"), t.Context()
	c.must(c.admin.Admin().SetTenantHistory(ctx, "patient", time.Hour))
	tokens := map[*client.Client][]byte{}
	for _, cl := range []*client.Client{acme, patient} {
		_, tokens[cl] = drain(t, cl, client.Stream("room"), client.WatchOptions{})
		c.say(cl, "room", "a")
		_, err := cl.DeleteStream(ctx, "room", nil)
		c.must(err)
	}
	awaitGap := func(stream string) {
		c.wait("a gap", func() error {
			_, err := acme.Changes(ctx, client.Stream(stream), client.ChangesOptions{WatchOptions: client.WatchOptions{Token: tokens[acme]}})
			if _, gap := errors.AsType[*rpcerr.GapError](err); !gap {
				return fmt.Errorf("the error is %v", err)
			}
			return nil
		})
	}
	awaitGap("room")
	if got, _ := drain(t, patient, client.Stream("room"), client.WatchOptions{Token: tokens[patient]}); len(got) != 2 {
		t.Errorf("with a history of its own, the tenant gets %q", got)
	}
	// Once the safe point has passed a later moment too, the collector has finished with the stream.
	_, later := drain(t, acme, client.Stream("other"), client.WatchOptions{})
	c.say(acme, "other", "a")
	_, err := acme.DeleteStream(ctx, "other", nil)
	c.must(err)
	tokens[acme] = later
	awaitGap("other")
	if again := c.say(acme, "room", "b"); again.FirstSeq != 1 {
		t.Errorf("after its history, the stream begins again at %d", again.FirstSeq)
	}
}

func TestWatchRefusals(t *testing.T) {
	c := newCluster(t, 1)
	acme, other, ctx, admin := c.tenant("acme"), c.tenant("other"), t.Context(), c.admin.Admin()
	mine := client.KeyPrefix([]byte("mine/"))
	_, token := drain(t, acme, mine, client.WatchOptions{})
	firstError := func(cl *client.Client, target client.Target, token []byte) error {
		for _, err := range cl.Watch(ctx, target, client.WatchOptions{Token: token}) {
			return err
		}
		return nil
	}
	for want, err := range map[string]error{
		"another tenant": firstError(other, mine, token), "other keys": firstError(acme, client.KeyPrefix(nil), token),
		"damaged": firstError(acme, mine, token[1:]), "must name": firstError(acme, client.Target{}, nil),
	} {
		if _, ok := errors.AsType[*rpcerr.InvalidArgumentError](err); !ok || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want an error about %q", err, want)
		}
	}
	role := &vipkvpb.Role{Name: "bot", Allow: slices.Concat(grants("", vipkvpb.Action_ACTION_READ), grants("mine/", vipkvpb.Action_ACTION_WATCH))}
	c.must(admin.SetRole(ctx, "acme", role))
	bot := c.open(c.limited(client.Owner{Tenant: "acme"}, "bot", 0))
	f := startFeed(t, bot, mine, client.WatchOptions{})
	if err := firstError(bot, client.KeyPrefix(nil), nil); status.Code(err) != codes.PermissionDenied {
		t.Errorf("a watch outside the role: %v", err)
	}
	c.set(acme, "mine/1", "x")
	f.expect("put mine/1 x")
	role.Allow = role.Allow[:1]
	c.must(admin.SetRole(ctx, "acme", role))
	if err := f.failure(); status.Code(err) != codes.PermissionDenied {
		t.Errorf("after the role has lost the action: %v", err)
	}
	made, err := admin.CreateLimitedCredential(ctx, client.Owner{Tenant: "acme"}, "", client.CredentialLimits{ValidFor: time.Hour})
	c.must(err)
	revoked := c.open(made.Credential)
	f = startFeed(t, revoked, mine, client.WatchOptions{})
	c.must(admin.RevokeCredential(ctx, client.Owner{Tenant: "acme"}, made.Info.Id))
	if _, err := revoked.Changes(ctx, mine, client.ChangesOptions{Wait: 30 * time.Second}); status.Code(err) != codes.Unauthenticated {
		t.Errorf("a waiting call after the revocation: %v", err)
	}
	if err := f.failure(); status.Code(err) != codes.Unauthenticated {
		t.Errorf("a watch after the revocation: %v", err)
	}
}

// The stopped reader shares its connection with one that reads, and is sent more than all windows and queues hold.
func TestWatchWithStoppedReader(t *testing.T) {
	c := newCluster(t, 1)
	acme := c.tenant("acme")
	stopped := startFeed(t, acme, client.Stream("room"), client.WatchOptions{})
	reading := startFeed(t, acme, client.Stream("room"), client.WatchOptions{})
	var want []string
	for i := range 60 {
		c.say(acme, "room", strings.Repeat("x", 100<<10))
		want = append(want, fmt.Sprintf("append room %d xxxxxxxxxxxx", i+1))
		reading.expect(want[i])
	}
	stopped.expect(want...)
	c.say(acme, "room", "live")
	stopped.expect("append room 61 live")
}

// Two consumers with one cursor inside their own target copy each change once.
func TestConsume(t *testing.T) {
	c := newCluster(t, 1)
	acme := c.tenant("acme")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error)
	for range 2 {
		go func() {
			o := client.ConsumeOptions{Cursor: []byte("in/cursor"), InitialState: true, Limit: 3}
			ended <- acme.Consume(ctx, client.KeyPrefix([]byte("in/")), o, func(tx *client.Tx, changes []client.Change) error {
				for _, change := range changes {
					tx.Append("copy", client.Record{Body: change.Key})
				}
				return nil
			})
		}()
		go func() {
			o := client.ConsumeOptions{Cursor: []byte("cursor"), InitialState: true}
			ended <- acme.ConsumeRecords(ctx, "copy", o, func(tx *client.Tx, records []client.Record) error {
				for _, r := range records {
					tx.Append("out", client.Record{Body: r.Body})
				}
				return nil
			})
		}()
	}
	f, want := startFeed(t, acme, client.Stream("out"), client.WatchOptions{}), []string(nil)
	for i := range 20 {
		c.set(acme, fmt.Sprintf("in/%02d", i), "")
		want = append(want, fmt.Sprintf("append out %d in/%02d", i+1, i))
	}
	f.expect(want...)
	cancel()
	for range 4 {
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	}
	if h, err := acme.Head(t.Context(), "out"); err != nil || h.LastSeq != 20 {
		t.Errorf("%d effects, %v", h.LastSeq, err)
	}
}
