package online_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway"
	"github.com/vipkv/vipkv/kv/gateway/conversation"
	"github.com/vipkv/vipkv/kv/gateway/online"
	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/kv/gateway/watch"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

const (
	tenant     = proto.TenantID(7)
	baseMillis = 1_700_000_000_000
	// updateTrip is how long an update of interests travels. Everything else takes no time, and so overtakes it.
	updateTrip = 20 * time.Millisecond
)

// site is a node's service with a real hub, and two real executors of which one leads all ranges.
type site struct {
	*testing.T
	engine    *txntest.Engine
	oracle    *txntest.Oracle
	executors [2]*txn.Executor
	leader    atomic.Int32 // index in executors
	store     *conversation.Service
	hub       *watch.Hub
	service   *online.Service
	session   *online.Session

	loseUpdates  atomic.Bool
	misnumber    atomic.Bool  // makes the store refuse the next update
	polls, named atomic.Int64 // calls for pushes; streams in updates
	largest      atomic.Int64 // streams in one call

	watches uint64
	got     map[uint64][]string // by watch
}

func atSite(t *testing.T, story func(*site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{T: t, engine: txntest.NewEngine(nil), oracle: txntest.NewOracle(baseMillis), got: map[uint64][]string{}}
		newest := version.Fixed(version.Newest)
		rc, cc, tc := route.DefaultConfig(), coordinator.DefaultConfig(), txn.DefaultConfig()
		rc.Ranges = s
		router := route.New(rc)
		cc.Ranges, cc.Oracle = router, s.oracle
		commits := coordinator.New(cc)
		tc.Engine, tc.Oracle, tc.ClusterVersion, tc.Recover, tc.Push, tc.Send = s.engine, s.oracle, newest, commits.Recover, commits.Push, router.Send
		tc.NewestBytes, tc.StreamBytes, tc.PageBytes = 0, 0, 0
		tc.Draw = func(b []byte) { _, _ = rand.Read(b) } // never fails
		tc.SealerFor = func(context.Context, proto.TenantID) (mvcc.Sealer, error) { return txntest.Sealer{}, nil }
		for i := range s.executors {
			tc.Store = proto.StoreID(i + 1)
			s.executors[i] = txn.NewExecutor(tc)
			go func() { _ = s.executors[i].RunPushes(t.Context()) }()
		}
		s.store = &conversation.Service{Tenant: tenant, Router: router, Commits: commits}
		s.hub = watch.NewHub(watch.Config{Send: router.Send, Poll: s.poll, Range: router.Range, Now: commits.Begin, ClusterVersion: newest,
			DomainOf: func(context.Context, proto.TenantID) (uint64, error) { return 1, nil }})
		s.service = gateway.New(gateway.Config{Router: router, Commits: commits, ClusterVersion: newest}).NewOnline(s.hub, prometheus.NewRegistry())
		s.session = s.service.Open(tenant, online.Budgets{Caller: s, Tenant: s}, online.Reader{Wake: func() {},
			Rights: func() uint64 { return 0 }, Sees: func([]byte) bool { return true }, Bill: func(context.Context, int) error { return nil },
			Describe: func(err error) *vipkvpb.WatchError { return &vipkvpb.WatchError{Message: err.Error()} }})
		defer func() { s.session.Close(); s.service.Close(); s.hub.Close(); commits.Drain() }()
		s.join("other", "zoe") // with zoe online, the leader filters before a story begins
		s.connect("zoe")
		time.Sleep(time.Second)
		story(s)
	})
}

func (*site) AddWatch(int) error { return nil }
func (*site) RemoveWatch(int)    {}
func (*site) Take(int) error     { return nil }
func (*site) Release(int)        {}

func (s *site) Lookup(_ context.Context, key []byte, _ int) ([]*internalpb.RangeLocation, error) {
	d := gproto.CloneOf(s.engine.RangeOf(key))
	d.Replicas = []*internalpb.Replica{{StoreId: 1, ReplicaId: 1}}
	return []*internalpb.RangeLocation{{Desc: d, LeaderStore: 1}}, nil
}

func (s *site) Execute(ctx context.Context, _ proto.StoreID, cmd *mvcc.Command) (*mvcc.Response, error) {
	return s.executors[s.leader.Load()].Execute(ctx, cmd)
}

func (*site) Endpoint(proto.StoreID) string { return "" }

func (s *site) poll(ctx context.Context, store proto.StoreID, req *internalpb.PollRequest) (*internalpb.PollResponse, error) {
	if len(req.Interests) == 0 {
		s.polls.Add(1)
		return s.executors[store-1].Poll(ctx, req)
	}
	n := int64(0)
	for _, u := range req.Interests {
		if n += int64(len(u.Add) + len(u.Remove)); s.misnumber.Swap(false) {
			u.Number++
		}
	}
	s.named.Add(n)
	s.largest.Store(max(n, s.largest.Load()))
	if time.Sleep(updateTrip); s.loseUpdates.Load() {
		return nil, errors.New("connection reset")
	}
	return s.executors[store-1].Poll(ctx, req)
}

func (s *site) must(err error) {
	if s.Helper(); err != nil {
		s.Fatal(err)
	}
}

func (s *site) requestID() *vipkvpb.RequestId {
	var random [reqid.Length]byte
	_, _ = rand.Read(random[:]) // never fails
	id := reqid.New(baseMillis, random)
	return &vipkvpb.RequestId{Id: id[:]}
}

// join adds users to a room, with a record.
func (s *site) join(room string, users ...string) {
	s.Helper()
	req := &vipkvpb.SetMembersRequest{Stream: []byte(room), Record: &vipkvpb.Record{Body: []byte("join")}, RequestId: s.requestID()}
	for _, user := range users {
		req.Set = append(req.Set, &vipkvpb.Member{User: user})
	}
	_, err := s.store.Commits.SetMembers(s.Context(), tenant, req)
	s.must(err)
}

func (s *site) do(req gproto.Message) {
	s.Helper()
	_, err := coordinator.Execute[gproto.Message](s.Context(), s.store.Router.Send, tenant, req)
	s.must(err)
}

func (s *site) send(room, body string) {
	s.Helper()
	s.do(&vipkvpb.AppendRequest{Stream: []byte(room), Records: []*vipkvpb.Record{{Body: []byte(body)}}, RequestId: s.requestID()})
}

func (s *site) start(user string) uint64 {
	s.watches++
	s.must(s.session.Start(s.Context(), &vipkvpb.WatchStart{Id: s.watches}, user, nil))
	return s.watches
}

// connect starts a watch, and returns its id as soon as it has its first event.
func (s *site) connect(user string) uint64 {
	id := s.start(user)
	for s.collect(); len(s.got[id]) == 0; s.collect() {
		time.Sleep(time.Millisecond)
	}
	return id
}

func (s *site) collect() {
	synctest.Wait()
	for events := s.session.Take(); len(events) > 0; events = s.session.Take() {
		for _, e := range events {
			text := e.Error.GetMessage()
			if e.Sync {
				text = "sync"
			} else if len(e.Changes) > 0 {
				text = string(e.Changes[0].Record.GetBody())
			}
			for i := 0; i < len(e.Ids) && text != ""; i++ {
				s.got[e.Ids[i]] = append(s.got[e.Ids[i]], text)
			}
		}
	}
}

// delivered waits a second, and compares what a watch has got.
func (s *site) delivered(id uint64, want ...string) error {
	time.Sleep(time.Second)
	if s.collect(); !slices.Equal(s.got[id], want) {
		return fmt.Errorf("got %q, want %q", s.got[id], want)
	}
	return nil
}

// staysAway fails if a message to a room reaches the node.
func (s *site) staysAway(room string) {
	s.Helper()
	time.Sleep(time.Second)
	pushed, pages := s.hub.Pushed(), s.hub.Pages()
	s.send(room, "unheard")
	if time.Sleep(2 * time.Second); s.hub.Pushed() != pushed || s.hub.Pages() != pages {
		s.Fatalf("a message to %s has cost %d pushed changes and %d pages", room, s.hub.Pushed()-pushed, s.hub.Pages()-pages)
	}
}

// These stories return an error if a message is lost. Each is the killer of a mutant.

func messageAfterTheSync(s *site) error {
	s.join("room", "ada")
	s.staysAway("room")
	ada := s.connect("ada")
	s.send("room", "first")
	return s.delivered(ada, "sync", "first")
}

func messagesAfterAJoin(s *site) error {
	s.join("room", "bob")
	ada := s.connect("ada")
	s.staysAway("room")
	s.join("room", "ada")
	want := []string{"sync", "join"}
	for i := range 50 { // before, during and after the update
		want = append(want, fmt.Sprint(i))
		s.send("room", fmt.Sprint(i))
		time.Sleep(updateTrip / 2)
	}
	return s.delivered(ada, want...)
}

func messagesAtNewLeaders(s *site) error {
	s.join("room", "ada")
	s.join("silent", "bob")
	ada, want := s.connect("ada"), []string{"sync"}
	ranges := []proto.RangeID{proto.RangeID(s.engine.RangeOf(nil).RangeId)}
	split := func() { ranges = append(ranges, s.engine.Split(ranges[0], keys.StreamPrefix(tenant, []byte("p")))) }
	elect := func() {
		s.leader.Store(1 - s.leader.Load())
		for _, id := range ranges {
			s.engine.SetLeads(id, true)
		}
	}
	for i, change := range []func(){elect, elect, split, elect} {
		change()
		s.send("room", fmt.Sprint("early ", i))
		s.staysAway("silent")
		s.send("room", fmt.Sprint("late ", i))
		time.Sleep(2 * time.Second) // the position passes it, so the next change's round cannot make up for it
		want = append(want, fmt.Sprint("early ", i), fmt.Sprint("late ", i))
	}
	return s.delivered(ada, want...)
}

func TestALeaderKnowsOfAUserBeforeTheSync(t *testing.T) {
	atSite(t, func(s *site) { s.must(messageAfterTheSync(s)) })
}

func TestAJoinLosesNoMessage(t *testing.T) {
	atSite(t, func(s *site) { s.must(messagesAfterAJoin(s)) })
}

func TestNewLeadersAndRangesLearnWhoIsOnline(t *testing.T) {
	atSite(t, func(s *site) { s.must(messagesAtNewLeaders(s)) })
}

func TestMessagesStopAfterTheLastMemberHasGone(t *testing.T) {
	atSite(t, func(s *site) {
		s.join("room", "ada", "bob")
		ada, bob := s.connect("ada"), s.connect("bob")
		s.session.Cancel(ada)
		time.Sleep(time.Second)
		s.send("room", "for bob")
		s.must(s.delivered(bob, "sync", "for bob"))
		s.session.Cancel(bob)
		s.staysAway("room")
	})
}

func TestALostUpdateLosesNoMessage(t *testing.T) {
	atSite(t, func(s *site) {
		s.join("room", "ada")
		s.join("silent", "bob")
		s.staysAway("room")
		s.loseUpdates.Store(true)
		ada := s.connect("ada")
		s.send("room", "first")
		s.must(s.delivered(ada, "sync", "first"))
		s.loseUpdates.Store(false)
		time.Sleep(5 * time.Second)
		s.staysAway("silent")
		s.send("room", "second")
		s.must(s.delivered(ada, "sync", "first", "second"))
	})
}

func TestARefusedUpdateIsFollowedByANewCopy(t *testing.T) {
	atSite(t, func(s *site) {
		s.join("room", "ada")
		s.join("silent", "bob")
		s.staysAway("room")
		s.misnumber.Store(true)
		ada := s.connect("ada")
		s.send("room", "first")
		s.staysAway("silent")
		s.send("room", "second")
		s.must(s.delivered(ada, "sync", "first", "second"))
	})
}

// inTurn makes an InboxStore of a Store.
type inTurn struct{ online.Store }

func (s inTurn) EntriesAndJoined(
	ctx context.Context, user string, streams [][]byte, after proto.Timestamp,
) ([]*internalpb.InboxEntry, [][]byte, error) {
	entries, entriesErr := s.Entries(ctx, user, streams)
	joined, err := s.Joined(ctx, user, after)
	return entries, joined, errors.Join(entriesErr, err)
}

func TestAWaitingInboxIsWokenByTheNextMessage(t *testing.T) {
	atSite(t, func(s *site) {
		s.join("room", "ada")
		s.staysAway("room")
		inbox, err := s.service.OpenInbox(s.Context(), tenant, online.Budgets{Caller: s, Tenant: s}, "ada")
		s.must(err)
		at, err := s.store.Commits.Begin(s.Context())
		s.must(err)
		_, _, err = inbox.Read(s.Context(), inTurn{s.store}, at)
		s.must(err)
		s.send("room", "first")
		if changed, err := inbox.Wait(s.Context(), at); !changed || err != nil {
			t.Errorf("woken: %t, %v", changed, err)
		}
		inbox.Close()
		time.Sleep(5 * time.Second)
		s.staysAway("room")
	})
}

// A thousand users connect within a second. Then a redaction ends the subscription.
func TestUsersShareUpdatesAndARenewalRepeatsNone(t *testing.T) {
	atSite(t, func(s *site) {
		const users = 1000
		for i := range users {
			s.join(fmt.Sprint("room", i), fmt.Sprint("user", i))
		}
		s.join("silent", "bob")
		s.staysAway("room0")
		calls, named, last := s.hub.InterestUpdates(), s.named.Load(), uint64(0)
		for i := range users {
			last = s.start(fmt.Sprint("user", i))
			time.Sleep(time.Second / users)
		}
		s.must(s.delivered(last, "sync"))
		if calls = s.hub.InterestUpdates() - calls; calls > users/10 || s.named.Load()-named != users {
			t.Errorf("%d calls have named %d streams", calls, s.named.Load()-named)
		}
		pages := s.hub.Pages()
		_, err := s.store.Edit(s.Context(), &vipkvpb.AmendRequest{Stream: []byte("silent"), Seq: 1, Redact: true, RequestId: s.requestID()})
		s.must(err)
		if s.staysAway("silent"); s.hub.Pages() == pages || s.named.Load()-named != users {
			t.Errorf("the renewal has read %d pages, and named %d streams", s.hub.Pages()-pages, s.named.Load()-named-users)
		}
		s.send(fmt.Sprint("room", users-1), "hello")
		s.must(s.delivered(last, "sync", "hello"))
	})
}

// The interest of 50,000 users with ten conversations each reaches a leader in calls of bounded size.
func TestALargeInterestIsSentInParts(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: half a million streams are wanted")
	}
	atSite(t, func(s *site) {
		const streams = 500_000
		s.session.Cancel(1)
		time.Sleep(10 * time.Second)
		w, err := s.hub.WatchInOrder(s.Context(), tenant, s)
		s.must(err)
		defer w.Close()
		named := s.named.Load()
		for i := range streams {
			w.Want(fmt.Sprint("room", i))
		}
		ctx, stop := context.WithCancel(s.Context())
		var reader sync.WaitGroup
		var changes atomic.Int64
		reader.Go(func() {
			for some, _, err := w.Next(ctx); err == nil; some, _, err = w.Next(ctx) {
				changes.Add(int64(len(some)))
			}
		})
		defer func() { stop(); reader.Wait() }()
		for i := range 100 { // meanwhile, nothing is left out
			s.send(fmt.Sprint("room", i), "hello")
			time.Sleep(updateTrip)
		}
		if s.staysAway("silent"); changes.Load() != 100 || s.named.Load()-named != streams || s.largest.Load() > 17_000 {
			t.Errorf("%d changes; %d streams were named, up to %d in a call", changes.Load(), s.named.Load()-named, s.largest.Load())
		}
	})
}

func TestPushesGoInBatchesButALoneMessageAtOnce(t *testing.T) {
	atSite(t, func(s *site) {
		const zoe = 1
		for i := range 20 { // at any time after the push of a position
			time.Sleep(time.Second + time.Duration(i)*100*time.Microsecond)
			s.send("other", "lone")
			if s.collect(); len(s.got[zoe]) != 2+i {
				t.Fatalf("message %d is delayed", i)
			}
		}
		polls := s.polls.Load()
		for range 500 {
			s.send("other", "busy")
			time.Sleep(100 * time.Microsecond)
		}
		time.Sleep(time.Millisecond)
		if s.collect(); len(s.got[zoe]) != 521 || s.polls.Load()-polls > 55 {
			t.Errorf("%d messages in 50 ms took %d polls", len(s.got[zoe])-21, s.polls.Load()-polls)
		}
	})
}
