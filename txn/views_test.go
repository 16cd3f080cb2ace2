package txn_test

import (
	"errors"
	"fmt"
	"testing"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// storeReads counts what the commands read from an engine.
type storeReads struct{ views, iterators, seeks int }

type meteredEngine struct {
	*txntest.Engine
	storeReads
	beforeView func() // called once, if set
}

type meteredView struct {
	storage.View
	*storeReads
}

type meteredIter struct {
	storage.Iter
	*storeReads
}

func (e *meteredEngine) NewView() storage.View {
	if f := e.beforeView; f != nil {
		e.beforeView = nil
		f()
	}
	e.views++
	return meteredView{e.Engine.NewView(), &e.storeReads}
}

func (v meteredView) NewIter(o storage.IterOptions) (storage.Iter, error) {
	v.iterators++
	it, err := v.View.NewIter(o)
	return meteredIter{it, v.storeReads}, err
}

func (i meteredIter) SeekGE(k []byte) bool       { i.seeks++; return i.Iter.SeekGE(k) }
func (i meteredIter) SeekLT(k []byte) bool       { i.seeks++; return i.Iter.SeekLT(k) }
func (i meteredIter) SeekPrefixGE(k []byte) bool { i.seeks++; return i.Iter.SeekPrefixGE(k) }

// room is a bench with the stream "room", whose members are called u0, u1 and so on. It runs one command at a time.
type room struct {
	*bench
	t        *testing.T
	counted  *meteredEngine
	other    *txn.Executor // another leader
	requests uint64
	fault    txntest.Fault // of the next proposal
}

func roomName() []byte { return []byte("room") }

func newRoom(t *testing.T, members int, configure ...func(*txn.Config)) *room {
	r := &room{t: t, counted: &meteredEngine{}}
	r.bench = newBench(func(proto.RangeID, *internalpb.Command) (f txntest.Fault) {
		f, r.fault = r.fault, txntest.None
		return f
	}, func(c *txn.Config) {
		for _, f := range configure {
			f(c)
		}
		r.other = txn.NewExecutor(*c)
		r.counted.Engine = c.Engine.(*txntest.Engine)
		c.Engine = r.counted
	})
	for n := 0; n < members; {
		set := &vipkvpb.SetMembersRequest{Stream: roomName(), Record: &vipkvpb.Record{}}
		for ; n < members && len(set.Set) < 1000; n++ {
			set.Set = append(set.Set, &vipkvpb.Member{User: fmt.Sprint("u", n)})
		}
		r.setMembers(set)()
	}
	return r
}

func (r *room) try(e *txn.Executor, m gproto.Message) (gproto.Message, error) {
	req := request(1)
	req.Message, req.NoWait = m, true
	resp, err := execute(r.t.Context(), e, req)
	if err != nil {
		return nil, err
	}
	return resp.Message, nil
}

func (r *room) do(m gproto.Message) gproto.Message {
	r.t.Helper()
	answer, err := r.try(r.exec, m)
	if err != nil {
		r.t.Fatal(err)
	}
	return answer
}

// setMembers writes the intents of a SetMembers, and returns a function that commits them.
func (r *room) setMembers(set *vipkvpb.SetMembersRequest) (commit func()) {
	start, _ := r.oracle.Timestamps(r.t.Context(), 1)
	mutations := mvcc.CommitOfMembers(set).Mutations
	var locked [][]byte
	for _, m := range mutations {
		locked = append(locked, keys.Routing(keys.Index(tenant, m.Key)))
	}
	written := r.do(&internalpb.PrewriteRequest{Start: uint64(start), Primary: locked[0], Index: true, Heartbeats: true,
		Part: &vipkvpb.CommitRequest{Mutations: mutations}, Members: set}).(*internalpb.PrewriteResponse).Written
	return func() {
		r.do(&internalpb.SettleRequest{Step: internalpb.SettleRequest_STEP_COMMIT, Start: uint64(start), Version: written,
			Keys: append(locked, keys.Routing(keys.StreamHead(tenant, roomName())))})
	}
}

func (r *room) sendRequest(user string) *vipkvpb.SendRequest {
	r.requests++
	return &vipkvpb.SendRequest{Stream: roomName(), User: user, ClientId: fmt.Sprintf("%036d", r.requests),
		RequestId: requestID(r.requests), Body: []byte("hello")}
}

func (r *room) send(user string) uint64 { return r.do(r.sendRequest(user)).(*vipkvpb.SendResponse).Seq }

func (r *room) conversation(user string) *vipkvpb.Conversation {
	part := &internalpb.InboxPartRequest{User: user, Streams: [][]byte{roomName()}, RecordBytes: 1000}
	return r.do(part).(*internalpb.InboxPartResponse).Entries[0].Conversation
}

func (r *room) joined(user string) int {
	return len(r.do(&internalpb.IndexRequest{User: user}).(*internalpb.IndexResponse).Entries)
}

func TestWarmCommandsDoNotReadTheStore(t *testing.T) {
	members := mvcc.MaxMembers
	if testing.Short() {
		members = 2000
	}
	r, last := newRoom(t, members), uint64(0)
	for _, c := range []struct {
		name string
		run  func()
		want storeReads
	}{
		{"send", func() { last = r.send("u7") }, storeReads{}},
		{"append", func() {
			s := r.sendRequest("")
			r.do(&vipkvpb.AppendRequest{Stream: []byte("plain"), RequestId: s.RequestId,
				Records: []*vipkvpb.Record{{ClientId: s.ClientId, Body: s.Body}}})
		}, storeReads{}},
		{"mark read", func() {
			r.requests++
			r.do(&vipkvpb.MarkReadRequest{Stream: roomName(), User: "u8", Seq: r.requests % last})
		}, storeReads{}},
		{"head", func() { r.do(&vipkvpb.HeadRequest{Stream: roomName()}) }, storeReads{}},
		{"unread", func() { r.joined("u9"); r.conversation("u9") }, storeReads{}},
		{"get", func() { r.do(&vipkvpb.GetRequest{Key: []byte("missing")}) }, storeReads{}},
		{"latest", func() { r.do(&vipkvpb.ReadRequest{Stream: roomName(), Reverse: true, Limit: 50}) }, storeReads{}},
		{"history after a send", func() {
			r.send("u7")
			r.do(&vipkvpb.HistoryRequest{Stream: roomName(), User: "u8", Reverse: true, Limit: 50})
		}, storeReads{}},
	} {
		c.run()
		c.run() // the first append to a stream looks for no receipts
		r.counted.storeReads = storeReads{}
		const runs = 300 // a stream's window becomes large, and id blocks are written
		allocations := testing.AllocsPerRun(runs-1, c.run)
		t.Logf("%s: %+v in %d runs; %v allocations each", c.name, r.counted.storeReads, runs, allocations)
		if want := (storeReads{runs * c.want.views, runs * c.want.iterators, runs * c.want.seeks}); r.counted.storeReads != want {
			t.Errorf("%s: want %+v", c.name, want)
		}
	}
	r.checkIdle(t)
}

func TestCachedConversationFollowsEveryChange(t *testing.T) {
	warm := func(t *testing.T) *room {
		r := newRoom(t, 2) // the record 1
		r.send("u0")
		r.joined("u1")
		r.conversation("u1")
		r.counted.views = 0
		if c := r.conversation("u1"); r.joined("u1") != 1 || c.Unread != 2 || string(c.LastRecord.Body) != "hello" || r.counted.views != 0 {
			t.Fatalf("read %v with %d views", c, r.counted.views)
		}
		return r
	}
	t.Run("removal", func(t *testing.T) {
		r := warm(t)
		commit := r.setMembers(&vipkvpb.SetMembersRequest{Stream: roomName(), Remove: []string{"u1"}})
		if answer := r.do(r.sendRequest("u1")); !gproto.Equal(answer, &internalpb.Locked{}) {
			t.Errorf("a Send has passed an intent: %v", answer)
		}
		commit()
		_, err := r.try(r.exec, r.sendRequest("u1"))
		if _, ok := errors.AsType[*rpcerr.NotMemberError](err); !ok || r.joined("u1") != 0 || r.conversation("u1") != nil {
			t.Errorf("a removed member is still there; its Send got %v", err)
		}
	})
	t.Run("redaction", func(t *testing.T) {
		r := warm(t)
		r.do(&vipkvpb.RedactRequest{Stream: roomName(), Seq: 2})
		if rec := r.conversation("u1").LastRecord; len(rec.Body) != 0 {
			t.Errorf("read %v", rec)
		}
	})
	t.Run("erasure of the tenant", func(t *testing.T) {
		r := warm(t)
		for range 100 { // so many that the range deletes a span
			r.send("u0")
		}
		r.do(&internalpb.EraseTenantRequest{From: keys.TenantPrefix(tenant)})
		if c := r.conversation("u1"); c != nil || r.joined("u1") != 0 {
			t.Errorf("read %v", c)
		}
	})
	t.Run("another leader", func(t *testing.T) {
		r := warm(t)
		r.engine.SetLeads(proto.FirstUserRange, false)
		r.engine.SetLeads(proto.FirstUserRange, true)
		sent := r.sendRequest("u1")
		if _, err := r.try(r.other, sent); err != nil {
			t.Fatal(err)
		}
		if again := r.do(sent).(*vipkvpb.SendResponse); !again.Duplicate || r.conversation("u1").Unread != 0 || r.send("u0") != 4 {
			t.Errorf("the other leader's Send was missed; its retry got %v", again)
		}
	})
	for fault := txntest.Fault(1); fault <= 3; fault++ {
		t.Run(fmt.Sprint("failed proposal ", fault), func(t *testing.T) {
			r := warm(t)
			sent := r.sendRequest("u0")
			r.fault = fault
			if _, err := r.try(r.exec, sent); err == nil {
				t.Fatal("the proposal has succeeded")
			}
			if again := r.do(sent).(*vipkvpb.SendResponse); again.Seq != 3 || r.send("u0") != 4 || r.conversation("u1").Unread != 4 {
				t.Errorf("the retry got %v", again)
			}
			r.checkIdle(t)
		})
	}
	t.Run("truncation between the cached head and the records", func(t *testing.T) {
		r := warm(t)
		r.counted.beforeView = func() { r.do(&vipkvpb.TruncateRequest{Stream: roomName(), BeforeSeq: 2}) }
		if page := r.do(&vipkvpb.ReadRequest{Stream: roomName()}).(*vipkvpb.ReadResponse); len(page.Records) != 1 || page.Head.FloorSeq != 2 {
			t.Errorf("read %v", page)
		}
	})
	t.Run("split before a write needs the store", func(t *testing.T) {
		r := warm(t)
		r.counted.beforeView = func() { r.engine.Split(proto.FirstUserRange, keys.Plain(tenant, nil)) }
		sent := r.sendRequest("stranger")
		sent.Stream = []byte("not cached")
		if _, err := r.try(r.exec, sent); rpcerr.RetryOf(err) != rpcerr.Elsewhere {
			t.Errorf("the Send got %v", err)
		}
	})
}

// The ids of a stream that has been quiet for longer than they are remembered are not read.
func TestQuietStreamNeedsNoIDs(t *testing.T) {
	r := newRoom(t, 0)
	add := &vipkvpb.AppendRequest{Stream: roomName(), Records: []*vipkvpb.Record{{ClientId: "a"}}}
	if _, err := r.try(r.other, add); err != nil {
		t.Fatal(err)
	}
	r.oracle.Advance(mvcc.RequestWindowMillis + mvcc.RequestAheadMillis + 1)
	if resp := r.do(add).(*vipkvpb.AppendResponse); resp.FirstSeq != 2 || r.counted.storeReads != (storeReads{1, 1, 1}) {
		t.Errorf("got %v after %+v", resp, r.counted.storeReads)
	}
}

var errUnreadable = errors.New("unreadable")

// unreadableEngine has iterators that find nothing, and say why when they are closed.
type unreadableEngine struct{ txn.Engine }
type unreadableView struct{ storage.View }
type unreadableIter struct{ storage.Iter }

func (e unreadableEngine) NewView() storage.View { return unreadableView{e.Engine.NewView()} }

func (v unreadableView) NewIter(o storage.IterOptions) (storage.Iter, error) {
	it, err := v.View.NewIter(o)
	return unreadableIter{it}, err
}

func (unreadableIter) SeekGE([]byte) bool       { return false }
func (unreadableIter) SeekPrefixGE([]byte) bool { return false }
func (i unreadableIter) Close() error           { return errors.Join(errUnreadable, i.Iter.Close()) }

func TestFailedReadDoesNotPassForAMissingMember(t *testing.T) {
	var cached, plain *txn.Executor
	r := newRoom(t, 2, func(c *txn.Config) {
		broken := *c
		broken.Engine = unreadableEngine{c.Engine}
		cached = txn.NewExecutor(broken)
		broken.NewestBytes, broken.StreamBytes, broken.PageBytes = 0, 0, 0
		plain = txn.NewExecutor(broken)
	})
	for _, e := range []*txn.Executor{cached, plain} {
		if _, err := r.try(e, &vipkvpb.HistoryRequest{Stream: roomName(), User: "u1"}); !errors.Is(err, errUnreadable) {
			t.Errorf("the error is %v", err)
		}
	}
}
