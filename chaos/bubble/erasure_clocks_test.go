package bubble_test

import (
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
)

// The lost primary was ahead, so what Ada writes after her return has lower versions than her erasure.
func TestReplaySparesAReturnedUserOnASiteThatLags(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		signUp := func(s *pairSite, text string) {
			c := sure(s.Open(p.credential))(t)
			sure(c.SetMembers(ctx, "room", client.MemberChanges{Set: []client.Member{{User: "ada"}}, Record: &client.Record{Body: []byte("in")}}))(t)
			sure(c.Send(ctx, "room", "ada", client.Record{Body: []byte(text)}, client.SendOptions{}))(t)
		}
		signUp(p.east, "old")
		p.cut()
		p.east.SetClock(1, time.Minute)
		p.east.restart()
		p.east.resume(false)
		var erased, replayed client.EraseReceipt
		sure(p.east.admin.EraseUser(ctx, "bank", "ada", client.EraseOptions{Done: func(r client.EraseReceipt) { erased = r }}))(t)
		must(t, p.west.promote("bank"))
		if signUp(p.west, "new"); !time.Now().Before(erased.Time) {
			t.Fatalf("the erasure of %v is not ahead", erased.Time)
		}
		for _, date := range []time.Time{time.Now(), erased.Time} { // a corrected time, and the wrong one once it has passed
			time.Sleep(time.Until(date) + time.Second)
			o := client.EraseOptions{Position: erased.Position, Done: func(r client.EraseReceipt) { replayed = r }}
			sure(p.west.admin.EraseUserBefore(ctx, "bank", "ada", date, o))(t)
			if p.west.awaitContents("bank", ":in : :in ada:new +ada]"); !replayed.Spared {
				t.Error("the replay does not name the user")
			}
		}
	})
}

// Versions lead the calendar by a day. Ada's imported messages count by the calendar. One whose version is later than the
// erasure's date may be newer.
func TestReplayComparesOriginalTimesWithTheCalendar(t *testing.T) {
	withRooms(t, func(t *testing.T, r rooms) {
		ctx := t.Context()
		sure(r.admin.AdvanceClock(ctx, time.Now().Add(24*time.Hour)))(t)
		time.Sleep(5 * time.Second)
		r.say("kept", "ada", "ahead")
		r.clone("copy")
		var erased client.EraseReceipt
		sure(r.acme.EraseUser(ctx, "ada", client.EraseOptions{Done: func(got client.EraseReceipt) { erased = got }}))(t)
		time.Sleep(10 * time.Second)
		sure(r.acme.Import(ctx, "imported", []client.Record{
			{Sender: "ada", Body: []byte("old"), OriginalTime: time.Now().Add(-20 * time.Second)},
			{Sender: "ada", Body: []byte("new"), OriginalTime: time.Now()}}, client.AppendOptions{}))(t)
		r.clone("successor")
		for _, tenant := range []string{"acme", "copy"} {
			spared := false
			o := client.EraseOptions{Position: erased.Position, Done: func(got client.EraseReceipt) { spared = got.Spared }}
			if sure(r.admin.EraseUserBefore(ctx, tenant, "ada", erased.Time, o))(t); !spared {
				t.Errorf("the replay in %s does not name the user", tenant)
			}
		}
		r.expect("copy", withoutAda+" ada:ahead", "kept")
		r.expect("acme", "| : ada:new", "imported")
		r.replace("successor")
		r.expect("acme", "| : ada:new", "imported")
	})
}

// The image is from before the time jumped ahead, and a start from it begins no era.
func TestReplaySparesAReturnedUserAfterAStartFromAnImage(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		signUp := func(text string) {
			c := sure(p.east.Open(p.credential))(t)
			sure(c.SetMembers(ctx, "room", client.MemberChanges{Set: []client.Member{{User: "ada"}}, Record: &client.Record{Body: []byte("in")}}))(t)
			sure(c.Send(ctx, "room", "ada", client.Record{Body: []byte(text)}, client.SendOptions{}))(t)
		}
		signUp("old")
		p.cut()
		rollBack := p.east.image()
		p.east.SetClock(1, time.Minute)
		p.east.restart()
		p.east.resume(false)
		time.Sleep(10 * time.Second)
		var erased client.EraseReceipt
		sure(p.east.admin.EraseUser(ctx, "bank", "ada", client.EraseOptions{Done: func(r client.EraseReceipt) { erased = r }}))(t)
		logged := time.Now() // as erase-user --log does when the cluster is ahead
		time.Sleep(time.Second)
		p.east.SetClock(1, 0)
		rollBack()
		p.east.resume(false)
		if signUp("new"); !time.Now().Before(erased.Time) {
			t.Fatalf("the erasure of %v is not ahead", erased.Time)
		}
		clone := func(name string) {
			source := sure(restore.FromCluster(ctx, p.east.admin, "bank", 0))(t)
			defer source.Close()
			sure(source.Into(ctx, p.east.admin, restore.Target{Name: name}))(t)
		}
		clone("early")
		o := client.EraseOptions{Position: erased.Position}
		if _, err := p.east.admin.EraseUserBefore(ctx, "early", "ada", erased.Time, o); err == nil || !strings.Contains(err.Error(), "future") {
			t.Errorf("a replay with the time of the wrong clock: %v", err)
		}
		time.Sleep(time.Minute)
		clone("late")
		for _, tenant := range []string{"bank", "early", "late"} {
			sure(p.east.admin.EraseUserBefore(ctx, tenant, "ada", logged, o))(t)
			p.east.awaitContents(tenant, ":in : :in ada:new +ada]")
		}
	})
}
