package standby_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

var switches = flag.Int("switches", 9, "the switches of TestStory; it has a promotion for every four")

// switchTime is about how long a switch takes. The faults of a story are spread over it.
const switchTime = 450 * time.Millisecond

func TestStory(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a run without -short")
	}
	withWorld(t, 4, func(w *world) {
		reshape := func() {
			for range 3 {
				w.reshape(w.primary)
				w.reshape(w.standby)
				time.Sleep(rand.N(time.Second))
			}
		}
		l := w.startLoad()
		time.Sleep(3 * time.Second)
		during(w.add, rand.N(time.Second), w.killer(w.standby))
		get(w.primary.admin.RotateTenantKeys(w.Context(), tenant, ""))
		w.awaitRotation()
		for i := range *switches {
			if i%2 == 0 { // the ranges change while their journals are long
				w.eachLink(w.primary.Net.Cut)
			}
			reshape()
			w.eachLink(w.primary.Net.Heal)
			faults := []func(){w.killer(w.primary), w.killer(w.standby), w.cutLink}
			w.switchSides((time.Duration(i)*switchTime+rand.N(switchTime))/time.Duration(*switches), faults[i%len(faults)])
		}
		l.finish()
		for range *switches / 4 {
			l = w.startLoad()
			reshape()
			w.loseSite(l, w.killer(w.standby))
		}
		w.checkReplicas(w.primary)
		w.checkReplicas(w.standby)
	})
}

func TestLossOfASite(t *testing.T) {
	withWorld(t, 1, func(w *world) {
		get(w.primary.admin.SplitRange(w.Context(), keys.Plain(w.id(w.primary), account(4))))
		l := w.startLoad()
		w.add()
		w.switchSides(0, func() {})
		w.loseSite(l, func() {})
	})
}

func (w *world) awaitRotation() {
	for began := time.Now(); get(w.primary.admin.TenantKeys(w.Context(), tenant)).Rotation != nil; time.Sleep(time.Second) {
		if time.Since(began) > 5*patience {
			panic("the rotation does not end")
		}
	}
}

// switchSides switches with a fault, and checks that a request id and a sync token carry over.
func (w *world) switchSides(delay time.Duration, fault func()) {
	ctx := w.Context()
	w.join("quiet", "bob")
	w.join("device", "bob")
	token, id := get(w.c.InboxPage(ctx, "bob", client.InboxOptions{Sync: true})).Token, get(w.c.NewRequestID(ctx))
	send := func() client.Sent {
		return get(w.c.Send(ctx, "device", "bob", records(1)[0], client.SendOptions{RequestID: id}))
	}
	first, began := send(), time.Now()
	during(func() {
		persist(ctx, func() error {
			_, err := w.standby.admin.SwitchStandby(ctx, &vipkvpb.SwitchStandbyRequest{Tenants: choice()})
			return err
		})
		w.Logf("a switch with a fault after %v took %v", delay, time.Since(began))
	}, delay, fault)
	w.primary, w.standby = w.standby, w.primary
	w.awaitFollowing()
	changed := get(w.c.InboxPage(ctx, "bob", client.InboxOptions{Since: token})).Conversations
	if again := send(); !again.Duplicate || again.Seq != first.Seq || len(changed) != 1 || changed[0].Stream != "device" {
		w.Errorf("the send %+v is repeated as %+v, and the sync returns %+v", first, again, changed)
	}
	w.verify()
	w.count("switches")
}

// loseSite cuts the power of the primary under load, and promotes the standby with a fault. Then the lost site returns.
func (w *world) loseSite(l *load, fault func()) {
	ctx, lost := w.Context(), w.primary
	time.Sleep(3*time.Second + rand.N(time.Second))
	for n := 1; n <= lost.Len(); n++ {
		lost.PowerLoss(n)
	}
	l.stop()
	w.primary, w.standby = w.standby, lost
	time.Sleep(5 * time.Second)
	during(func() {
		persist(ctx, func() error {
			_, err := w.primary.admin.PromoteStandby(ctx, &vipkvpb.PromoteStandbyRequest{Tenants: choice(), AcceptLoss: true})
			return err
		})
	}, rand.N(100*time.Millisecond), fault)
	w.await(w.primary, vipkvpb.PairRole_PAIR_ROLE_PRIMARY, vipkvpb.PairState_PAIR_STATE_DIVERGED)
	l.check(get(w.primary.admin.StandbyStatus(ctx, tenant)).Tenants[0].LostAfter)

	w.eachLink(lost.Net.Cut)
	for n := 1; n <= lost.Len(); n++ {
		lost.Launch(n, false)
	}
	w.id(lost) // it answers
	unaware := get(lost.Open(w.credential))
	refuses := func(when string) {
		if _, err := unaware.Put(ctx, []byte("lost"), nil, client.PutOptions{}); err == nil {
			w.Errorf("the old primary accepts a write %s it has met its successor", when)
		}
	}
	refuses("before")
	w.eachLink(lost.Net.Heal)
	w.await(lost, vipkvpb.PairRole_PAIR_ROLE_SUPERSEDED, vipkvpb.PairState_PAIR_STATE_DIVERGED)
	refuses("after")
	get(lost.admin.RejoinStandby(ctx, &vipkvpb.RejoinStandbyRequest{Tenants: choice(), Discard: true}))
	w.awaitFollowing()
	w.verify()
	w.count("promotions")
}

// The test reads the disks itself, so it does not rely on the product's comparison.
func TestDisksHaveTheSameRowsAndNoEntries(t *testing.T) {
	withWorld(t, 1, func(w *world) {
		ctx, c := w.Context(), w.c
		w.add()
		for i := range 40 { // a long list has a count
			w.join(room(i), "ada")
		}
		get(c.SetMembers(ctx, room(1), client.MemberChanges{Remove: []string{"ada"}}))
		get(c.DeleteStream(ctx, room(1), nil))
		c.DeleteStream(ctx, "never", nil) // it finds nothing, and leaves a receipt
		get(c.Put(ctx, []byte("k"), []byte("v"), client.PutOptions{}))
		sent := get(c.Send(ctx, room(0), "ada", client.Record{ClientID: "id", Body: []byte("x")}, client.SendOptions{Remember: time.Hour}))
		get(c.Append(ctx, room(0), records(200), client.AppendOptions{}))
		get(w.primary.admin.SplitRange(ctx, keys.StreamRecord(w.id(w.primary), []byte(room(0)), 100)))
		get(c.Recall(ctx, room(0), "ada", sent.Seq)) // in another range than the head, so it takes a lease
		get(c.Annotate(ctx, room(0), "ada", sent.Seq+1, []byte("+1"), client.AnnotateOptions{}))
		get(c.Annotate(ctx, room(0), "", 0, []byte("title"), client.AnnotateOptions{}))
		time.Sleep(10 * time.Second)

		var rows [2][]string
		kinds := map[string]bool{}
		for i, s := range []*site{w.primary, w.standby} {
			lower, upper := keys.DataSpan(keys.TenantSpan(w.id(s)))
			must(s.Stop(1))
			must(s.Dirs(1).Scan(lower, upper, func(k, v []byte) {
				key, ts, _ := keys.ParseData(k)
				rows[i], kinds[get(mvcc.KindOf(key)).Name] = append(rows[i], fmt.Sprint(keys.Routing(key), ts, v)), true
			}))
			lower, upper = keys.JournalSpan(nil, nil)
			must(s.Dirs(1).Scan(lower, upper, func(k, _ []byte) { w.Errorf("site %d has the entry %x", i, k) }))
		}
		if !slices.Equal(rows[0], rows[1]) || len(kinds) < 18 {
			w.Errorf("the sides have %d and %d rows, of the kinds %v", len(rows[0]), len(rows[1]), kinds)
		}
	})
}
