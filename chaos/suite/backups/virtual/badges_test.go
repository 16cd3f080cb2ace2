package virtual_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"
	"github.com/vipkv/vipkv/kv/client"
)

// A preview is never a message from before the member's join, a truncated one, or the text before an edit.
func TestBadgesShowTheSameInCopies(t *testing.T) {
	withRooms(t, func(t *testing.T, r rooms) {
		ctx := t.Context()
		r.change("late", client.MemberChanges{Set: []client.Member{{User: "bob"}}, Record: &client.Record{Body: []byte("secret")}})
		r.change("late", client.MemberChanges{Set: []client.Member{{User: "ada"}}})
		hello := sure(r.acme.Read(ctx, "kept", client.ReadOptions{}))(t).Records[2]
		sure(r.acme.Replace(ctx, "kept", client.Record{Seq: hello.Seq, Version: hello.Version, Body: []byte("edited")}))(t)
		for _, room := range []string{"late", "deleted", "kept"} {
			r.say(room, "bob", "oops")
			r.redact(room, sure(r.acme.Head(ctx, room))(t).LastSeq)
		}
		sure(r.acme.Truncate(ctx, "deleted", 4))(t)
		for _, year := range []int{1995, 1990} {
			room, at := fmt.Sprint(year), time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)
			sure(r.acme.Import(ctx, room, []client.Record{{Body: []byte("old"), OriginalTime: at}}, client.AppendOptions{}))(t)
			r.change(room, client.MemberChanges{Set: []client.Member{{User: "ada", FirstSeq: 1}}})
		}
		r.clone("copy")
		must(t, r.restore(r.backUp(), "restored"))
		for _, tenant := range []string{"acme", "copy", "restored"} {
			bubbletest.ExpectBadges(t, r.open(tenant), "deleted 0", "late 0", "kept 1 edited", "1995 1 old", "1990 1 old")
		}
	})
}
