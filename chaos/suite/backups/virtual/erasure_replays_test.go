package virtual_test

import (
	"fmt"
	"testing"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/client"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A replay rewrites old records after the user's new ones. Restores and replacements that have only these records to go by
// must not take that for the time of the erasure.
func TestCopiesKeepWhatAReplayHasSpared(t *testing.T) {
	const replayed = "ada bob | :made : bob:hello ada:again"
	for name, scenario := range map[string]func(r rooms, replay func()){
		"a restore across a gap": func(r rooms, replay func()) {
			moment := r.backUp()
			replay()
			time.Sleep(10 * time.Minute)
			r.backUp()
			must(r.t, r.restore(moment, "result"))
		},
		"a replacement": func(r rooms, replay func()) {
			r.clone("copy")
			replay()
			r.replace("copy")
			r.clone("result")
		},
		"a replacement of a clone that has the replay": func(r rooms, replay func()) {
			r.clone("early")
			replay()
			r.clone("late")
			r.replace("late")
			r.replace("early")
			r.clone("result")
		},
		"a replacement of a restore that has the replay": func(r rooms, replay func()) {
			r.clone("early")
			moment := r.backUp()
			replay()
			r.backUp()
			must(r.t, r.restore(moment, "late"))
			r.replace("late")
			r.replace("early")
			r.clone("result")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRooms(t, func(t *testing.T, r rooms) {
				ctx, ada := t.Context(), client.MemberChanges{Set: []client.Member{{User: "ada"}}}
				time.Sleep(time.Second)
				erased := time.Now() // the tenant has lost this erasure
				time.Sleep(time.Second)
				for _, room := range []string{"kept", "deleted"} {
					r.change(room, ada)
					r.say(room, "ada", "again")
				}
				sure(r.acme.Import(ctx, "imported", []client.Record{
					{Sender: "ada", Body: []byte("old"), OriginalTime: erased.Add(-time.Millisecond)},
					{Sender: "ada", Body: []byte("new"), OriginalTime: erased}}, client.AppendOptions{}))(t)
				r.change("imported", ada)
				time.Sleep(time.Second)
				scenario(r, func() { sure(r.acme.EraseUserBefore(ctx, "ada", erased, client.EraseOptions{TrustTime: true}))(t) })
				r.expect("result", replayed, "kept", "deleted")
				r.expect("result", "ada | : ada:new", "imported")
			})
		})
	}
}

// A restore by 0.6.0 would take a replay for a new erasure. The node marks the part itself, because the job may be as old.
func TestBackupOfAReplayIsMarkedAgainstOlderPrograms(t *testing.T) {
	withRooms(t, func(t *testing.T, r rooms) {
		const countsMax = 7 // 0.6.0 refuses a description with more
		ctx := t.Context()
		marked := func(from uint64) bool {
			req := &vipkvpb.ReadBackupRequest{Tenant: sure(r.admin.GetTenant(ctx, "acme"))(t).Id, From: from, To: sure(r.acme.Begin(ctx))(t)}
			read := sure(r.admin.ReadBackup(ctx, req))(t)
			for len(read.Cursor) > 0 {
				req.Cursor = read.Cursor
				read = sure(r.admin.ReadBackup(ctx, req))(t)
			}
			last := &vipkvpb.OpenFrameRequest{Keys: read.Keys, From: from, To: req.To, Frame: read.Frames[len(read.Frames)-1]}
			d := &internalpb.TenantDescription{}
			must(t, gproto.Unmarshal(sure(r.admin.OpenFrame(ctx, last))(t).Description, d))
			return len(d.Frames) > countsMax
		}
		from := uint64(r.backUp())
		var receipt client.EraseReceipt
		sure(r.acme.EraseUser(ctx, "bob", client.EraseOptions{Done: func(got client.EraseReceipt) { receipt = got }}))(t)
		if marked(0) || marked(from) {
			t.Error("a part with a plain erasure is marked")
		}
		sure(r.acme.EraseUserBefore(ctx, "ada", receipt.Time, client.EraseOptions{TrustTime: true}))(t)
		if !marked(0) || !marked(from) {
			t.Error("a part with a replay is not marked")
		}
	})
}

// The user has more conversations than a call takes steps, and joins one again that the replay is about to visit as left.
func TestReplayInManyCalls(t *testing.T) {
	withRooms(t, func(t *testing.T, r rooms) {
		const count = 70
		ctx, join := t.Context(), client.MemberChanges{Set: []client.Member{{User: "ada"}}, Record: &client.Record{Body: []byte("in")}}
		room := func(i int) string { return fmt.Sprintf("room%02d", i) }
		for i := range count {
			r.change(room(i), join)
			r.say(room(i), "ada", "old")
		}
		r.clone("copy")
		var receipt client.EraseReceipt
		o := client.EraseOptions{TrustTime: true, Done: func(got client.EraseReceipt) { receipt = got }}
		sure(r.admin.EraseUser(ctx, "copy", "ada", o))(t)
		for i := 0; i < count; i += 2 {
			r.change(room(i), join)
			r.say(room(i), "ada", "new")
		}
		calls := 0
		o.Progress = func(client.Erased) {
			if calls++; calls == 1 {
				r.change(room(1), join)
			}
		}
		for _, want := range []uint64{count + 2, 0} {
			if got := sure(r.acme.EraseUserBefore(ctx, "ada", receipt.Time, o))(t); got.Records != want || got.Conversations != want || !receipt.Spared {
				t.Errorf("got %+v and %+v, want %d", got, receipt, want)
			}
		}
		r.expect("acme", "ada | :in : :in ada:new", room(0), room(count-2))
		r.expect("acme", "ada | :in : :in", room(1))
		if inbox := sure(r.acme.InboxPage(ctx, "ada", client.InboxOptions{}))(t); inbox.Total != count/2+1 || calls < 5 {
			t.Errorf("after %d calls, the inbox has %d conversations", calls, inbox.Total)
		}

		r.change(room(0), client.MemberChanges{Remove: []string{"ada"}})
		sure(r.acme.EraseUserBefore(ctx, "ada", receipt.Time, o))(t)
		if got := sure(r.acme.EraseUser(ctx, "ada", o))(t); got.Records != count/2 {
			t.Errorf("a new erasure finds %d of the spared records", got.Records)
		}
	})
}

// Versions lead the calendar by a day. Ada's imported messages count by the calendar.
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
		sure(r.admin.EraseUserBefore(ctx, "copy", "ada", erased.Time, client.EraseOptions{Position: erased.Position}))(t)
		r.expect("copy", withoutAda+" :", "kept")
		sure(r.admin.EraseUserBefore(ctx, "acme", "ada", erased.Time, client.EraseOptions{Position: erased.Position, TrustTime: true}))(t)
		r.expect("acme", "| : ada:new", "imported")
		r.replace("successor")
		r.expect("acme", "| : ada:new", "imported")
	})
}
