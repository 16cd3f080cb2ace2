package online

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/kv/gateway/watch"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// world is a Service for one tenant, whose changes and conversations the test supplies. Its watches begin at version 10.
type world struct {
	*testing.T
	*Service
	changes chan []*vipkvpb.Change // nil makes the watch fail
	read    func(user string) []*vipkvpb.Conversation
	version version.Version
	ahead   []*vipkvpb.Change // not yet published
	wanted  map[string]int    // guarded by tenant.mu
	dropped []string          // the calls of Unwant, in their order; guarded by tenant.mu

	charged, budget, watching atomic.Int64
	rights                    atomic.Uint64
}

func inWorld(t *testing.T, story func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, changes: make(chan []*vipkvpb.Change), version: version.Push, wanted: map[string]int{},
			read: func(string) []*vipkvpb.Conversation { return []*vipkvpb.Conversation{in("room", 1, 5)} }}
		w.budget.Store(1 << 30)
		w.Service = New(Config{Registerer: prometheus.NewRegistry(), ClusterVersion: func() version.Version { return w.version },
			Now: func(context.Context) (proto.Timestamp, error) { return 10, nil },
			Watch: func(context.Context, proto.TenantID, watch.Budget) (Changes, Tokens, error) {
				w.watching.Add(1)
				return source{w}, tokens{}, nil
			},
			Store: func(proto.TenantID) Store { return &loaded{world: w} }})
		t.Cleanup(func() { // after those of the sessions
			synctest.Wait()
			if w.charged.Load() != 0 || w.watching.Load() != 0 || w.Users() != 0 || len(w.tenants) != 0 {
				t.Errorf("left: %d bytes, %d feeds, %d users, %d tenants", w.charged.Load(), w.watching.Load(), w.Users(), len(w.tenants))
			}
			if len(w.wanted) != 0 {
				t.Errorf("still wanted: %v", w.wanted)
			}
			w.Close()
		})
		story(w)
	})
}

type tokens struct{}

func (tokens) Of(user string, _ uint64, at proto.Timestamp) []byte {
	return fmt.Append(nil, user, "@", uint64(at))
}

func (tokens) At(user string, _ uint64, token []byte) (at proto.Timestamp) {
	_, _ = fmt.Sscanf(string(token), user+"@%d", &at)
	return at
}

// loaded is the Store of one load. It has what world.read returns.
type loaded struct {
	*world
	entries []*internalpb.InboxEntry
}

func (l *loaded) Joined(_ context.Context, user string, _ proto.Timestamp) (names [][]byte, _ error) {
	for _, c := range l.read(user) {
		names, l.entries = append(names, c.Stream), append(l.entries, &internalpb.InboxEntry{Conversation: c, Changed: 5})
	}
	return names, nil
}

func (l *loaded) Entries(context.Context, string, [][]byte) ([]*internalpb.InboxEntry, error) {
	return l.entries, nil
}

type source struct{ *world }

func (s source) Next(ctx context.Context) ([]*vipkvpb.Change, proto.Timestamp, error) {
	select {
	case changes := <-s.changes:
		if changes == nil {
			return nil, 0, errors.New("no leader")
		}
		return changes, proto.Timestamp(changes[len(changes)-1].Version), nil
	case <-ctx.Done():
		return nil, 0, ctx.Err()
	}
}

func (s source) LookAhead(context.Context, [][]byte, proto.Timestamp, proto.Timestamp) ([]*vipkvpb.Change, [][]byte) {
	return s.ahead, nil
}

func (s source) Want(stream string) { s.wanted[stream]++ }

func (s source) Unwant(stream string) {
	s.dropped = append(s.dropped, stream)
	if s.wanted[stream]--; s.wanted[stream] == 0 {
		delete(s.wanted, stream)
	}
}

func (s source) AwaitWanted(context.Context, [][]byte) error { return nil }

func (s source) Close() { s.watching.Add(-1) }

func (w *world) Take(n int) error {
	if w.charged.Add(int64(n)) > w.budget.Load() {
		w.Release(n)
		return rpcerr.TooManyWatches()
	}
	return nil
}

func (w *world) Release(n int)        { w.charged.Add(-int64(n)) }
func (w *world) AddWatch(n int) error { return w.Take(n) }
func (w *world) RemoveWatch(n int)    { w.Release(n) }

func (w *world) publish(changes ...*vipkvpb.Change) {
	w.changes <- changes
	synctest.Wait()
}

type call struct {
	*Session
	w *world
}

// open returns a call that watches the inboxes of the users, with the ids 1, 2 and so on.
func (w *world) open(window uint32, users ...string) call {
	c := call{w.Open(1, Budgets{w, w}, Reader{Rights: w.rights.Load, Wake: func() {}, Bill: func(context.Context, int) error { return nil },
		Sees:     func(name []byte) bool { return string(name) != "hidden" },
		Describe: func(err error) *vipkvpb.WatchError { return &vipkvpb.WatchError{Message: err.Error()} }}), w}
	w.Cleanup(c.Close)
	for i, user := range users {
		if err := c.Start(w.Context(), &vipkvpb.WatchStart{Id: uint64(i + 1), WindowBytes: window}, user, nil); err != nil {
			w.Fatal(err)
		}
		if len(users) < 10 { // orders the first events
			synctest.Wait()
		}
	}
	synctest.Wait()
	return c
}

func (c call) take() (events []string) {
	for _, e := range c.Take() {
		text := fmt.Sprint(slices.Sorted(slices.Values(e.Ids)), " ", e.Error.GetMessage(), string(e.Token))
		if e.Sync {
			text += fmt.Sprint("sync ", e.Resolved)
		}
		if e.Unchanged {
			text += fmt.Sprintf(" unchanged %s", e.Conversations)
		}
		for _, change := range e.Changes {
			text += fmt.Sprintf("%s %d", change.Key, change.Version)
		}
		events = append(events, text)
	}
	return events
}

func (c call) expect(want ...string) {
	c.w.Helper()
	if got := c.take(); !slices.Equal(got, want) {
		c.w.Errorf("\n got %q\nwant %q", got, want)
	}
}

func in(stream string, firstSeq, version uint64) *vipkvpb.Conversation {
	return &vipkvpb.Conversation{Stream: []byte(stream), Member: &vipkvpb.Member{FirstSeq: firstSeq, Version: version}}
}

func record(kind vipkvpb.ChangeKind, stream string, version, seq uint64) *vipkvpb.Change {
	return &vipkvpb.Change{Kind: kind, Key: []byte(stream), Version: version, Record: &vipkvpb.Record{Seq: seq}}
}

func message(stream string, version uint64) *vipkvpb.Change {
	return record(vipkvpb.ChangeKind_CHANGE_KIND_APPEND, stream, version, version)
}

func joins(user, stream string, version uint64) *vipkvpb.Change {
	return &vipkvpb.Change{Kind: vipkvpb.ChangeKind_CHANGE_KIND_MEMBER, Key: []byte(stream), Version: version,
		Member: &vipkvpb.Member{User: user, FirstSeq: version, Version: version}}
}

func leaves(user, stream string, version uint64) *vipkvpb.Change {
	c := joins(user, stream, version)
	c.Removed = true
	return c
}

func TestAMessageGoesToEachCallOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		one, two := w.open(0, "ada", "bob", "ada"), w.open(0, "cy")
		one.expect("[1] sync 10", "[2] sync 10", "[3] sync 10")
		cursor := joins("ada", "room", 12)
		cursor.Kind = vipkvpb.ChangeKind_CHANGE_KIND_CURSOR
		w.publish(message("room", 9), message("room", 11), message("other", 11), cursor, joins("bob", "hidden", 13), message("hidden", 14))
		one.expect("[1 2 3] room 11", "[1 3] room 12")
		two.expect("[1] sync 10", "[1] room 11")
		if w.Users() != 3 || w.watching.Load() != 1 {
			t.Errorf("%d users on %d feeds", w.Users(), w.watching.Load())
		}
		<-time.After(tokenInterval)
		two.expect("[1] cy@14")
		<-time.After(tokenInterval)
		two.expect()
	})
}

func TestTokensAreSpreadLikeTheChanges(t *testing.T) {
	inWorld(t, func(w *world) {
		w.read = func(user string) []*vipkvpb.Conversation {
			return []*vipkvpb.Conversation{in(user, 1, 5), in("all", 1, 5)}
		}
		names := users(1000)
		c := w.open(0, names...)
		c.Take()
		most, tokens := 0, 0
		take := func() {
			n := len(slices.DeleteFunc(c.Take(), func(e *vipkvpb.WatchEvent) bool { return len(e.Token) == 0 }))
			most, tokens = max(most, n), tokens+n
		}
		for i := range 2 * len(names) {
			if i < len(names) {
				w.publish(message(names[i], uint64(11+i)))
			}
			<-time.After(tokenInterval / time.Duration(len(names)))
			take()
		}
		if most != 1 || tokens != len(names) {
			t.Errorf("%d tokens, and %d at once", tokens, most)
		}
		w.publish(message("all", 2000))
		<-time.After(tokenInterval)
		for range 10 {
			take()
		}
		if most != takeTokens || tokens != 2*len(names) {
			t.Errorf("after a message to all: %d tokens, and %d at once", tokens, most)
		}
	})
}

func TestAUserGetsTheChangesOfTheMembership(t *testing.T) {
	inWorld(t, func(w *world) {
		c := w.open(0, "ada")
		const edit = vipkvpb.ChangeKind_CHANGE_KIND_REPLACE
		w.publish(message("new", 11), joins("ada", "new", 12), message("new", 12), record(edit, "new", 13, 11), record(edit, "new", 14, 12),
			leaves("bob", "new", 15), leaves("ada", "new", 16), message("new", 16), leaves("ada", "new", 17))
		c.expect("[1] sync 10", "[1] new 12", "[1] new 12", "[1] new 14", "[1] new 16")

		erased := leaves("ada", "room", 19) // it has replaced a removal, perhaps from before the message
		erased.Erased = true
		w.publish(message("room", 18), erased)
		c.expect("[1] room 19")
	})
}

// An erasure deletes the removal before it, so a round that lags lacks that removal.
func TestAnErasedUserGetsNothingAfterTheLostRemoval(t *testing.T) {
	erasure := func(user, stream string, version uint64, announced bool) *vipkvpb.Change {
		c := leaves(user, stream, version)
		c.Erased, c.Removed = true, !announced
		return c
	}
	inWorld(t, func(w *world) {
		c := w.open(0, "ada", "bob")
		c.expect("[1] sync 10", "[2] sync 10")
		w.publish(message("room", 12), erasure("ada", "room", 13, true))
		w.publish(message("room", 14), &vipkvpb.Change{Kind: vipkvpb.ChangeKind_CHANGE_KIND_TRUNCATE, Key: []byte("room"), Version: 15})
		w.publish(erasure("ada", "room", 16, false), joins("ada", "room", 17), message("room", 17))
		c.expect("[2] room 12", "[2] room 14", "[2] room 15", "[1] room 16", "[1] room 17", "[1 2] room 17")

		// The join is from a page that was read before the erasure. A catch-up may have read it too, so the removal is sent.
		w.publish(joins("ada", "brief", 18), message("brief", 20), erasure("ada", "brief", 21, false))
		c.expect("[1] brief 21")

		answer := make(chan []*vipkvpb.Conversation)
		w.read = func(string) []*vipkvpb.Conversation { return <-answer }
		loading := w.open(0, "cy")
		w.publish(erasure("cy", "room", 22, true))
		answer <- []*vipkvpb.Conversation{in("room", 1, 5)}
		synctest.Wait()
		w.publish(message("room", 23))
		loading.expect("[1] sync 22")
	})
}

func TestTheLaterOfReadAndFeedDecidesAtTheStart(t *testing.T) {
	inWorld(t, func(w *world) {
		answer := make(chan []*vipkvpb.Conversation)
		w.read = func(string) []*vipkvpb.Conversation { return <-answer }
		c := w.open(0, "ada")
		w.publish(joins("ada", "joined", 6), leaves("ada", "left", 7), leaves("ada", "back", 8), message("joined", 12))
		answer <- []*vipkvpb.Conversation{in("left", 1, 5), in("back", 9, 9), in("ahead", 9, 9)}
		synctest.Wait()
		w.publish(leaves("ada", "ahead", 8), joins("ada", "ahead", 9), message("back", 11),
			message("joined", 13), message("left", 13), message("back", 13), message("ahead", 13))
		c.expect("[1] sync 12", "[1] joined 13", "[1] back 13", "[1] ahead 13")
	})
}

func TestAFullWindowEndsWithASync(t *testing.T) {
	inWorld(t, func(w *world) {
		c := w.open(1, "ada")
		w.publish(message("room", 11), message("room", 12), leaves("ada", "room", 13), joins("ada", "new", 14))
		c.expect("[1] sync 10", "[1] room 11")
		c.expect()
		c.Credit(1, 1000)
		c.expect("[1] sync 14")
		w.publish(message("room", 15), message("new", 16))
		c.expect("[1] new 16")
	})
}

func TestACallThatIsNotReadCostsBoundedMemoryAndDelaysNoOther(t *testing.T) {
	inWorld(t, func(w *world) {
		stopped, reading := w.open(0, "ada"), w.open(0, "bob")
		reading.expect("[1] sync 10")
		for v := uint64(11); v <= 100; v++ {
			large := message("room", v)
			large.Record.Body = make([]byte, 1<<20)
			w.publish(large)
			reading.expect(fmt.Sprint("[1] room ", v))
		}
		if n := w.charged.Load(); n > outboxBytesMax+2<<20 {
			t.Errorf("%d bytes are held", n)
		}
		got := slices.Concat(stopped.take(), stopped.take(), stopped.take(), stopped.take(), stopped.take())
		if want := "[1] sync 10,[1] room 11,[1] room 12,[1] room 13,[1] room 14,[1] sync 100"; strings.Join(got, ",") != want {
			t.Errorf("got %q", got)
		}
	})
}

// Each user's browser has a call of its own, and a hundred of them stop reading.
func TestManyCallsThatAreNotReadLeaveRoomForOthers(t *testing.T) {
	inWorld(t, func(w *world) {
		w.budget.Store(128 << 20)
		for _, user := range users(100) {
			w.open(0, user)
		}
		reading := w.open(0, "bob")
		reading.expect("[1] sync 10")
		for v := uint64(11); v <= 100 && !w.Failed(); v++ {
			large := message("room", v)
			large.Record.Body = make([]byte, 64<<10)
			w.publish(large)
			reading.expect(fmt.Sprint("[1] room ", v))
		}
	})
}

func TestAStormOfStartsReadsAFewUsersAtATime(t *testing.T) {
	inWorld(t, func(w *world) {
		var reading atomic.Int32
		release := make(chan struct{})
		w.read = func(string) []*vipkvpb.Conversation {
			reading.Add(1)
			<-release
			return nil
		}
		c := w.open(0, users(100)...)
		if n := reading.Load(); n != loadersMax {
			t.Errorf("%d reads", n)
		}
		c.Cancel(1)
		c.Cancel(100)
		close(release)
		synctest.Wait()
		if events := c.take(); len(events) != 98 || reading.Load() != 99 {
			t.Errorf("%d watches have begun after %d reads", len(events), reading.Load())
		}
	})
}

func TestWatchesEndWithTheirReasons(t *testing.T) {
	inWorld(t, func(w *world) {
		w.version = version.Push - 1
		if got := w.open(0, "ada").take(); len(got) != 1 || !strings.Contains(got[0], "a watch of an inbox") {
			t.Errorf("below the gate: %q", got)
		}
		w.version = version.Push
		c := w.open(0, "ada", "bob")
		c.expect("[1] sync 10", "[2] sync 10")
		c.Review(func(user string) error { return map[string]error{"bob": errors.New("denied")}[user] })
		c.expect("[2] denied", "[1] sync 10")

		w.budget.Store(w.charged.Load() + followerBytes + 10) // no room for a conversation
		w.open(0, "cy").expect("[1] " + rpcerr.TooManyWatches().Error())
		w.publish()
		c.expect("[1] no leader")
		w.budget.Store(1 << 20)
		w.open(0, "ada").expect("[1] sync 10")
	})
}

func users(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("user-%06d", i))
	}
	return names
}

// The costliest case is that no two users on the node share a conversation.
func TestMemoryOfAUser(t *testing.T) {
	inWorld(t, func(w *world) {
		const n = 10_000
		w.read = func(user string) (all []*vipkvpb.Conversation) {
			for i := range 10 {
				all = append(all, in(fmt.Sprint("room/", user, "/", i), 1, 5))
			}
			return all
		}
		heap := func() int64 {
			var m runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&m)
			return int64(m.HeapAlloc)
		}
		before := heap()
		for c := w.open(0, users(n)...); len(c.Take()) > 0; {
		}
		used, charged := (heap()-before)/n, w.charged.Load()/n
		if t.Logf("a user in 10 conversations takes %d bytes, and is charged %d", used, charged); used > charged || charged > 4<<10 {
			t.Error("that is too much")
		}
	})
}
