package txn_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

const subscriberID = 77

// pushBench is a bench whose executor serves subscribers. It must be used in a synctest bubble.
type pushBench struct {
	*bench
	t       *testing.T
	fault   atomic.Int64 // a txntest.Fault for all proposals
	counted *countedStore
}

// countedStore counts views and calls to the oracle. The range stalled, if set, confirms nothing.
type countedStore struct {
	*txntest.Engine
	oracle       txn.Oracle
	views, calls atomic.Int64
	stalled      atomic.Uint64
}

func (s *countedStore) NewView() storage.View {
	s.views.Add(1)
	return s.Engine.NewView()
}

func (s *countedStore) Timestamps(ctx context.Context, count int) (proto.Timestamp, error) {
	s.calls.Add(1)
	return s.oracle.Timestamps(ctx, count)
}

func (s *countedStore) Confirm(ctx context.Context, id proto.RangeID, term uint64) error {
	if s.stalled.Load() == uint64(id) {
		<-ctx.Done()
		return ctx.Err()
	}
	return s.Engine.Confirm(ctx, id, term)
}

func withPushes(t *testing.T, test func(*testing.T, *pushBench)) {
	synctest.Test(t, func(t *testing.T) {
		b := &pushBench{t: t}
		fault := func(proto.RangeID, *internalpb.Command) txntest.Fault { return txntest.Fault(b.fault.Load()) }
		b.bench = newBench(fault, func(c *txn.Config) {
			b.counted = &countedStore{Engine: c.Engine.(*txntest.Engine), oracle: c.Oracle}
			c.Engine, c.Oracle, c.Store, c.ClusterVersion = b.counted, b.counted, 1, version.Fixed(version.Newest)
		})
		go func() { _ = b.exec.RunPushes(t.Context()) }()
		test(t, b)
	})
}

// try executes a request of a tenant on the range that holds the tenant's first key.
func (b *pushBench) try(of proto.TenantID, m gproto.Message) (*mvcc.Response, error) {
	d := b.engine.RangeOf(keys.TenantPrefix(of))
	return execute(b.t.Context(), b.exec, &mvcc.Request{Tenant: of, Range: proto.RangeID(d.RangeId), Epoch: d.Epoch.Version, Message: m})
}

func (b *pushBench) do(of proto.TenantID, m gproto.Message) *mvcc.Response {
	b.t.Helper()
	resp, err := b.try(of, m)
	if err != nil {
		b.t.Fatalf("%T: %v", m, err)
	}
	return resp
}

// subscribe subscribes to the keys or streams of a tenant, under the tenant's id, and returns the round's end.
func (b *pushBench) subscribe(of proto.TenantID, streams bool) uint64 {
	b.t.Helper()
	page := mvcc.AnswerOf[*internalpb.RoundResponse](b.do(of, &internalpb.RoundRequest{From: 1,
		Streams: streams, Members: streams, Cursors: streams, Subscriber: subscriberID, Subscription: uint64(of)}))
	if page.PushingStore != 1 {
		b.t.Fatalf("the round has not subscribed: %v", page)
	}
	return page.To
}

func (b *pushBench) poll(d time.Duration) []*internalpb.ChangePush {
	b.t.Helper()
	resp, err := b.exec.Poll(b.t.Context(), &internalpb.PollRequest{Subscriber: subscriberID, WaitMs: uint32(d.Milliseconds())})
	if err != nil {
		b.t.Fatal(err)
	}
	return resp.Pushes
}

func appendOf(body string) *vipkvpb.AppendRequest {
	return &vipkvpb.AppendRequest{Stream: []byte("room"), Records: []*vipkvpb.Record{{ClientId: body, Body: []byte(body)}}}
}

// Each step is pushed without a view or a call to the oracle, as the changes that a round of the same interval returns.
func TestPushesEqualRounds(t *testing.T) {
	room, key := []byte("room"), []byte("k")
	members := &vipkvpb.SetMembersRequest{Stream: room, Set: []*vipkvpb.Member{{User: "ann", Data: []byte("x")}, {User: "bob"}},
		RequestId: requestID(1)}
	primary := keys.Routing(keys.StreamHead(tenant, room))
	withPushes(t, func(t *testing.T, b *pushBench) {
		var from uint64
		check := func(streams bool, step ...gproto.Message) {
			t.Helper()
			for _, m := range step {
				b.do(tenant, m)
			}
			views, calls := b.counted.views.Load(), b.counted.calls.Load()
			pushes := b.poll(0)
			if len(pushes) != 1 || pushes[0].From != from || len(pushes[0].Changes) == 0 ||
				b.counted.views.Load() != views || b.counted.calls.Load() != calls {
				t.Fatalf("after %v from %d: pushes %v, or the poll has read something", step, from, pushes)
			}
			want := mvcc.AnswerOf[*internalpb.RoundResponse](b.do(tenant,
				&internalpb.RoundRequest{From: from, To: pushes[0].To, Streams: streams, Members: streams, Cursors: streams})).Changes
			slices.SortStableFunc(want, func(a, b *vipkvpb.Change) int { return cmp.Compare(a.Version, b.Version) })
			if !slices.EqualFunc(pushes[0].Changes, want, func(a, b *vipkvpb.Change) bool { return gproto.Equal(a, b) }) {
				t.Fatalf("after %v\npushed %v\n round %v", step, pushes[0].Changes, want)
			}
			from = pushes[0].To
		}
		from = b.subscribe(tenant, false)
		check(false, &vipkvpb.PutRequest{Key: key, Value: []byte("v")}, appendOf("unseen"))
		check(false, &vipkvpb.PutRequest{Key: key, Value: []byte("w")}, &vipkvpb.DeleteRequest{Key: key})

		from = b.subscribe(tenant, true)
		check(true, appendOf("a"), &vipkvpb.PutRequest{Key: key})
		check(true, &vipkvpb.ReplaceRequest{Stream: room, Seq: 2, Body: []byte("A"), IfVersion: mvcc.AnswerOf[*vipkvpb.AppendResponse](
			b.do(tenant, appendOf("a"))).Version})
		check(true, appendOf("truncated before the poll"), appendOf("kept"), &vipkvpb.TruncateRequest{Stream: room, BeforeSeq: 4})
		check(true, appendOf("deleted before the poll"), &vipkvpb.DeleteStreamRequest{Stream: room}, appendOf("again"))

		start := from + 1
		written := mvcc.AnswerOf[*internalpb.PrewriteResponse](b.do(tenant, &internalpb.PrewriteRequest{Start: start, Primary: primary,
			UntilMs: baseMillis + 60_000, Part: &vipkvpb.CommitRequest{}, Members: members})).Written
		b.do(tenant, &vipkvpb.AppendRequest{Stream: []byte("other"), Records: appendOf("waits").Records})
		if early := b.poll(0); len(early) > 0 {
			t.Fatalf("pushes above an intent: %v", early)
		}
		check(true, &internalpb.SettleRequest{Step: internalpb.SettleRequest_STEP_COMMIT, Start: start, Version: written,
			Keys: [][]byte{primary}, Primary: true})
		check(true, &vipkvpb.SendRequest{Stream: room, User: "ann", ClientId: "1", Body: []byte("hello")})
		check(true, &vipkvpb.MarkReadRequest{Stream: room, User: "bob", Seq: 100})
	})
}

func TestPushesEnd(t *testing.T) {
	for name, cause := range map[string]func(b *pushBench){
		"a split":      func(b *pushBench) { b.engine.Split(proto.FirstUserRange, keys.StreamPrefix(tenant, []byte("s"))) },
		"a new leader": func(b *pushBench) { b.engine.SetLeads(proto.FirstUserRange, false) },
		"a redaction":  func(b *pushBench) { b.do(tenant, &vipkvpb.RedactRequest{Stream: []byte("room"), Seq: 1}) },
		"an unknown outcome": func(b *pushBench) {
			b.fault.Store(int64(txntest.ResponseLost))
			_, _ = b.try(tenant, appendOf("unknown"))
		},
		"an overflow": func(b *pushBench) {
			for i := range 10 {
				b.do(tenant, &vipkvpb.AppendRequest{Stream: []byte("room"),
					Records: []*vipkvpb.Record{{ClientId: fmt.Sprint(i), Body: make([]byte, 60<<10)}}})
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPushes(t, func(t *testing.T, b *pushBench) {
				b.subscribe(tenant, true)
				b.do(tenant, appendOf("secret"))
				cause(b)
				time.Sleep(300 * time.Millisecond)
				if got := b.poll(0); len(got) != 1 || !got[0].Ended || len(got[0].Changes) > 0 {
					t.Errorf("pushes %v, want only the end", got)
				}
			})
		})
	}
}

// One call to the oracle closes a timestamp for all tenants and ranges, whatever one stalled range does.
func TestPushesCloseIdleRanges(t *testing.T) {
	withPushes(t, func(t *testing.T, b *pushBench) {
		const tenants = 20
		b.engine.Split(proto.FirstUserRange, keys.TenantPrefix(tenant+1))
		for i := range proto.TenantID(tenants) {
			b.subscribe(tenant+i, true)
		}
		b.counted.stalled.Store(uint64(proto.FirstUserRange))
		views, calls := b.counted.views.Load(), b.counted.calls.Load()
		for second := range int64(3) {
			got := b.poll(1100 * time.Millisecond)
			if len(got) != tenants-1 || slices.ContainsFunc(got, func(p *internalpb.ChangePush) bool {
				return p.Subscription == uint64(tenant) || p.To <= p.From
			}) {
				t.Fatalf("pushes %v, want progress for all but the stalled range", got)
			}
			if v, c := b.counted.views.Load()-views, b.counted.calls.Load()-calls; v != 0 || c != second+1 {
				t.Fatalf("%d views and %d calls to the oracle in %d s", v, c, second+1)
			}
		}
	})
}

func TestPushesForgetASilentSubscriber(t *testing.T) {
	withPushes(t, func(t *testing.T, b *pushBench) {
		b.subscribe(tenant, true)
		time.Sleep(6 * time.Second)
		calls := b.counted.calls.Load()
		time.Sleep(time.Minute)
		_, err := b.exec.Poll(t.Context(), &internalpb.PollRequest{Subscriber: subscriberID})
		if status.Code(err) != codes.NotFound || b.counted.calls.Load() != calls {
			t.Errorf("the poll fails with %v, after %d more calls to the oracle", err, b.counted.calls.Load()-calls)
		}
		b.subscribe(tenant, true)
		if got := b.poll(2 * time.Second); len(got) != 1 || got[0].Ended {
			t.Errorf("a new subscription gets %v", got)
		}
	})
}
