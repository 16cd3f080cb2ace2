package mvcc_test

import (
	"slices"
	"testing"

	gproto "google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// badge returns a member's badge as a gateway does, and the work of its scan.
func (c *cluster) badge(t rapid.TB, user, stream string) (_ *vipkvpb.Badge, work uint32) {
	v := c.inboxEntry(t, user, []byte(stream)).Conversation
	if !v.MaybeRedacted {
		return mvcc.PlainBadge(v.Unread, v.LastRecord), 0
	}
	scan := mvcc.NewBadgeScan([]byte(stream), v.Head, v.Member)
	for scan.NextSeq != 0 {
		resp, err := ask[*internalpb.BadgesResponse](c, &internalpb.BadgesRequest{Scans: []*internalpb.BadgeScan{scan}, PreviewBytes: 1})
		check(t, err)
		scan, work = resp.Scans[0], work+resp.Work
	}
	return scan.Badge, work
}

// checkBadge compares a member's badge with the records that the member sees.
func (c *cluster) checkBadge(t rapid.TB, m *vipkvpb.Member, stream string, visible []*vipkvpb.Record) {
	want := &vipkvpb.Badge{}
	for _, rec := range visible {
		if rec.State == vipkvpb.RecordState_RECORD_REDACTED {
			continue
		}
		want.Preview = rec
		if rec.Seq > m.ReadSeq {
			want.Count++
		}
	}
	if got, _ := c.badge(t, m.User, stream); got.Count != min(want.Count, 100) || !gproto.Equal(got.Preview, want.Preview) {
		t.Fatalf("the badge of %q in %q is %v, want %v", m.User, stream, got, want)
	}
}

func TestOnlyUnreadRedactionsCostAScan(t *testing.T) {
	c, s := withMembers(t, "ann", "bob"), []byte("s")
	do := func(r gproto.Message) {
		t.Helper()
		_, err := ask[gproto.Message](c, r)
		must(t, err)
	}
	want := func(count uint32, preview uint64, scans bool) {
		t.Helper()
		if b, work := c.badge(t, "ann", "s"); b.Count != count || b.Preview.GetSeq() != preview || scans != (work > 0) {
			t.Fatalf("got %v for the work %d, want the count %d and record %d", b, work, count, preview)
		}
	}
	send := &vipkvpb.SendRequest{Stream: s, User: "bob", Body: []byte("hi")}
	do(send)
	do(&vipkvpb.RedactRequest{Stream: s, Seq: 2})
	want(1, 1, true)
	c.corrections = true // the head knows nothing of the redaction so far
	do(send)
	want(2, 3, true)
	do(&vipkvpb.MarkReadRequest{Stream: s, User: "ann", Seq: 2})
	want(1, 3, false)
	for range 150 {
		do(send)
	}
	want(100, 153, false)
	c.corrections = false // the next leader may learn of the gate later
	do(&vipkvpb.RedactRequest{Stream: s, Seq: 153})
	want(100, 152, true)
	do(&vipkvpb.MarkReadRequest{Stream: s, User: "ann", Seq: 153})
	want(0, 152, true)
	do(send)
	want(1, 154, false)
}

func TestBadgeKnowsOfARedactionBeforeTheFirstMember(t *testing.T) {
	c := newCluster()
	c.lifecycle, c.corrections = true, true
	_, err := ask[*internalpb.ImportRecordsResponse](c, importing("", slices.Repeat([]int64{1000}, 300)...))
	must(t, err)
	if !c.split(keys.StreamRecord(testTenant, []byte("s"), 300)) {
		t.Fatal("no split")
	}
	_, err = c.redact(&vipkvpb.RedactRequest{Stream: []byte("s"), Seq: 299})
	must(t, err)
	must(t, c.setMembers(&vipkvpb.SetMembersRequest{Stream: []byte("s"), Set: []*vipkvpb.Member{{User: "ann", FirstSeq: 298}}}))
	if b, _ := c.badge(t, "ann", "s"); !slices.Equal(b.Seqs, []uint64{300, 298}) {
		t.Errorf("the badge is %v", b)
	}
}

func TestAnInboxHasTheLastOriginalTimeWithOrWithoutHints(t *testing.T) {
	for _, hints := range []bool{false, true} {
		c := newCluster()
		c.lifecycle, c.corrections = true, hints
		_, err := ask[*internalpb.ImportRecordsResponse](c, importing("", 1000, 2000))
		must(t, err)
		must(t, c.setMembers(&vipkvpb.SetMembersRequest{Stream: []byte("s"), Set: []*vipkvpb.Member{{User: "ann"}}}))
		for _, want := range []int64{2000, 0} {
			if h := c.inboxEntry(t, "ann", []byte("s")).Conversation.Head; h.LastTimeMs != want {
				t.Errorf("hints %t: the head is %v, want the time %d", hints, h, want)
			}
			_, err = c.send(&vipkvpb.SendRequest{Stream: []byte("s"), User: "ann"})
			must(t, err)
		}
	}
}

func TestReadConversationsCostNoScanAfterAnImportOrALoad(t *testing.T) {
	s, ann := []byte("s"), []*vipkvpb.Member{{User: "ann", FirstSeq: 1, ReadSeq: 2}}
	load := func(c *cluster, state vipkvpb.RecordState) {
		_, err := ask[*vipkvpb.LoadResponse](c, &vipkvpb.LoadRequest{Streams: []*vipkvpb.LoadedStream{{Name: s, Members: ann,
			Head: &vipkvpb.HeadResponse{FloorSeq: 1, LastSeq: 2}, Records: []*vipkvpb.Record{{Seq: 1}, {Seq: 2, State: state}}}}})
		must(t, err)
	}
	for _, loaded := range []bool{false, true} {
		c := newCluster()
		c.lifecycle, c.corrections = true, true
		if loaded {
			load(c, vipkvpb.RecordState_RECORD_APPENDED)
		} else {
			_, err := ask[*internalpb.ImportRecordsResponse](c, importing("", 1000, 2000))
			must(t, err)
			must(t, c.setMembers(&vipkvpb.SetMembersRequest{Stream: s, Set: ann}))
			_, err = ask[gproto.Message](c, &vipkvpb.MarkReadRequest{Stream: s, User: "ann", Seq: 2})
			must(t, err)
		}
		if b, work := c.badge(t, "ann", "s"); b.Count != 0 || b.Preview.GetSeq() != 2 || work != 0 {
			t.Errorf("loaded %t: got %v for the work %d", loaded, b, work)
		}
		if loaded {
			load(c, vipkvpb.RecordState_RECORD_REDACTED)
		} else {
			_, err := c.redact(&vipkvpb.RedactRequest{Stream: s, Seq: 2})
			must(t, err)
		}
		if b, _ := c.badge(t, "ann", "s"); b.Preview.GetSeq() != 1 {
			t.Errorf("loaded %t: after a redaction, got %v", loaded, b)
		}
	}
}
