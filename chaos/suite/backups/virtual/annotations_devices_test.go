package virtual_test

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// annotatedRoom is a copy of one conversation.
type annotatedRoom struct {
	Title       client.Annotation
	Bodies      map[uint64]string
	Annotations map[uint64][]client.Annotation
}

func newAnnotatedRoom() annotatedRoom {
	return annotatedRoom{Bodies: map[uint64]string{}, Annotations: map[uint64][]client.Annotation{}}
}

// annotatedDevice keeps a copy of its user's only conversation.
type annotatedDevice struct {
	state  client.FollowState
	room   annotatedRoom
	resets int
}

// take applies up to limit updates, or all if that is 0, and then stores and loads the state.
func (d *annotatedDevice) take(ctx context.Context, t *testing.T, updates iter.Seq2[client.Update, error], limit int) {
	for u, err := range updates {
		if err != nil {
			if ctx.Err() == nil {
				t.Error(err)
			}
			break
		}
		if u.Reset {
			d.room, d.resets = newAnnotatedRoom(), d.resets+1
		}
		maps.DeleteFunc(d.room.Bodies, func(seq uint64, _ string) bool { return seq < u.Head.FloorSeq })
		for _, r := range u.Records {
			d.room.Bodies[r.Seq] = string(r.Body)
		}
		d.room.Title = u.Annotation
		u.ApplyAnnotations(d.room.Annotations)
		if limit--; limit == 0 {
			break
		}
	}
	text, err := json.Marshal(d.state)
	if d.state = (client.FollowState{}); err != nil || json.Unmarshal(text, &d.state) != nil {
		t.Errorf("the state %s cannot be stored: %v", text, err)
	}
}

// Annotations are set, deleted and erased in a split stream. Some devices return only after the history has dropped the
// deletions. Without loading the conversation anew, each must equal a device that was live, and a fresh read.
func TestDeviceThatWasAwayHasTheAnnotationsOfALiveOne(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		const records = 12
		ctx, random, users := t.Context(), rand.New(rand.NewPCG(1, 2)), []string{"", "ada", "bob", "cy", "dee"}
		check := func(_ any, err error) { t.Helper(); must(t, err) }
		kept := map[string]string{} // by record and user: the values that outlast the truncation and the erasures
		annotate := func(user string, seq uint64, value string) {
			check(c.acme.Annotate(ctx, "room", user, seq, []byte(value), client.AnnotateOptions{}))
			key := fmt.Sprint(seq, "/", user)
			if kept[key] = value; value == "" || seq < 2 || user == "cy" || user == "dee" {
				delete(kept, key)
			}
		}
		check(c.acme.SetMembers(ctx, "room", client.MemberChanges{Record: &client.Record{},
			Set: []client.Member{{User: "ada"}, {User: "bob"}, {User: "cy"}, {User: "dee"}}}))
		for i := range records - 1 {
			check(c.acme.Send(ctx, "room", users[1+i%3], client.Record{Body: []byte("hi")}, client.SendOptions{}))
		}
		tenant, err := c.admin.GetTenant(ctx, "acme")
		must(t, err)
		check(c.admin.SplitRange(ctx, keys.StreamRecord(proto.TenantID(tenant.Id), []byte("room"), records/2)))
		// churn leaves the records 3, 4, 11 and 12 alone. Their sets change only by one deletion or erasure.
		churn := func() {
			for i := range 60 {
				user, seq := users[random.IntN(len(users))], []uint64{0, 1, 2, 5, 6, 7, 8, 9, 10}[random.IntN(9)]
				if seq == 0 {
					user = ""
				}
				annotate(user, seq, []string{"", "a", fmt.Sprint(i)}[random.IntN(3)])
			}
		}
		churn()
		for seq, user := range map[uint64]string{0: "", 3: "bob", 4: "dee", 11: "dee", 12: "bob"} {
			annotate(user, seq, "goes")
		}

		var live, flaky, syncs, follows annotatedDevice
		catchUp := func() {
			syncs.take(ctx, t, c.acme.Sync(ctx, "ada", &syncs.state.SyncState, client.SyncOptions{Annotations: true}), 0)
			behind, caughtUp := context.WithCancel(ctx)
			defer caughtUp()
			follows.take(behind, t, c.acme.FollowInbox(behind, "ada", &follows.state, client.FollowOptions{Annotations: true, OnLive: caughtUp}), 0)
		}
		catchUp()
		online, goOffline := context.WithCancel(ctx)
		var loops sync.WaitGroup
		defer func() { goOffline(); loops.Wait() }()
		for d, limit := range map[*annotatedDevice]int{&live: 0, &flaky: 3} {
			loops.Go(func() {
				for online.Err() == nil && !t.Failed() {
					d.take(online, t, c.acme.FollowInbox(online, "ada", &d.state, client.FollowOptions{Annotations: true}), limit)
				}
			})
		}
		time.Sleep(time.Second)

		churn()
		annotate("", 0, "")
		annotate("bob", 3, "")
		annotate("bob", 12, "")
		check(c.acme.Truncate(ctx, "room", 2))
		check(c.acme.SetMembers(ctx, "room", client.MemberChanges{Remove: []string{"dee"}}))
		check(c.acme.EraseUser(ctx, "cy", client.EraseOptions{}))
		check(c.acme.EraseUser(ctx, "dee", client.EraseOptions{}))
		end, err := c.acme.InboxPage(ctx, "ada", client.InboxOptions{Sync: true})
		must(t, err)
		time.Sleep(12 * time.Minute) // versions with request ids are kept for ten
		c.expectNoHistory(c.acme, end.At)
		goOffline()
		loops.Wait()
		catchUp()

		want, read := newAnnotatedRoom(), map[string]string{}
		for r, err := range c.acme.History(ctx, "room", "ada", client.HistoryOptions{Annotations: true}) {
			must(t, err)
			want.Bodies[r.Seq] = string(r.Body)
			for _, a := range r.Annotations {
				want.Annotations[r.Seq], read[fmt.Sprint(a.Seq, "/", a.User)] = r.Annotations, string(a.Value)
			}
		}
		if len(kept) == 0 || !maps.Equal(read, kept) {
			t.Errorf("the history has the annotations %v, want %v", read, kept)
		}
		for name, d := range map[string]annotatedDevice{"was live": live, "reconnects": flaky, "syncs": syncs, "follows": follows} {
			if !reflect.DeepEqual(d.room, want) || d.resets != 1 {
				t.Errorf("after %d resets, the device that %s has\n%v, want\n%v", d.resets, name, d.room, want)
			}
		}
	})
}
