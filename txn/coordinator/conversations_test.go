package coordinator_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const otherRoom = "zoo"

// newRooms returns a world in which ada is a member of two rooms. Each room, the keys a, b and c, and each list of the index lie
// in a range of their own.
func newRooms(t *testing.T) *world {
	w := newChat(t)
	w.splitAt(keys.Plain(tenant, nil))
	w.splitBefore(room)
	w.splitBefore(otherRoom)
	second := join(2, "ada")
	second.Stream = []byte(otherRoom)
	w.setMembers(second)
	w.commit(write(3, "abc", "1"))
	synctest.Wait()
	return w
}

func sending(r *vipkvpb.CommitRequest, user string, rooms ...string) *vipkvpb.CommitRequest {
	for _, name := range rooms {
		r.Sends = append(r.Sends, &vipkvpb.SendRequest{Stream: []byte(name), User: user, Body: []byte("x")})
	}
	return r
}

func joining(r *vipkvpb.CommitRequest, user string, rooms ...string) *vipkvpb.CommitRequest {
	for _, name := range rooms {
		r.MemberChanges = append(r.MemberChanges, &vipkvpb.SetMembersRequest{Stream: []byte(name), Set: []*vipkvpb.Member{{User: user}}})
	}
	return r
}

// state describes the keys, the rooms with their members' cursors and notices and the replies to their first records, and the length
// of bob's inbox.
func (w *world) state() string {
	text := w.readAll()
	for _, name := range []string{room, otherRoom} {
		text += " " + name + ":" + w.bodies(name)
		for _, m := range answer[*vipkvpb.MembersResponse](w, &vipkvpb.MembersRequest{Stream: []byte(name), States: true}).Members {
			text += fmt.Sprintf(",%s@%d", m.User, m.ReadSeq)
			for _, n := range m.State.GetNotices() {
				text += fmt.Sprintf("!%d", n.Seq)
			}
		}
		roots := []uint64{1}
		search := &internalpb.RecordSearch{Stream: []byte(name), Reverse: true, NarrowTo: roots, Spans: []*internalpb.SeqSpan{{Lo: 1, Hi: 100}}}
		for ; len(search.Spans) > 0; search.NarrowTo = nil {
			resp := answer[*internalpb.RepliesResponse](w, &internalpb.RepliesRequest{Search: search, Roots: roots})
			for _, thread := range resp.Threads {
				text += strings.Repeat("+reply", int(thread.Replies))
			}
			search.Spans = resp.Spans
		}
	}
	return fmt.Sprint(text, " ", len(answer[*internalpb.IndexResponse](w, &internalpb.IndexRequest{User: "bob"}).Entries))
}

const stateBefore = "111 room:,ada@0 zoo:,ada@0 0"

type conversationCase struct {
	name    string
	request func() *vipkvpb.CommitRequest
	after   string
}

func conversationCases() []conversationCase {
	return []conversationCase{
		{"send and keys", func() *vipkvpb.CommitRequest { return sending(write(9, "ba", "2"), "ada", room) },
			"221 room:x,ada@2 zoo:,ada@0 0"},
		{"send after a read", func() *vipkvpb.CommitRequest { return given(sending(write(9, "", ""), "ada", room), "d", 0) },
			"111 room:x,ada@2 zoo:,ada@0 0"},
		{"remembered send, checked at the commit", func() *vipkvpb.CommitRequest {
			r := checked(sending(write(9, "a", "2"), "ada", room), "d", 0)
			r.Sends[0].ClientId, r.Sends[0].RememberMs = "id", time.Hour.Milliseconds()
			return r
		}, "211 room:x,ada@2 zoo:,ada@0 0"},
		{"two sends", func() *vipkvpb.CommitRequest { return sending(write(9, "", ""), "ada", room, otherRoom) },
			"111 room:x,ada@2 zoo:x,ada@2 0"},
		{"members and keys", func() *vipkvpb.CommitRequest { return joining(write(9, "c", "2"), "bob", otherRoom, room) },
			"112 room:,ada@0,bob@0 zoo:,ada@0,bob@0 2"},
		{"a new member sends", func() *vipkvpb.CommitRequest {
			return appending(sending(joining(write(9, "", ""), "bob", room), "bob", room), "s", "", "y")
		}, "111 room:x,ada@0,bob@2 zoo:,ada@0 1"},
		{"replies that mention a new member", func() *vipkvpb.CommitRequest {
			r := sending(joining(write(9, "a", "2"), "bob", room, otherRoom), "ada", room, otherRoom)
			r.Sends[0].Options = &vipkvpb.SendOptions{Labels: []string{"thread:1"}, Notify: []string{"bob"}}
			r.Sends[1].Options = &vipkvpb.SendOptions{Labels: []string{"thread:1"}, Followers: []string{"bob"}}
			return r
		}, "211 room:x,ada@2,bob@0!2+reply zoo:x,ada@2,bob@0!2+reply 2"},
		{"a reply that commits at its head", func() *vipkvpb.CommitRequest {
			r := sending(write(9, "a", "2"), "ada", room)
			r.Sends[0].Options = &vipkvpb.SendOptions{Labels: []string{"thread:1"}}
			return r
		}, "211 room:x,ada@2+reply zoo:,ada@0 0"},
	}
}

// The coordinator fails at each of its commands, and that command arrives much later. All happens or nothing, and a retry
// has the same result.
func TestCoordinatorDiesWhileItSends(t *testing.T) {
	for _, c := range conversationCases() {
		outcomes := map[string]bool{}
		for n, survived := 2, false; !survived && !t.Failed(); n++ {
			synctest.Test(t, func(t *testing.T) {
				w, r := newRooms(t), c.request()
				d := &dying{world: w, answered: n%2 == 1, left: n / 2}
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				coordinator := w.coordinator(d)
				first, err := coordinator.Commit(ctx, tenant, r)
				coordinator.Drain()
				got := w.state()
				for _, cmd := range d.late {
					_, _ = w.Send(t.Context(), cmd)
				}
				// A transaction whose only lock was under way has met nobody who could abort it.
				later := w.state()
				if got != stateBefore && got != c.after || later != got && later != c.after || err == nil && got != c.after {
					t.Fatalf("%s, case %d: %q, then %q, after %v", c.name, n, got, later, err)
				}
				again := w.commit(r)
				if again.Duplicate != (later == c.after) || err == nil && again.Version != first.Version || w.state() != c.after {
					t.Fatalf("%s, case %d: the retry gets %v after %v, and leaves %q", c.name, n, again, first, w.state())
				}
				for _, sent := range again.Sent {
					if sent.Seq != 2 || sent.Version != again.Version || sent.Duplicate != again.Duplicate {
						t.Errorf("%s, case %d: %v", c.name, n, again)
					}
				}
				answer[*internalpb.IndexResponse](w, &internalpb.IndexRequest{User: "bob", Left: true})
				w.awaitUnlocked("d")
				w.checkClean()
				outcomes[got], survived = true, d.left > 0
			})
		}
		if len(outcomes) != 2 {
			t.Errorf("%s: only %v", c.name, outcomes)
		}
	}
}

func TestRepeatedCommandsSendOnce(t *testing.T) {
	for _, c := range conversationCases() {
		synctest.Test(t, func(t *testing.T) {
			w := newRooms(t)
			coordinator := w.coordinator(&echoing{world: w})
			resp, err := coordinator.Commit(t.Context(), tenant, c.request())
			coordinator.Drain()
			if got := w.state(); err != nil || resp.Duplicate || got != c.after {
				t.Errorf("%s: %q after %v, %v", c.name, got, resp, err)
			}
		})
	}
}

// The manual states these rounds of replication, and whether the room is locked (C8, C11).
func TestRoundsOfATransactionWithASend(t *testing.T) {
	want := []string{"2 false", "2 false", "3 true", "2 true", "4 true", "3 true", "4 true", "2 false"}
	for i, c := range conversationCases() {
		synctest.Test(t, func(t *testing.T) {
			w := newRooms(t)
			const round = 100 * time.Millisecond
			locked, began := false, time.Now()
			coordinator := w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
				if cmd.Kind == mvcc.KindWrite {
					time.Sleep(round)
				}
				if r, ok := cmd.Message.(*internalpb.PrewriteRequest); ok && mvcc.HasConversations(r.Part) && r.CommitAbove == 0 {
					locked = true
				}
				return nil
			}})
			_, err := coordinator.Commit(t.Context(), tenant, c.request())
			if got := fmt.Sprint(int(time.Since(began)/round), locked); err != nil || got != want[i] {
				t.Errorf("%s: %s, %v", c.name, got, err)
			}
			coordinator.Drain()
		})
	}
}

// hanging lets the commands of a range hang, from the given one of all commands on.
type hanging struct {
	*world
	key []byte
	mu  sync.Mutex
	n   int
}

func (h *hanging) Send(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
	h.mu.Lock()
	h.n--
	hangs := h.n < 0 && h.engine.RangeOf(cmd.Route.Key) == h.engine.RangeOf(h.key)
	h.mu.Unlock()
	if hangs {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return h.world.Send(ctx, cmd)
}

// The range of a key that the transaction writes or reads hangs from each command on. The room goes on (C8).
func TestRoomDoesNotWaitForTheRangeOfAKey(t *testing.T) {
	for _, c := range conversationCases()[:3] {
		for n := range 10 {
			synctest.Test(t, func(t *testing.T) {
				w := newRooms(t)
				coordinator := w.coordinator(&hanging{world: w, key: keys.Plain(tenant, []byte{"ad"[n%2]}), n: n / 2})
				var committing sync.WaitGroup
				committing.Go(func() { _, _ = coordinator.Commit(t.Context(), tenant, c.request()) })
				waited := time.Duration(0)
				for range 20 {
					time.Sleep(time.Second / 4)
					began := time.Now()
					answer[*vipkvpb.SendResponse](w, &vipkvpb.SendRequest{Stream: []byte(room), User: "ada"})
					waited += time.Since(began)
				}
				if committing.Wait(); waited > time.Second {
					t.Errorf("%s, case %d: the room has waited for %v", c.name, n, waited)
				}
				coordinator.Drain()
			})
		}
	}
}

func TestRefusedSendWritesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newRooms(t)
		_, err := w.whole.Commit(t.Context(), tenant, sending(joining(write(9, "abc", "2"), "bob", room), "bob", room, otherRoom))
		if !errors.As(err, new(*rpcerr.NotMemberError)) {
			t.Errorf("a stranger's send: %v", err)
		}
		// The error has the client's index of a condition on members, which follows those of the others.
		r := given(sending(joining(write(10, "a", "2"), "bob", otherRoom), "ada", room), "d", 0)
		r.MemberConditions = []*vipkvpb.ConversationCondition{{Stream: []byte(otherRoom), User: "bob"}, {Stream: []byte(room), User: "bob"},
			{Stream: []byte(otherRoom), User: "cy"}, {Stream: []byte(room), User: "ada"}}
		_, err = w.whole.Commit(t.Context(), tenant, r)
		if failed, ok := errors.AsType[*rpcerr.ConditionFailedError](err); !ok || failed.Index != 4 {
			t.Errorf("a false condition: %v", err)
		}
		if got := w.state(); got != stateBefore {
			t.Error(got)
		}
		w.checkClean()
	})
}

// A send that has found no ban races with the ban. It commits before the ban, or not at all.
func TestSendNeverFollowsTheBanThatItHasChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, sent := newRooms(t), 0
		slow := w.coordinator(intercepted{w, func(*mvcc.Command) error { time.Sleep(2 * time.Millisecond); return nil }})
		const races = 40
		for i := range uint64(races) {
			ban, r := fmt.Sprint("ban", i), sending(write(100+i, "", ""), "ada", room)
			if given(r, ban, 0); i%2 == 1 {
				checked(r, ban, 0)
			}
			var banned uint64
			var moderator sync.WaitGroup
			moderator.Go(func() {
				time.Sleep(time.Duration(i/2) * time.Millisecond / 2)
				banned = answer[*vipkvpb.PutResponse](w, &vipkvpb.PutRequest{Key: []byte(ban)}).Version
			})
			resp, err := slow.Commit(t.Context(), tenant, r)
			if moderator.Wait(); err != nil && !errors.As(err, new(*rpcerr.ConditionFailedError)) || resp.GetVersion() > banned {
				t.Fatalf("race %d: the ban is from %d, and the send gets %v, %v", i, banned, resp, err)
			}
			sent += len(resp.GetSent())
		}
		if stored := len(w.bodies(room)); stored != sent || sent == 0 || sent == races {
			t.Errorf("%d of %d sends have won, and %d are stored", sent, races, stored)
		}
		slow.Drain()
	})
}

func TestRemovalInATransactionCommitsAfterTheLeaseOfAnEdit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newRooms(t)
		for range 2 {
			answer[*vipkvpb.SendResponse](w, &vipkvpb.SendRequest{Stream: []byte(room), User: "ada", Body: make([]byte, 17<<10)})
		}
		w.splitAt(keys.StreamRecord(tenant, []byte(room), 3))
		recall := &vipkvpb.AmendRequest{Stream: []byte(room), User: "ada", Seq: 2, Redact: true}
		until := answer[*internalpb.EditResponse](w, &internalpb.EditRequest{Amend: recall}).Until
		r := sending(write(9, "a", "2"), "ada", otherRoom)
		r.MemberChanges = []*vipkvpb.SetMembersRequest{{Stream: []byte(room), Remove: []string{"ada"}}}
		if removed := w.commit(r); removed.Version <= until {
			t.Errorf("the removal at %d precedes the end of the lease, %d", removed.Version, until)
		}
		w.checkClean()
	})
}

// One transaction adds a user to many conversations. Each takes a place in the inbox, and an abort gives them all back.
func TestTransactionsCountEachJoinOfAUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, id := newRooms(t), uint64(100)
		enter := func(n int, refused bool) error {
			id++
			r := write(id, "a", "2")
			for i := range n {
				joining(r, "bob", fmt.Sprint("r", id, "/", i)).MemberChanges[i].Record = &vipkvpb.Record{}
			}
			if refused {
				sending(r, "stranger", otherRoom)
			}
			_, err := w.whole.Commit(t.Context(), tenant, r)
			synctest.Wait()
			return err
		}
		for i := range mvcc.MaxConversations / 125 {
			if i%40 == 1 && !errors.As(enter(100, true), new(*rpcerr.NotMemberError)) {
				t.Fatal("a stranger has sent")
			}
			if err := enter(125, false); err != nil {
				t.Fatalf("after %d conversations: %v", i*125, err)
			}
		}
		if err := enter(1, false); !errors.As(err, new(*rpcerr.TooLargeError)) {
			t.Errorf("a full inbox: %v", err)
		}
		w.checkClean()
	})
}
