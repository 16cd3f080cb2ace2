package mvcc_test

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/label"
	"github.com/vipkv/vipkv/proto/memberstate"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// mentioning returns a send by ann, which is a quiet reply unless root is 0.
func mentioning(root uint64, users ...string) *vipkvpb.SendRequest {
	r := &vipkvpb.SendRequest{Stream: []byte("s"), User: "ann", Options: &vipkvpb.SendOptions{Notify: users}}
	if root != 0 {
		r.Options.Labels, r.Options.Quiet = []string{label.Thread(root)}, true
	}
	return r
}

func (c *cluster) carryOutAll(t *testing.T, requests ...gproto.Message) {
	t.Helper()
	for _, r := range requests {
		must(t, c.carryOut(t, r))
	}
}

func (c *cluster) stateOf(t *testing.T, user string) *vipkvpb.MemberState {
	return c.inboxEntry(t, user, []byte("s")).Conversation.Member.State
}

func hiding(user string, bounds ...uint64) *vipkvpb.SetStateRequest {
	r := &vipkvpb.SetStateRequest{Stream: []byte("s"), User: user}
	for pair := range slices.Chunk(bounds, 2) {
		r.Hide = append(r.Hide, &vipkvpb.SeqRange{First: pair[0], Last: pair[1]})
	}
	return r
}

func isTooLarge(err error) bool {
	_, ok := errors.AsType[*rpcerr.TooLargeError](err)
	return ok
}

func TestBadRequestsForStatesAreRefused(t *testing.T) {
	c, s := withMembers(t, "ann", "bob"), []byte("s")
	many := make([]string, mvcc.MaxNotified+1)
	for i := range many {
		many[i] = fmt.Sprint(i)
	}
	tooMany, noThread := mentioning(1), mentioning(0)
	tooMany.Options.Followers, noThread.Options.Followers = many, many[:1]
	for _, r := range []gproto.Message{mentioning(0, many...), tooMany, noThread, mentioning(0, "bob", "bob"), mentioning(0, ""),
		hiding("bob"), hiding("bob", 0, 1), hiding("bob", 2, 1), hiding("bob", 2, 2), hiding("", 1, 1), hiding("eve", 1, 1),
		hiding("bob", slices.Repeat([]uint64{1}, 2002)...), &vipkvpb.SetStateRequest{Stream: s, User: "bob", Hide: []*vipkvpb.SeqRange{nil}},
		&vipkvpb.SetStateRequest{Stream: s, User: "bob", Data: make([]byte, 1025)}, &vipkvpb.MarkThreadReadRequest{Stream: s, User: "eve"},
	} {
		if err := c.carryOut(t, r); err == nil || c.stateOf(t, "bob") != nil {
			t.Errorf("%.200v is accepted: %v", r, err)
		}
	}
	c.carryOutAll(t, mentioning(0, many[1:]...), &vipkvpb.SetStateRequest{Stream: s, User: "bob", Data: make([]byte, 1024)})
}

func TestARetriedSetStateUndoesNothing(t *testing.T) {
	c, s := withMembers(t, "ann"), []byte("s")
	mute := &vipkvpb.SetStateRequest{Stream: s, User: "ann", Muted: new(true), IfVersion: new(uint64(0)), RequestId: requestID(1, c.now.Physical())}
	first, err := ask[*vipkvpb.SetStateResponse](c, mute)
	must(t, err)
	c.carryOutAll(t, removing("s", "ann"), adding("s", "ann"))
	if again, err := ask[*vipkvpb.SetStateResponse](c, mute); err != nil || !again.Duplicate || again.Version != first.Version || c.stateOf(t, "ann") != nil {
		t.Errorf("the retry gets %v, %v, and leaves the state %v", again, err, c.stateOf(t, "ann"))
	}
	mute.Muted = new(false)
	if err := c.carryOut(t, mute); err == nil {
		t.Error("another request with the same id is accepted")
	}
}

func TestRepliesGiveWayToMentions(t *testing.T) {
	c := withMembers(t, "ann", "bob")
	reply := mentioning(1)
	reply.Options.Followers = []string{"bob"}
	want := func(first, last uint64, replies int) {
		t.Helper()
		all := c.stateOf(t, "bob").Notices
		mentions := slices.DeleteFunc(slices.Clone(all), func(n *vipkvpb.Notice) bool { return !n.Mention })
		if len(all) != 100 || all[0].Seq != first || all[99].Seq != last || len(mentions) != 100-replies {
			t.Fatalf("the notices are %v", all)
		}
	}
	c.carryOutAll(t, mentioning(0, "bob"))
	c.carryOutAll(t, slices.Repeat([]gproto.Message{reply}, 150)...)
	want(2, 152, 99)
	c.carryOutAll(t, slices.Repeat([]gproto.Message{mentioning(1, "bob")}, 100)...)
	c.carryOutAll(t, reply)
	want(153, 252, 0)
}

func TestTruncatedRangesMakeRoomForHiddenOnes(t *testing.T) {
	c := withMembers(t, "ann")
	var odd []uint64
	for seq := uint64(1); seq < 2000; seq += 2 {
		odd = append(odd, seq, seq)
	}
	c.carryOutAll(t, records("s", 1000), records("s", 1000), records("s", 100), hiding("ann", odd...))
	if err := c.carryOut(t, hiding("ann", 2050, 2050)); !isTooLarge(err) {
		t.Errorf("range number 1,001: %v", err)
	}
	c.carryOutAll(t, hiding("ann", 2000, 2001), &vipkvpb.TruncateRequest{Stream: []byte("s"), BeforeSeq: 2}, hiding("ann", 2050, math.MaxUint64))
	if hidden := c.stateOf(t, "ann").Hidden; len(hidden) != 1000 || hidden[0].First != 3 || hidden[998].Last != 2001 || hidden[999].Last != 2101 {
		t.Errorf("%d ranges are hidden, from %v to %v", len(hidden), hidden[0], hidden[len(hidden)-1])
	}
	c.carryOutAll(t, hiding("ann", 5, math.MaxUint64))
	if b, work := c.badge(t, "ann", "s"); !slices.Equal(b.Seqs, []uint64{4, 2}) || work > 10 {
		t.Errorf("the badge is %v, for the work %d", b, work)
	}
}

func TestFullStatesDropNoticesButNoSend(t *testing.T) {
	c, s := withMembers(t, "ann", "bob", "cy", "dan"), []byte("s")
	fill := func(n uint32) {
		c.store.Each(func(key, value []byte) {
			if fuller, ok := mvcc.WithMoreStateBytes(key, value, n); ok {
				c.store.Set(key, fuller)
			}
		})
	}
	c.carryOutAll(t, mentioning(0, "bob"))
	fill(24 << 20)
	c.carryOutAll(t, mentioning(0, "bob", "cy"), &vipkvpb.SetStateRequest{Stream: s, User: "cy", Muted: new(true)})
	if bob, cy := c.stateOf(t, "bob"), c.stateOf(t, "cy"); len(bob.Notices) != 2 || len(cy.Notices) != 0 || !cy.Muted {
		t.Errorf("bob, whose row has room, has %v, and cy has %v", bob, cy)
	}
	fill(8<<20 - 150)
	mute := &vipkvpb.SetStateRequest{Stream: s, User: "dan", Muted: new(true)}
	if err := c.carryOut(t, mute); !isTooLarge(err) {
		t.Errorf("a state beyond the limit: %v", err)
	}
	c.carryOutAll(t, &vipkvpb.SetStateRequest{Stream: s, User: "cy", Muted: new(false)}, removing("s", "bob", "cy"), mute)
}

func TestANoticeIsCheckedOnlyAfterARecall(t *testing.T) {
	c, s := withMembers(t, "ann", "bob"), []byte("s")
	c.corrections = true
	c.carryOutAll(t, mentioning(1, "bob"), mentioning(1, "bob"), records("s", 300), mentioning(1, "bob"))
	if scan := mvcc.NewNoticeScan(s, c.stateOf(t, "bob"), 0); scan != nil {
		t.Errorf("quiet records cause the scan %v", scan)
	}
	if !c.split(keys.StreamRecord(testTenant, s, 3)) {
		t.Fatal("no split")
	}
	plan, err := mvcc.NewEditPlan(testTenant, &vipkvpb.AmendRequest{Stream: s, User: "ann", Seq: 2, Redact: true})
	must(t, err)
	must(t, c.run(plan, func() {}))
	c.carryOutAll(t, &vipkvpb.RedactRequest{Stream: s, Seq: 304})
	scan, commands := mvcc.NewNoticeScan(s, c.stateOf(t, "bob"), 0), 0
	for ; scan.NextSeq != 0; commands++ {
		resp, err := ask[*internalpb.BadgesResponse](c, &internalpb.BadgesRequest{Scans: []*internalpb.BadgeScan{scan}})
		must(t, err)
		scan = resp.Scans[0]
	}
	if !slices.Equal(scan.Recalled, []uint64{304, 2}) || commands != 2 {
		t.Errorf("%d commands find %v", commands, scan)
	}
}

// A state stands in for its earlier versions, but only for those of its own membership.
func TestABackupHasNoStateOfALaterMembership(t *testing.T) {
	c, s := withMembers(t, "ann", "bob"), []byte("s")
	draft := func(user, text string) gproto.Message {
		return &vipkvpb.SetStateRequest{Stream: s, User: user, Data: []byte(text)}
	}
	c.carryOutAll(t, draft("ann", "first"))
	at := c.tick(1)
	c.carryOutAll(t, draft("ann", "second"), removing("s", "ann", "bob"), adding("s", "ann", "bob"), draft("ann", "later"), draft("bob", "later"))
	var got []string
	for _, row := range c.round(t, &internalpb.RoundRequest{To: uint64(at), Backup: vipkvpb.BackupSection_BACKUP_SECTION_MEMBERS}) {
		if row.Kind == vipkvpb.ChangeKind_CHANGE_KIND_STATE {
			got = append(got, row.Member.User+" "+string(row.Member.State.GetData()))
		}
	}
	if !slices.Equal(got, []string{"ann second"}) {
		t.Errorf("the backup has the states %q", got)
	}
}

func TestAWatchLearnsNothingOfStates(t *testing.T) {
	c, s := withMembers(t, "ann", "bob", "cy"), []byte("s")
	from := c.tick(1)
	c.carryOutAll(t, &vipkvpb.MarkReadRequest{Stream: s, User: "ann", Seq: 1}, hiding("bob", 1, 1), &vipkvpb.MarkReadRequest{Stream: s, User: "cy", Seq: 1})
	r := &internalpb.RoundRequest{Streams: true, Members: true, Cursors: true, From: uint64(from), To: uint64(c.tick(1)), Limit: 1}
	page, err := ask[*internalpb.RoundResponse](c, r)
	if cursor := keys.AppendMemberRow(keys.StreamPrefix(testTenant, s), "ann", keys.OfCursor); err != nil || !slices.Equal(page.ResumeKey, keys.Routing(cursor)) {
		t.Errorf("the first page ends at %q: %v", page.GetResumeKey(), err)
	}
	r.States = true
	want := &vipkvpb.Member{User: "bob"}
	if got := c.round(t, r); len(got) != 3 || got[1].Kind != vipkvpb.ChangeKind_CHANGE_KIND_STATE || !gproto.Equal(got[1].Member, want) {
		t.Errorf("the feed of the inboxes gets %v", got)
	}
	if changed := proto.Timestamp(c.inboxEntry(t, "ann", s).Changed); changed >= proto.Timestamp(c.stateOf(t, "bob").Changed) {
		t.Error("ann's sync learns of bob's state")
	}
}

// A copy that lacks an erasure may set the member again, which the repetition then spares.
func TestARepeatedErasureReachesTheStateOfAMemberWhoStays(t *testing.T) {
	c, s := withMembers(t, "ann", "bob", "cy"), []byte("s")
	c.carryOutAll(t, &vipkvpb.SetStateRequest{Stream: s, User: "bob", Muted: new(true), Data: []byte("old")}, hiding("bob", 1, 1))
	at := c.tick(1)
	c.carryOutAll(t, adding("s", "bob", "cy"), mentioning(0, "bob"), &vipkvpb.SetStateRequest{Stream: s, User: "cy", Data: []byte("new")})
	for _, user := range []string{"ann", "bob", "cy"} {
		r := &internalpb.EraseSenderRequest{Stream: s, User: user, FromSeq: 1, ErasedAt: uint64(at), Repeated: true}
		must(t, c.run(mvcc.NewErasePlan(testTenant, r, 10), func() {}))
	}
	if bob := c.stateOf(t, "bob"); bob.Muted || len(bob.Data)+len(bob.Hidden) > 0 || bob.Version != 0 || len(bob.Notices) != 1 {
		t.Errorf("bob has %v, want only the later notice", bob)
	} else if bob.HiddenSince != 0 {
		t.Errorf("bob has %v, so his devices do not learn that a record is visible again", bob)
	}
	if ann, cy := c.stateOf(t, "ann"), c.stateOf(t, "cy"); ann != nil || string(cy.Data) != "new" {
		t.Errorf("ann has %v, and cy has %v", ann, cy)
	}
}

func TestHiddenSinceChangesOnlyWhenHiddenRecordsReturn(t *testing.T) {
	c := withMembers(t, "ann", "bob")
	c.carryOutAll(t, records("s", 1), mentioning(0, "bob"))
	none := c.stateOf(t, "bob").HiddenSince
	c.carryOutAll(t, hiding("bob", 1, 1))
	first := c.stateOf(t, "bob").HiddenSince
	c.carryOutAll(t, hiding("bob", 2, 2), adding("s", "bob"), mentioning(0, "bob"))
	kept := c.stateOf(t, "bob").HiddenSince
	c.carryOutAll(t, removing("s", "bob"), adding("s", "bob"), hiding("bob", 1, 1))
	if again := c.stateOf(t, "bob").HiddenSince; none != 0 || first == 0 || kept != first || again <= first {
		t.Errorf("it is %d at first, then %d and %d, and %d in the next membership", none, first, kept, again)
	}
}

func TestANoticeOfALostRecordEnds(t *testing.T) {
	c, s := withMembers(t, "ann", "bob"), []byte("s")
	c.carryOutAll(t, records("s", 1), mentioning(0, "bob"), records("s", 300))
	if !c.split(keys.StreamRecord(testTenant, s, 3)) || !c.split(keys.StreamRecord(testTenant, s, 4)) {
		t.Fatal("no split")
	}
	views := slices.Repeat([]storage.Reader{c.store.NewView()}, len(c.bytes))
	views[c.find(mvcc.Route{Key: keys.StreamRecord(testTenant, s, 3)})] = nil
	if broken := c.recoverFrom(t, views); len(broken) != 1 {
		t.Fatalf("%d streams are broken", len(broken))
	}
	scan := mvcc.NewNoticeScan(s, c.stateOf(t, "bob"), 0)
	if scan == nil {
		t.Fatal("the notice counts without a check")
	}
	resp, err := ask[*internalpb.BadgesResponse](c, &internalpb.BadgesRequest{Scans: []*internalpb.BadgeScan{scan}})
	if must(t, err); !slices.Equal(resp.Scans[0].Recalled, []uint64{3}) {
		t.Errorf("the check finds %v", resp)
	}
}

// Writes share a log entry by their prices, and a range refuses an entry that is too large.
func TestASendIsPricedForFullListsOfNotices(t *testing.T) {
	users := make([]string, mvcc.MaxNotified)
	for i := range users {
		users[i] = fmt.Sprint("user", i)
	}
	c, send := withMembers(t, append(users, "ann")...), mentioning(0, users...)
	before := c.bytes[0]
	c.carryOutAll(t, slices.Repeat([]gproto.Message{send}, memberstate.MaxNotices)...)
	cmd, err := mvcc.Parse(mvcc.Request{Tenant: testTenant, Message: send})
	if must(t, err); int64(cmd.Price) < c.bytes[0]-before {
		t.Errorf("the send has the price %d, and rewrites about %d bytes", cmd.Price, c.bytes[0]-before)
	}
}
