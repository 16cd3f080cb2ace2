package node_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// badges reads all pages of an inbox with badges, and fails unless they show want. It returns the last one.
func (c *chatter) badges(r *vipkvpb.InboxRequest, want string) *vipkvpb.InboxResponse {
	c.t.Helper()
	got := ""
	for r.Badges = true; ; {
		page := outcomeOf(c.Inbox(c.ctx, r)).must(c.t)
		for _, v := range page.Conversations {
			got += fmt.Sprintf("%s:%d/%d%.6s ", v.Stream, v.Badge.Count, v.Unread, v.Badge.Preview.GetBody())
			if (v.LastRecord != nil) != r.LastRecords {
				c.t.Fatalf("%v has the wrong last record in %s", r, v.Stream)
			}
		}
		r.Page = page.NextPage
		if len(r.Page) > 0 {
			continue
		}
		if got += fmt.Sprint("total ", page.TotalBadge); got != want {
			c.t.Fatalf("the inbox shows %q, want %q", got, want)
		}
		return page
	}
}

func (c *chatter) recall(stream, user string, seq uint64) {
	outcomeOf(c.Amend(c.ctx, &vipkvpb.AmendRequest{Stream: []byte(stream), User: user, Seq: seq, Redact: true})).must(c.t)
}

func (c *chatter) importMany(stream string, n int, rec *vipkvpb.Record) {
	add := &vipkvpb.AppendRequest{Stream: []byte(stream), Records: slices.Repeat([]*vipkvpb.Record{rec}, n)}
	outcomeOf(c.Import(c.ctx, &vipkvpb.ImportRequest{Append: add})).must(c.t)
}

func TestBadgesLeaveOutDeletedMessages(t *testing.T) {
	c := newChatter(t, 3)
	c.join("a", "ann", "bob", "spammer")
	lunch, wrong := c.post("a", "bob", "lunch?"), c.post("a", "bob", "wrong room")
	c.join("b", "ann")
	c.importMany("a", 2000, &vipkvpb.Record{Sender: "spammer", Body: []byte("offer")})
	c.cut(keys.StreamRecord(c.id, []byte("a"), 3))
	c.cut(keys.StreamRecord(c.id, []byte("a"), 1000))
	c.waitReplicated()
	for i, r := range c.waitRanges("the ranges", func(r []*vipkvpb.RangeInfo) bool { return len(r) >= 3 }) {
		c.wait("a transfer", func() error { return c.admin.Admin().TransferLeader(t.Context(), r.Id, uint64(i%3+1)) })
	}
	before := c.badges(&vipkvpb.InboxRequest{User: "ann", Sync: true}, "a:100/2003offer b:1/1joined total 101")
	if before.Scanned != 0 {
		t.Errorf("without deletions, %d versions were scanned", before.Scanned)
	}
	c.recall("a", "bob", wrong.Seq)
	for r, more := (&vipkvpb.EraseUserRequest{User: "spammer"}), true; more; more = len(r.ResumeToken) > 0 {
		r.ResumeToken = outcomeOf(c.EraseUser(c.ctx, r)).must(t).ResumeToken
	}
	for _, r := range []*vipkvpb.InboxRequest{{}, {Limit: 1}, {MaxBytes: 1, LastRecords: true}} {
		r.User = "ann"
		c.badges(r, "b:1/1joined a:2/2003lunch? total 3")
	}
	c.pages(c.ctx, &vipkvpb.InboxRequest{User: "ann", LastRecords: true}, "a:2003 b:1joined")
	for _, waitMs := range []uint32{0, 1000, 1000} {
		c.badges(&vipkvpb.InboxRequest{User: "ann", Since: before.Token, WaitMs: waitMs}, "a:2/2003lunch? total 3")
	}
	page := outcomeOf(c.History(c.ctx, &vipkvpb.HistoryRequest{Stream: []byte("a"), User: "ann", Reverse: true, Badge: true})).must(t)
	if !slices.Equal(page.Badge.GetSeqs(), []uint64{lunch.Seq, 1}) || page.Scanned < 2000 || len(page.Records) != 100 {
		t.Errorf("a history has %d records and the badge %v, for %d versions", len(page.Records), page.Badge, page.Scanned)
	}
	// The search for a preview gives up among the messages that were read.
	outcomeOf(c.MarkRead(c.ctx, &vipkvpb.MarkReadRequest{Stream: []byte("a"), User: "ann", Seq: 2003})).must(t)
	c.badges(&vipkvpb.InboxRequest{User: "ann"}, "a:0/0 b:1/1joined total 1")
}

func TestBadgesWithLargePreviewsFitTheirPages(t *testing.T) {
	c, want, large := newChatter(t, 1), "total 12", strings.Repeat("x", 1_000_000)
	for _, name := range strings.Fields("a b c d e f") {
		c.join(name, "ann", "bob")
		c.post(name, "bob", large)
		c.recall(name, "bob", c.post(name, "bob", "oops").Seq)
		want = name + ":2/3xxxxxx " + want
	}
	c.badges(&vipkvpb.InboxRequest{User: "ann"}, want)
	c.importMany("a", 3, &vipkvpb.Record{Body: []byte(large)})
	page := outcomeOf(c.History(c.ctx, &vipkvpb.HistoryRequest{Stream: []byte("a"), User: "ann", Badge: true})).must(t)
	if page.SizeVT() > 4<<20 || !page.More || string(page.Badge.Preview.Body) != large {
		t.Errorf("a history has %d bytes, with a preview of %d", page.SizeVT(), len(page.Badge.Preview.Body))
	}
}

func TestInboxIsOrderedByOriginalTimes(t *testing.T) {
	const channels = 70 // the node keeps the order of so many between pages
	c, plain, badges := newChatter(t, 1), "live:1", "live:1/1joined"
	c.join("live", "ann")
	for i := range channels {
		age := i * 9 % channels
		name := fmt.Sprint("c", age)
		c.importMany(name, 1, &vipkvpb.Record{TimeMs: time.Date(2020, 1, 1-age, 0, 0, 0, 0, time.UTC).UnixMilli()})
		outcomeOf(c.SetMembers(c.ctx, &vipkvpb.SetMembersRequest{Stream: []byte(name), Set: []*vipkvpb.Member{{User: "ann", FirstSeq: 1}}})).must(t)
		plain, badges = plain+fmt.Sprintf(" c%d:1", i), badges+fmt.Sprintf(" c%d:1/1", i)
	}
	for _, limit := range []uint32{0, 0, 8} { // the second read is from the cache
		c.pages(c.ctx, &vipkvpb.InboxRequest{User: "ann", Limit: limit}, plain)
		c.badges(&vipkvpb.InboxRequest{User: "ann", Limit: limit}, badges+" total 71")
	}
	c.post("c69", "ann", "hi")
	c.pages(c.ctx, &vipkvpb.InboxRequest{User: "ann"}, "c69:0 "+strings.TrimSuffix(plain, " c69:1"))
}

// The changes of a conversation that spans ranges are read from the store, where a later send has replaced the cursor.
func TestOwnRapidSendsAreNeverUnread(t *testing.T) {
	const senders, each = 4, 50
	cluster := newCluster(t, 1)
	sdk := cluster.tenant("acme")
	c := cluster.chatterOf("acme")
	c.join("a", "ann")
	c.importMany("a", 300, &vipkvpb.Record{Body: []byte("old")})
	c.cut(keys.StreamRecord(c.id, []byte("a"), 100))
	var sending sync.WaitGroup
	defer sending.Wait()
	send := func() {
		for range each {
			if _, err := sdk.Send(t.Context(), "a", "ann", client.Record{}, client.SendOptions{}); err != nil {
				t.Error(err)
			}
		}
	}
	o := client.FollowOptions{FromNow: true, Badges: true, OnLive: sync.OnceFunc(func() {
		for range senders {
			sending.Go(send)
		}
	})}
	const lastSent = 301 + senders*each
	for u, err := range sdk.FollowInbox(t.Context(), "ann", &client.FollowState{}, o) {
		imported := u.Head.LastSeq - min(u.Head.LastSeq, lastSent)
		switch {
		case err != nil || !u.Reset && (u.Unread != imported || u.Badge.Count != int(imported)):
			t.Fatalf("at record %d, %d are unread, and the badge is %d: %v", u.Head.LastSeq, u.Unread, u.Badge.Count, err)
		case imported > 0:
			return
		case u.Head.LastSeq == lastSent:
			c.importMany("a", 1, &vipkvpb.Record{Sender: "ann"})
		}
	}
}
