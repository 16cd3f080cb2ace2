package online

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// shelf is an InboxStore for one user, which notes the streams that are read.
type shelf struct {
	joined  map[string]proto.Timestamp
	read    [][]byte
	between func() // if set, it runs after the entries, before the index
}

func (s *shelf) EntriesAndJoined(
	ctx context.Context, user string, streams [][]byte, after proto.Timestamp,
) (all []*internalpb.InboxEntry, names [][]byte, err error) {
	s.read = nil
	if all, err = s.Entries(ctx, user, streams); s.between != nil {
		s.between()
	}
	for name, at := range s.joined {
		if at > after {
			names = append(names, []byte(name))
		}
	}
	return all, names, err
}

func (s *shelf) Entries(_ context.Context, _ string, streams [][]byte) (all []*internalpb.InboxEntry, _ error) {
	s.read = append(s.read, streams...)
	for _, name := range streams {
		e := &internalpb.InboxEntry{}
		if all = append(all, e); s.joined[string(name)] != 0 {
			e.Conversation = in(string(name), 1, 1)
		}
	}
	return all, nil
}

func (w *world) openInbox() *Inbox {
	inbox, err := w.OpenInbox(w.Context(), 1, Budgets{w, w}, "ada")
	if err != nil {
		w.Fatal(err)
	}
	return inbox
}

func TestAWaitReadsOnlyWhatHasChanged(t *testing.T) {
	inWorld(t, func(w *world) {
		store, at := &shelf{joined: map[string]proto.Timestamp{"a": 1, "b": 1, "c": 1}}, proto.Timestamp(0)
		call := func(want string) {
			t.Helper()
			inbox := w.openInbox()
			defer inbox.Close()
			woken, waitErr := inbox.Wait(w.Context(), at)
			at += 10
			all, _, err := inbox.Read(w.Context(), store, at)
			if got := fmt.Sprintf("woken %t, read %s of %d", woken, store.read, len(all)); got != want || err != nil || waitErr != nil {
				t.Errorf("at %d: got %q, %v, %v; want %q", at, got, waitErr, err, want)
			}
		}
		marks := func(user string, version uint64) *vipkvpb.Change {
			return &vipkvpb.Change{Kind: vipkvpb.ChangeKind_CHANGE_KIND_CURSOR, Key: []byte("a"), Version: version, Member: &vipkvpb.Member{User: user}}
		}
		call("woken false, read [a b c] of 3")
		w.publish(marks("bob", 11), message("other", 12))
		call("woken false, read [] of 3")
		w.publish(marks("ada", 21), joins("bob", "b", 22))
		call("woken true, read [a b] of 3")
		store.joined["d"], store.joined["a"] = 31, 0
		w.publish(joins("ada", "d", 31), leaves("ada", "a", 32))
		call("woken true, read [a d] of 3")

		w.ahead, store.joined["e"] = []*vipkvpb.Change{message("c", 41), message("a", 42)}, 43 // the feed is behind
		call("woken false, read [c e] of 4")
		w.publish(w.ahead...)
		call("woken false, read [] of 4")

		store.joined["b"], store.between = 0, func() { store.joined["b"] = 62 } // ada returns during the read
		w.publish(leaves("ada", "b", 61), message("e", 63))
		call("woken true, read [b e b] of 4")
		w.publish(message("b", 71))
		call("woken true, read [b] of 4")
		<-time.After(2 * keepSmall)
	})
}

func TestWaitsEndWithTheirReasons(t *testing.T) {
	inWorld(t, func(w *world) {
		inbox := w.openInbox()
		defer inbox.Close()
		w.budget.Store(w.charged.Load() + entryBytes + 10)
		if _, _, err := inbox.Read(w.Context(), &shelf{joined: map[string]proto.Timestamp{"a": 1, "b": 1}}, 10); !rpcerr.IsTooManyWatches(err) {
			t.Errorf("without room: %v", err)
		}
		w.publish()
		if _, err := inbox.Wait(w.Context(), 10); err == nil || err.Error() != "no leader" {
			t.Errorf("after the feed's end: %v", err)
		}
	})
}

// Each call of Unwant may start a call to a store, so a simulation repeats only if their order does.
func TestInboxesGiveUpTheirStreamsInAFixedOrder(t *testing.T) {
	inWorld(t, func(w *world) {
		var want []string
		for user := range 20 {
			store := &shelf{joined: map[string]proto.Timestamp{}}
			for room := range 20 {
				name := fmt.Sprintf("%02d/%02d", user, room)
				store.joined[name], want = 1, append(want, name)
			}
			inbox, err := w.OpenInbox(w.Context(), 1, Budgets{w, w}, fmt.Sprintf("%02d", user))
			if err != nil {
				t.Fatal(err)
			}
			defer inbox.Close()
			if _, _, err := inbox.Read(w.Context(), store, 10); err != nil {
				t.Fatal(err)
			}
		}
		w.changes <- nil
		synctest.Wait()
		if !slices.Equal(w.dropped, want) {
			t.Errorf("gave up %v", w.dropped)
		}
	})
}

func TestWatchesSyncAgainWhenAllNodesKnowANewRole(t *testing.T) {
	inWorld(t, func(w *world) {
		c := w.open(0, "ada")
		c.expect("[1] sync 10")
		w.rights.Store(7)
		c.Review(func(string) error { return nil })
		for _, want := range [][]string{{"[1] sync 10"}, {"[1] sync 10"}, nil} {
			c.expect(want...)
			<-time.After(settleTime)
		}
	})
}
