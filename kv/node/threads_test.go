package node_test

import (
	"slices"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/label"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// HistoryResponse.scanned is what the caller pays for.
func TestSearchesOfALongRoomAreBounded(t *testing.T) {
	const replies, batch = 210_000, 10_000
	c, room := newChatter(t, 1), []byte("room")
	c.join("room", "ann")
	records := slices.Repeat([]*vipkvpb.Record{{Labels: label.Set([]string{label.Thread(1)})}}, batch)
	for range replies / batch {
		outcomeOf(c.ImportWithLabels(c.ctx, &vipkvpb.ImportRequest{Append: &vipkvpb.AppendRequest{Stream: room, Records: records}})).must(t)
	}
	history := func(r *vipkvpb.HistoryRequest) *vipkvpb.HistoryResponse {
		r.Stream, r.User = room, "ann"
		return outcomeOf(c.History(c.ctx, r)).must(t)
	}
	nobody, scanned := &vipkvpb.HistoryFilter{Sender: "nobody"}, uint32(0)
	for page := (&vipkvpb.HistoryResponse{More: true}); page.More; scanned += page.Scanned {
		if page = history(&vipkvpb.HistoryRequest{Filter: nobody, Reverse: true, BeforeSeq: page.ResumeSeq}); page.Scanned > 100_000 || len(page.Records) > 0 {
			t.Fatalf("a page has read %d records, and found %d", page.Scanned, len(page.Records))
		}
	}
	if scanned != replies+1 {
		t.Errorf("the pages have read %d records", scanned)
	}
	if page := history(&vipkvpb.HistoryRequest{Filter: nobody, ChangedAfter: 1}); !page.More || page.Scanned == 0 || page.Scanned > 100_000 {
		t.Errorf("a sync has read %d records, more: %t", page.Scanned, page.More)
	}
	page := history(&vipkvpb.HistoryRequest{Limit: 1, Replies: true})
	if got := page.Threads[0]; !got.AtLeast || got.Replies != 200_000 || page.Scanned != 200_000 || got.LastReplySeq != replies+1 {
		t.Errorf("got %v after reading %d records", got, page.Scanned)
	}
}

// The export of release 0.7.0 asks for the eras without knows_threads.
func TestAnOlderExportFailsOnlyIfItWouldBeIncomplete(t *testing.T) {
	c, room := newChatter(t, 1), []byte("room")
	expect := func(when string, want codes.Code) {
		t.Helper()
		account := vipkvpb.NewAccountClient(c.conn)
		outcomeOf(account.GetOwnQuota(c.ctx, &vipkvpb.GetOwnQuotaRequest{})).must(t)
		outcomeOf(account.GetOwnQuota(c.ctx, &vipkvpb.GetOwnQuotaRequest{Eras: true, KnowsThreads: true})).must(t)
		if _, err := account.GetOwnQuota(c.ctx, &vipkvpb.GetOwnQuotaRequest{Eras: true}); status.Code(err) != want {
			t.Errorf("%s: got %v, want %v", when, err, want)
		}
	}
	send := func(o *vipkvpb.SendOptions) {
		outcomeOf(c.SendWithOptions(c.ctx, &vipkvpb.SendRequest{Stream: room, User: "ann", Options: o})).must(t)
	}
	for name, o := range map[string]*vipkvpb.SendOptions{"label": {Labels: []string{"poll"}}, "quiet": {Quiet: true},
		"mention": {Notify: []string{"bob"}}} {
		c.join("room", "ann", "bob")
		send(&vipkvpb.SendOptions{KeepCursor: true})
		expect("before the "+name, codes.OK)
		send(o)
		send(nil)
		expect("after the "+name, codes.FailedPrecondition)
		c.leave("room", "ann", "bob")
		outcomeOf(vipkvpb.NewStreamsClient(c.conn).DeleteStream(c.ctx, &vipkvpb.DeleteStreamRequest{Stream: room})).must(t)
	}
}
