package bubble_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// expectBadges compares the order, counts and previews of Ada's inbox, which it reads in pages of one conversation.
func expectBadges(t *testing.T, cl *client.Client, want ...string) {
	t.Helper()
	var got []string
	for o := (&client.InboxOptions{Badges: true, Limit: 1}); o != nil; {
		page := sure(cl.InboxPage(t.Context(), "ada", *o))(t)
		for _, v := range page.Conversations {
			text := fmt.Sprint(v.Stream, " ", v.Badge.Count)
			if v.Badge.Preview != nil {
				text += " " + string(v.Badge.Preview.Body)
			}
			got = append(got, text)
		}
		o = page.Next
	}
	if !slices.Equal(got, want) {
		t.Errorf("the inbox shows %q, want %q", got, want)
	}
}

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
			expectBadges(t, r.open(tenant), "deleted 0", "late 0", "kept 1 edited", "1995 1 old", "1990 1 old")
		}
	})
}

// The promoted standby has the primary's head, which rules out redactions. The record lies in another range than that head.
func TestPairRepeatedRedactionLeavesTheBadge(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		sure(p.bank.SetMembers(ctx, "room", client.MemberChanges{Set: []client.Member{{User: "ada"}}, Record: &client.Record{}}))(t)
		sure(p.bank.Append(ctx, "room", slices.Repeat([]client.Record{{Body: []byte("hi")}}, 299), client.AppendOptions{}))(t)
		sure(p.bank.MarkRead(ctx, "room", "ada", 290, client.MarkReadOptions{}))(t)
		p.cut()
		sure(p.bank.Redact(ctx, "room", 292))(t)
		must(t, p.west.promote("bank"))
		id := proto.TenantID(sure(p.west.admin.GetTenant(ctx, "bank"))(t).Id)
		sure(p.west.admin.SplitRange(ctx, keys.StreamRecord(id, []byte("room"), 295)))(t)
		west := sure(p.west.Open(p.credential))(t)
		expectBadges(t, west, "room 10 hi")
		p.heal()
		p.west.awaitContents("bank", ":hi : :hi")
		expectBadges(t, west, "room 9 hi")
	})
}
